#include "bench/harness/http_client.h"

#include <fmt/format.h>

#include <cstdlib>
#include <nlohmann/json.hpp>

#include "absl/strings/ascii.h"
#include "absl/time/time.h"

namespace holdfast::bench {
namespace {

constexpr absl::Duration kHttpClientTimeout = absl::Seconds(30);
constexpr std::string_view kLengthHeader = "\r\ncontent-length:";

}  // namespace

absl::StatusOr<std::string> HttpClient::Request(std::string_view method, std::string_view target,
                                                std::string_view body) {
  const auto failed = [&](std::string_view why) {
    return absl::UnavailableError(fmt::format("{} {}: {}", method, target, why));
  };
  const std::string request =
      fmt::format("{} {} HTTP/1.1\r\nHost: 127.0.0.1\r\nContent-Length: {}\r\n\r\n{}", method,
                  target, body.size(), body);
  if (!socket_.Send(request, kHttpClientTimeout)) return failed("cannot send");
  std::string response;
  size_t body_at = 0;
  for (size_t end = std::string::npos; response.size() < end;) {
    if (socket_.Receive(&response, kHttpClientTimeout) != MemberSocket::Received::kBytes) {
      return failed("no response");
    }
    const size_t head_end = body_at == 0 ? response.find("\r\n\r\n") : std::string::npos;
    if (head_end == std::string::npos) continue;
    const std::string head = absl::AsciiStrToLower(response.substr(0, head_end));
    const size_t length_at = head.find(kLengthHeader);
    if (length_at == std::string::npos) return failed("the response has no Content-Length");
    body_at = head_end + 4;
    end = body_at + std::strtoull(&head[length_at + kLengthHeader.size()], nullptr, 10);
  }
  if (response.starts_with("HTTP/1.1 200")) return response.substr(body_at);
  return failed(response.substr(0, response.find('\r')) + ": " + response.substr(body_at));
}

absl::Status CreateKvNamespace(const std::string& endpoint, const std::string& title,
                               const std::string& prefix) {
  nlohmann::json body = {{"title", title}};
  if (!prefix.empty()) body["prefix"] = prefix;
  return HttpClient(endpoint)
      .Request("POST", "/client/v4/accounts/bench/storage/kv/namespaces", body.dump())
      .status();
}

}  // namespace holdfast::bench
