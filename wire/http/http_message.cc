#include "wire/http/http_message.h"

#include <fmt/format.h>

#include <algorithm>
#include <boost/beast/http/status.hpp>
#include <cctype>
#include <ctime>
#include <optional>

#include "base/percent.h"

namespace holdfast::server {
namespace {

template <class Pairs, class Equal>
std::string_view FindFirst(const Pairs& pairs, std::string_view name, const Equal& equal) {
  for (const auto& [key, value] : pairs) {
    if (equal(key, name)) return value;
  }
  return {};
}

// A proxy's form, http://host/path?query, means the same here. The path may be missing in it.
std::string_view WithoutAuthority(std::string_view target) {
  const size_t scheme = target.find("://");
  if (target.starts_with('/') || scheme == std::string_view::npos) return target;
  const size_t end = target.find_first_of("/?#", scheme + 3);
  return end == std::string_view::npos ? std::string_view() : target.substr(end);
}

// As etcd's: anything that can stand in a name or an address, and a port.
bool IsHost(std::string_view host) {
  return std::ranges::all_of(host, [](unsigned char c) {
    return std::isalnum(c) != 0 ||
           std::string_view("!$%&()*+,-.:;=[]'_~").find(static_cast<char>(c)) !=
               std::string_view::npos;
  });
}

}  // namespace

bool EqualsIgnoringCase(std::string_view a, std::string_view b) {
  return std::ranges::equal(
      a, b, [](unsigned char x, unsigned char y) { return std::tolower(x) == std::tolower(y); });
}

std::string_view HttpRequest::Header(std::string_view name) const {
  return FindFirst(headers, name, EqualsIgnoringCase);
}

std::string_view HttpRequest::Query(std::string_view name) const {
  return FindFirst(query, name, std::equal_to<std::string_view>());
}

bool HttpRequest::HasQuery(std::string_view name) const {
  return std::ranges::any_of(query, [name](const auto& pair) { return pair.first == name; });
}

HttpResponse OptionsResponse() {
  return {.body = {}, .headers = {{"Allow", "GET, HEAD, POST, OPTIONS"}}};
}

HttpResponse PlainError(int status, std::string_view text) {
  return {.status = status, .body = fmt::format("{}\n", text)};
}

HttpResponse RejectionResponse(int status, std::string_view why) {
  return PlainError(
      status, fmt::format("{} {}{}{}", status, ReasonPhrase(status), why.empty() ? "" : ": ", why));
}

bool ParseTarget(std::string_view target, HttpRequest* request) {
  const std::string_view local = WithoutAuthority(target);
  if (local.size() == target.size() && !target.starts_with('/')) return false;
  target = local.substr(0, local.find('#'));
  const size_t mark = target.find('?');
  request->raw_path = target.substr(0, mark);
  if (request->raw_path.empty()) request->raw_path.push_back('/');
  request->path = base::PercentDecoded(request->raw_path);
  if (mark == std::string_view::npos) return true;
  std::string_view rest = target.substr(mark + 1);
  while (!rest.empty()) {
    const size_t end = rest.find('&');
    const std::string_view item = rest.substr(0, end);
    rest = end == std::string_view::npos ? std::string_view() : rest.substr(end + 1);
    if (item.empty()) continue;
    const size_t equals = item.find('=');
    request->query.emplace_back(base::PercentDecoded(item.substr(0, equals), true),
                                equals == std::string_view::npos
                                    ? ""
                                    : base::PercentDecoded(item.substr(equals + 1), true));
  }
  return true;
}

std::string_view HeadFault(const HttpRequest& request, bool needs_host) {
  int hosts = 0;
  for (const auto& [name, value] : request.headers) {
    if (!EqualsIgnoringCase(name, "Host")) continue;
    if (++hosts > 1) return "more than one Host header";
    if (!IsHost(value)) return "malformed Host header";
  }
  return hosts == 0 && needs_host ? "missing required Host header" : "";
}

std::string WithoutEmptySteps(std::string_view target) {
  target = WithoutAuthority(target);
  const std::string_view path = target.substr(0, target.find_first_of("?#"));
  if (path.find("//") == std::string_view::npos) return "";
  std::string out;
  for (const char c : path) {
    if (c != '/' || !out.ends_with('/')) out += c;
  }
  return out.append(target.substr(path.size()));
}

std::string_view ReasonPhrase(int status) {
  const boost::beast::http::status known = boost::beast::http::int_to_status(status);
  if (known == boost::beast::http::status::unknown) return "Unknown";
  const auto phrase = boost::beast::http::obsolete_reason(known);
  return {phrase.data(), phrase.size()};
}

std::string HttpDate() {
  char text[64];
  const time_t now = time(nullptr);
  tm parts{};
  gmtime_r(&now, &parts);
  const size_t n = strftime(text, sizeof(text), "%a, %d %b %Y %H:%M:%S GMT", &parts);
  return std::string(text, n);
}

std::string EncodeHead(const HttpResponse& response, int64_t length, bool chunked,
                       std::string_view connection) {
  std::string head =
      fmt::format("HTTP/1.1 {} {}\r\nContent-Type: {}\r\nDate: {}\r\n", response.status,
                  response.reason.empty() ? ReasonPhrase(response.status) : response.reason,
                  response.content_type, HttpDate());
  head += "X-Content-Type-Options: nosniff\r\n";  // Page U3
  if (length >= 0) head += fmt::format("Content-Length: {}\r\n", length);
  if (chunked) head += "Transfer-Encoding: chunked\r\n";
  if (!connection.empty()) head += fmt::format("Connection: {}\r\n", connection);
  for (const auto& [name, value] : response.headers) {
    head += fmt::format("{}: {}\r\n", name, value);
  }
  return head += "\r\n";
}

}  // namespace holdfast::server
