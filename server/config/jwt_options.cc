#include "server/config/jwt_options.h"

#include <fmt/format.h>

#include <map>
#include <vector>

#include "base/strings.h"
#include "base/user_text.h"

namespace holdfast::server {

absl::StatusOr<std::optional<JwtOptions>> ParseAuthToken(std::string_view text) {
  constexpr absl::Duration kTtlMax = absl::Hours(24 * 365 * 100);
  const std::vector<std::string_view> items = base::SplitCommaList(text);
  if (items.size() == 1 && items.front() == "simple") return std::nullopt;
  if (items.empty() || items.front() != "jwt") {
    return absl::InvalidArgumentError("write simple, or jwt,priv-key=FILE,sign-method=METHOD");
  }
  JwtOptions options;
  std::string ttl;
  const std::map<std::string_view, std::string*> fields = {{"pub-key", &options.public_key_file},
                                                           {"priv-key", &options.private_key_file},
                                                           {"sign-method", &options.sign_method},
                                                           {"ttl", &ttl}};
  for (size_t i = 1; i < items.size(); ++i) {
    const size_t equals = items[i].find('=');
    if (equals == std::string_view::npos) {
      return absl::InvalidArgumentError(fmt::format("option {} is not NAME=VALUE", i));
    }
    const auto field = fields.find(base::Trim(items[i].substr(0, equals)));
    if (field == fields.end()) {
      return absl::InvalidArgumentError(
          fmt::format("option {} is unknown: write pub-key, priv-key, sign-method or ttl", i));
    }
    const auto& [name, value] = *field;
    if (!value->empty()) return absl::InvalidArgumentError(fmt::format("{} is given twice", name));
    *value = base::Trim(items[i].substr(equals + 1));
    if (value->empty()) return absl::InvalidArgumentError(fmt::format("{} has no value", name));
  }
  if (options.sign_method.empty()) {
    return absl::InvalidArgumentError("specify the signing method, such as sign-method=RS256");
  }
  if (!ttl.empty() && (!base::ParseDuration(ttl, &options.ttl) ||
                       options.ttl < absl::ZeroDuration() || options.ttl > kTtlMax)) {
    return absl::InvalidArgumentError(fmt::format(
        "ttl={} is not a valid duration: write 30s, 10m or 24h", base::EscapeForMessage(ttl)));
  }
  return options;
}

}  // namespace holdfast::server
