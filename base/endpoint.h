// Splits the address of a server into its parts. Callers validate the host and the port.
#pragma once

#include <optional>
#include <string_view>

#include "absl/strings/match.h"
#include "base/strings.h"

namespace holdfast::base {

// The strings point into the text that was split.
struct EndpointParts {
  std::optional<bool> tls;   // Whether the scheme is https. nullopt if there is no scheme.
  std::string_view address;  // "host:port"
  std::string_view host;     // An IPv6 address keeps its brackets.
  std::string_view port;
};

// Accepts "host:port" with an optional "http://" or "https://" in any case, and an optional
// trailing "/". Returns nullopt if no colon follows the scheme.
inline std::optional<EndpointParts> SplitEndpoint(std::string_view text) {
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
  const size_t colon = text.rfind(':');
  if (colon == std::string_view::npos) return std::nullopt;
  return EndpointParts{tls, text, text.substr(0, colon), text.substr(colon + 1)};
}

}  // namespace holdfast::base
