#include "ctl/common/moment.h"

#include <algorithm>
#include <optional>

#include <fmt/format.h>

#include "absl/strings/ascii.h"
#include "absl/strings/numbers.h"
#include "base/strings.h"
#include "base/user_text.h"

namespace holdfast::ctl {
namespace {

constexpr char kDigitChars[] = "0123456789";
constexpr size_t kYearDigits = 4;

struct TimeUnit {
  std::string_view names;  // Each name has a space on both sides.
  absl::Duration length;
};
constexpr TimeUnit kTimeUnits[] = {
    {" MS ", absl::Milliseconds(1)},
    {" S SEC SECS SECOND SECONDS ", absl::Seconds(1)},
    {" M MIN MINS MINUTE MINUTES ", absl::Minutes(1)},
    {" H HR HRS HOUR HOURS ", absl::Hours(1)},
    {" D DAY DAYS ", absl::Hours(24)},
    {" W WEEK WEEKS ", absl::Hours(7 * 24)},
};

// Removes and returns the leading run of `chars` from `text`, and skips the spaces after it.
std::string_view ConsumeRunOf(std::string_view& text, std::string_view chars) {
  const std::string_view run = text.substr(0, text.find_first_not_of(chars));
  text = base::Trim(text.substr(run.size()));
  return run;
}

// Parses a duration in upper case, such as "1H30M" or "90 MINUTES AGO".
std::optional<absl::Duration> ParseRelativeTime(std::string_view text) {
  if (text.ends_with("AGO")) text = base::Trim(text.substr(0, text.rfind("AGO")));
  absl::Duration sum;
  do {
    double count = 0;
    if (!absl::SimpleAtod(base::ToAbsl(ConsumeRunOf(text, "0123456789.")), &count))
      return std::nullopt;
    const std::string name = fmt::format(" {} ", ConsumeRunOf(text, "ABCDEFGHIJKLMNOPQRSTUVWXYZ"));
    const auto* const unit = std::ranges::find_if(
        kTimeUnits, [&](const TimeUnit& one) { return one.names.find(name) != one.names.npos; });
    if (unit == std::end(kTimeUnits)) return std::nullopt;
    sum += unit->length * count;
  } while (!text.empty());
  return sum;
}

// Parses an RFC 3339 time. Also accepts spaces between its parts, omitted seconds, and "UTC" for
// "Z".
std::optional<absl::Time> ParseAbsoluteTime(std::string text) {
  if (text.find_first_not_of(kDigitChars) != kYearDigits) return std::nullopt;
  if (text.ends_with("UTC") || text.ends_with("GMT")) text.replace(text.size() - 3, 3, "Z");
  for (const char* const format : {"%Y-%m-%dT%H:%M:%E*S %Ez", "%Y-%m-%d %H:%M:%E*S %Ez",
                                   "%Y-%m-%dT%H:%M %Ez", "%Y-%m-%d %H:%M %Ez"}) {
    absl::Time time;
    if (absl::ParseTime(format, text, &time, nullptr)) return time;
  }
  return std::nullopt;
}

}  // namespace

absl::StatusOr<v1::Moment> ParseMoment(std::string_view text, absl::Time now) {
  const std::string word = absl::AsciiStrToUpper(base::ToAbsl(base::Trim(text)));
  const auto reject = [&](std::string_view why) {
    return absl::InvalidArgumentError(fmt::format("'{}' {}", base::EscapeForMessage(text), why));
  };
  v1::Moment moment;
  if (word == "NOW") return moment;
  if (!word.empty() && word.find_first_not_of(kDigitChars) == word.npos) {
    const auto revision = base::ParseInteger<int64_t>(word, 1);
    if (!revision.ok()) return revision.status();
    moment.set_revision(*revision);
    return moment;
  }
  const std::optional<absl::Duration> span = ParseRelativeTime(word);
  const std::optional<absl::Time> time = span.has_value() ? now - *span : ParseAbsoluteTime(word);
  if (time.has_value()) {
    if (*time <= absl::UnixEpoch()) return reject("is too far in the past");
    moment.set_unix_ms(absl::ToUnixMillis(*time));
    return moment;
  }
  if (ParseAbsoluteTime(word + "Z").has_value()) {
    return reject(
        "has no time zone: add Z for UTC, which the history uses, or an offset such as +01:00");
  }
  if (ParseAbsoluteTime(word + " 00:00Z").has_value()) {
    return reject("is only a date: add the time and its zone, as in 2025-11-18T11:20Z");
  }
  return reject(
      "is not a revision or a time, such as 4711, 2025-11-18T11:20Z, 10m or '2 hours ago'");
}

std::string TimeText(int64_t unix_ms) {
  return absl::FormatTime("%Y-%m-%dT%H:%M:%E3SZ", absl::FromUnixMillis(unix_ms),
                          absl::UTCTimeZone());
}

}  // namespace holdfast::ctl
