#include "ctl/keys/attribute_options.h"

#include <fmt/format.h>

#include <string>

#include "absl/strings/numbers.h"
#include "absl/time/clock.h"
#include "base/strings.h"
#include "base/user_text.h"
#include "protocol/key_attributes.h"

namespace holdfast::ctl {
namespace {

absl::Duration TtlOption(const std::string& text) {
  absl::Duration ttl;
  if (int64_t seconds = 0; absl::SimpleAtoi(text, &seconds)) {
    ttl = absl::Seconds(seconds);
  } else if (!base::ParseDuration(text, &ttl)) {
    ttl = absl::ZeroDuration();
  }
  if (ttl >= absl::Seconds(1) && ttl <= absl::Seconds(protocol::kTtlSecondsMax)) return ttl;
  throw CLI::ValidationError(
      "--ttl", fmt::format("'{}' is not a duration from 1s to 100 years, such as 90, 15m or 24h",
                           base::EscapeForMessage(text)));
}

int64_t ExpiresOption(const std::string& text) {
  int64_t expires = 0;
  if (absl::Time time; absl::ParseTime(absl::RFC3339_full, text, &time, nullptr)) {
    expires = absl::ToUnixSeconds(time);
  } else if (!absl::SimpleAtoi(text, &expires)) {
    expires = 0;
  }
  // Requires a future time, because a TTL in the wrong option, or a mistyped year, would delete the
  // key at once.
  if (expires > absl::ToUnixSeconds(absl::Now()) && expires <= protocol::kExpiresMax)
    return expires;
  throw CLI::ValidationError(
      "--expires",
      fmt::format("'{}' is not a future time, in Unix seconds or such as 2030-01-31T12:00:00Z",
                  base::EscapeForMessage(text)));
}

}  // namespace

void AddAttributeOptions(CLI::App& put, KeyAttributes& attributes) {
  CLI::Option* const ttl = put.add_option_function<std::string>(
      "--ttl", [&attributes](const std::string& text) { attributes.ttl = TtlOption(text); },
      "The store deletes the key after this time, such as 90 (seconds), 15m or 24h");
  put.add_option_function<std::string>(
         "--expires",
         [&attributes](const std::string& text) { attributes.expires = ExpiresOption(text); },
         "The store deletes the key at this time: Unix seconds, or such as 2030-01-31T12:00:00Z")
      ->excludes(ttl);
  put.add_option("--metadata", attributes.metadata,
                 "Up to 1,024 bytes to keep beside the value; Workers KV expects JSON");
}

}  // namespace holdfast::ctl
