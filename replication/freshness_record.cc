#include "replication/freshness_record.h"

#include <fcntl.h>
#include <sys/stat.h>

#include <algorithm>
#include <cerrno>
#include <fstream>
#include <sstream>
#include <utility>

#include <fmt/format.h>

#include "base/boot_identity.h"
#include "base/crc32c.h"
#include "base/file.h"

namespace holdfast::raft {
namespace {

constexpr std::string_view kFormat = "holdfast-freshness-1";

struct SavedFreshness {
  std::string origin;
  Claim claim;
  // The claim's age at `wall`. It is infinite if the wall clock was not synchronized.
  absl::Duration age = absl::InfiniteDuration();
  base::WallReading wall;
};

// nullopt: no record, or a damaged one.
std::optional<SavedFreshness> LoadFreshness(const std::string& path) {
  std::ifstream in(path);
  std::string line;
  if (!std::getline(in, line)) return std::nullopt;
  const size_t body_end = line.rfind(' ');
  if (body_end == std::string::npos) return std::nullopt;
  const std::string body = line.substr(0, body_end);
  std::istringstream crc_text(line.substr(body_end + 1));
  uint32_t crc = 0;
  if (!(crc_text >> crc) || crc != base::Crc32c(body)) return std::nullopt;

  std::istringstream fields(body);
  std::string format;
  SavedFreshness saved;
  Claim& claim = saved.claim;
  int64_t extra_ns = 0;
  fields >> format >> saved.origin >> claim.at.boot_ns >> claim.at.mono_ns >> claim.at.raw_ns >>
      extra_ns >> claim.index.value;
  if (!fields || format != kFormat) return std::nullopt;
  claim.extra = absl::Nanoseconds(extra_ns);
  int64_t age_ns = 0;
  int64_t wall_ns = 0;
  int64_t error_ns = 0;
  if (fields >> age_ns >> wall_ns >> error_ns) {
    saved.age = absl::Nanoseconds(age_ns);
    saved.wall = {.now = absl::FromUnixNanos(wall_ns),
                  .synchronized = true,
                  .error = absl::Nanoseconds(error_ns)};
  }
  return saved;
}

}  // namespace

std::string ClockOrigin(const std::string& proc) {
  std::string origin = base::BootId(proc);
  if (origin.empty()) return "";
  origin += '/' + base::TimeNamespace(proc);
  std::replace(origin.begin(), origin.end(), ' ', ',');  // one field of a line
  return origin;
}

absl::Status WriteFreshnessRecord(const std::string& path, const Claim& claim,
                                  const std::string& origin, const base::WallReading& wall) {
  if (origin.empty()) return absl::UnavailableError("the kernel's boot id cannot be read");
  std::string body =
      fmt::format("{} {} {} {} {} {} {}", kFormat, origin, claim.at.boot_ns, claim.at.mono_ns,
                  claim.at.raw_ns, absl::ToInt64Nanoseconds(claim.extra), claim.index.value);
  if (wall.synchronized) {
    // The sample follows the wall clock's reading, so a pause between them makes the age larger.
    const absl::Duration age = claim.AgeAt(base::RealClock::Get()->Sample());
    body += fmt::format(" {} {} {}", absl::ToInt64Nanoseconds(age), absl::ToUnixNanos(wall.now),
                        absl::ToInt64Nanoseconds(wall.error));
  }
  // A power cut leaves an earlier record if it is overwritten in place, but may leave a renamed
  // file empty. The line fits into one sector, and the reader ignores what follows it.
  const std::string line = fmt::format("{} {}\n", body, base::Crc32c(body));
  const base::OwnedFd file(::open(path.c_str(), O_WRONLY | O_CREAT | O_CLOEXEC, S_IRUSR | S_IWUSR));
  if (!file.valid()) return base::DiskError("open", path, errno);
  return base::WriteAll(file.get(), path, line, base::DiskError);
}

std::optional<Claim> ReadFreshnessRecord(const std::string& path, const std::string& origin) {
  const std::optional<SavedFreshness> saved = LoadFreshness(path);
  if (!saved.has_value() || origin.empty() || saved->origin != origin) return std::nullopt;
  // A sample from the future is of another boot, whatever the record says.
  if (saved->claim.at.boot_ns > base::RealClock::Get()->Sample().boot_ns) return std::nullopt;
  return saved->claim;
}

FreshnessFile::FreshnessFile(std::string path) : path_(std::move(path)) {
  const std::optional<SavedFreshness> saved = LoadFreshness(path_);
  if (!saved.has_value()) return;
  index_ = saved->claim.index;
  age_ = saved->age;
  written_ = saved->wall;
}

std::optional<absl::Duration> FreshnessFile::EstimateAge(Index held,
                                                         const base::WallReading& now) const {
  const absl::Duration age = age_ + base::EstimateElapsed(written_, now);
  if (held < index_ || age == absl::InfiniteDuration()) return std::nullopt;
  return age;
}

}  // namespace holdfast::raft
