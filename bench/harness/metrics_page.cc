#include "bench/harness/metrics_page.h"

#include <cstdint>
#include <cstdlib>
#include <string_view>

#include "base/strings.h"
#include "bench/cluster/member_socket.h"
#include "bench/cluster/monotonic.h"

namespace holdfast::bench {
namespace {

constexpr size_t kHttpResponseBytesMax = size_t{8} << 20;

}  // namespace

absl::StatusOr<std::string> HttpGet(const std::string& endpoint, const std::string& path,
                                    absl::Duration timeout) {
  const int64_t until_ns = MonotonicNs() + absl::ToInt64Nanoseconds(timeout);
  const auto failed = [&] {
    return absl::UnavailableError(base::ToAbsl("no response to GET " + endpoint + path));
  };
  MemberSocket socket(endpoint);
  const std::string request =
      "GET " + path + " HTTP/1.1\r\nHost: 127.0.0.1\r\nConnection: close\r\n\r\n";
  if (!socket.Send(request, timeout)) return failed();
  std::string response;
  while (response.size() < kHttpResponseBytesMax) {
    const auto received = socket.Receive(&response, absl::Nanoseconds(until_ns - MonotonicNs()));
    if (received == MemberSocket::Received::kFailure) return failed();
    if (received == MemberSocket::Received::kEnd) break;
  }
  if (!response.starts_with("HTTP/1.1 200")) return failed();
  return response;
}

double SumOfMetric(const std::string& text, const std::string& name) {
  double sum = 0;
  std::string_view rest = text;
  while (!rest.empty()) {
    const size_t end = rest.find('\n');
    std::string_view line = rest.substr(0, end);
    rest.remove_prefix(end == std::string_view::npos ? rest.size() : end + 1);
    if (!line.starts_with(name)) continue;
    if (line.size() == name.size() || (line[name.size()] != '{' && line[name.size()] != ' ')) {
      continue;
    }
    const size_t value = line.rfind(' ');
    sum += std::strtod(std::string(line.substr(value + 1)).c_str(), nullptr);
  }
  return sum;
}

std::map<double, double> BucketsOfMetric(const std::string& text, const std::string& name) {
  const std::string begin = "\n" + name + "_bucket{le=\"";
  std::map<double, double> buckets;
  for (size_t at = text.find(begin); at != std::string::npos; at = text.find(begin, at + 1)) {
    const size_t count = text.find(' ', at);
    if (count == std::string::npos) break;
    buckets[std::strtod(&text[at + begin.size()], nullptr)] = std::strtod(&text[count], nullptr);
  }
  return buckets;
}

}  // namespace holdfast::bench
