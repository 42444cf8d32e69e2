#include "base/endpoint.h"

#include <algorithm>
#include <charconv>
#include <system_error>

#include "absl/strings/ascii.h"
#include "absl/strings/match.h"
#include "base/strings.h"

namespace holdfast::base {

std::optional<EndpointParts> SplitEndpoint(std::string_view text) {
  const auto take = [&text](absl::string_view scheme) {
    if (!absl::StartsWithIgnoreCase(ToAbsl(text), scheme)) return false;
    text.remove_prefix(scheme.size());
    return true;
  };
  std::optional<bool> tls;
  if (take("https://")) {
    tls = true;
  } else if (take("http://")) {
    tls = false;
  }
  if (text.ends_with('/')) text.remove_suffix(1);
  const std::string_view host = WithoutPort(text);
  if (host.size() == text.size()) return std::nullopt;
  return EndpointParts{tls, text, host, text.substr(host.size() + 1)};
}

std::string_view WithoutPort(std::string_view address) {
  return address.ends_with(']') ? address : address.substr(0, address.rfind(':'));
}

std::optional<std::string_view> ParseHost(std::string_view host) {
  const auto is_of_name = [](unsigned char c) {
    return absl::ascii_isalnum(c) || c == '-' || c == '.' || c == '_';
  };
  const auto is_of_ipv6 = [](unsigned char c) {
    return absl::ascii_isxdigit(c) || c == ':' || c == '.' || c == '%';
  };
  if (!host.empty() && std::ranges::all_of(host, is_of_name)) return host;
  if (!host.starts_with('[') || !host.ends_with(']')) return std::nullopt;
  host = host.substr(1, host.size() - 2);
  if (std::ranges::count(host, ':') < 2 || !std::ranges::all_of(host, is_of_ipv6))
    return std::nullopt;
  return host;
}

std::optional<uint16_t> ParsePort(std::string_view port) {
  uint16_t number = 0;
  const auto [end, error] = std::from_chars(port.begin(), port.end(), number);
  if (error != std::errc() || end != port.end()) return std::nullopt;
  return number;
}

}  // namespace holdfast::base
