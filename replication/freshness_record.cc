#include "replication/freshness_record.h"

#include <algorithm>
#include <fstream>
#include <sstream>

#include <fmt/format.h>

#include "base/atomic_file.h"
#include "base/boot_identity.h"
#include "base/crc32c.h"

namespace holdfast::raft {
namespace {

constexpr std::string_view kFormat = "holdfast-freshness-1";

}  // namespace

std::string ClockOrigin(const std::string& proc) {
  std::string origin = base::BootId(proc);
  if (origin.empty()) return "";
  origin += '/' + base::TimeNamespace(proc);
  std::replace(origin.begin(), origin.end(), ' ', ',');  // one field of a line
  return origin;
}

absl::Status WriteFreshnessRecord(const std::string& path, const Claim& claim,
                                  const std::string& origin) {
  if (origin.empty()) return absl::UnavailableError("the kernel's boot id cannot be read");
  const std::string body =
      fmt::format("{} {} {} {} {} {} {}", kFormat, origin, claim.at.boot_ns, claim.at.mono_ns,
                  claim.at.raw_ns, absl::ToInt64Nanoseconds(claim.extra), claim.index.value);
  return base::AtomicFile::Replace(
      path, path + ".tmp", fmt::format("{} {}\n", body, base::Crc32c(body)), {.is_durable = false});
}

std::optional<Claim> ReadFreshnessRecord(const std::string& path, const std::string& origin) {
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
  std::string format, written_by;
  Claim claim;
  int64_t extra_ns = 0;
  fields >> format >> written_by >> claim.at.boot_ns >> claim.at.mono_ns >> claim.at.raw_ns >>
      extra_ns >> claim.index.value;
  if (!fields || format != kFormat || origin.empty() || written_by != origin) return std::nullopt;
  // A sample from the future is of another boot, whatever the record says.
  if (claim.at.boot_ns > base::RealClock::Get()->Sample().boot_ns) return std::nullopt;
  claim.extra = absl::Nanoseconds(extra_ns);
  return claim;
}

}  // namespace holdfast::raft
