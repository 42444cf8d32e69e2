#include "client/disk/time_file.h"

#include <cstdint>
#include <utility>
#include <vector>

#include <fmt/format.h>

#include "absl/strings/str_split.h"
#include "base/user_text.h"

namespace holdfast::internal {
namespace {

constexpr char kTimeFileFormat[] = "1";

}  // namespace

TimeFile::TimeFile(std::string path, const std::string& boot_id, const std::string& time_namespace)
    : file_(std::move(path)), boot_(boot_id.empty() ? "" : boot_id + time_namespace) {}

std::optional<CarriedTime> TimeFile::Read(absl::Duration uptime) const {
  const auto content = file_.Read();
  if (!content.ok() || content->records.empty()) return std::nullopt;
  const std::vector<std::string> fields =
      absl::StrSplit(content->records.front(), absl::MaxSplits(' ', 3));
  if (fields.size() != 4 || fields[0] != kTimeFileFormat) return std::nullopt;
  const absl::StatusOr<int64_t> time_ms = base::ParseInteger<int64_t>(fields[1]);
  const absl::StatusOr<int64_t> uptime_ms = base::ParseInteger<int64_t>(fields[2]);
  if (!time_ms.ok() || !uptime_ms.ok()) return std::nullopt;
  const absl::Duration then = absl::Milliseconds(*uptime_ms);
  const bool is_exact = !boot_.empty() && fields[3] == boot_ && then <= uptime;
  return CarriedTime{absl::FromUnixMillis(*time_ms) - (is_exact ? then : uptime), is_exact};
}

void TimeFile::Write(absl::Time now, absl::Duration uptime) const {
  file_
      .Replace({fmt::format("{} {} {} {}", kTimeFileFormat, absl::ToUnixMillis(now),
                            absl::ToInt64Milliseconds(uptime), boot_)})
      .IgnoreError();
}

}  // namespace holdfast::internal
