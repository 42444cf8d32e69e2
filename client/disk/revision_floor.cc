#include "client/disk/revision_floor.h"

#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>
#include <utility>
#include <vector>

#include <fmt/format.h>

#include "absl/strings/numbers.h"
#include "absl/strings/str_split.h"
#include "client/process/disk_file.h"

namespace holdfast::internal {
namespace {

struct RevisionFloor {
  uint64_t incarnation = 0;
  uint64_t revision = 0;
  uint64_t records = 0;  // A word of the digest of the records that were served, or 0.
};

// The name ends with "-INCARNATION-REVISION-RECORDS-TOKEN". Any other one demands nothing.
RevisionFloor ParseFloor(const std::string& name) {
  const std::vector<std::string> parts = absl::StrSplit(name, '-');
  RevisionFloor floor;
  const bool is_valid = parts.size() >= 4 &&
                        absl::SimpleHexAtoi(parts.end()[-4], &floor.incarnation) &&
                        absl::SimpleAtoi(parts.end()[-3], &floor.revision) &&
                        absl::SimpleHexAtoi(parts.end()[-2], &floor.records);
  return is_valid ? floor : RevisionFloor();
}

bool IsEarlier(const CachedState& data, const RevisionFloor& floor) {
  if (floor.incarnation == data.store.incarnation) return data.KnownRevision() < floor.revision;
  const protocol::StoreId store = {data.store.cluster_id, floor.incarnation};
  return protocol::Compare(data.store, store) == protocol::Lineage::kOlder;
}

}  // namespace

bool IsBelowFloor(const CacheFiles& files, const CachedState& data) {
  return std::ranges::any_of(files.floors, [&data](const std::string& name) {
    const RevisionFloor floor = ParseFloor(name);
    return IsEarlier(data, floor) && (floor.records == 0 || floor.records != data.id.digest.high);
  });
}

// Each floor has a new name, because another process may be about to remove the old one.
bool FloorKeeper::Raise(const CacheUpdate& served, bool has_new_withdrawals) {
  const uint64_t incarnation = served.info.store.incarnation;
  const bool replaces_own = !own_.empty() && ParseFloor(own_).incarnation == incarnation;
  const uint64_t revision =
      std::max({served.info.revision, has_new_withdrawals ? served.withdrawals.until : 0,
                replaces_own ? ParseFloor(own_).revision : 0});
  std::string name =
      UniqueName(fmt::format("{}-{:x}-{}-{:x}", place_.FloorNameStart(), incarnation, revision,
                             has_new_withdrawals ? 0 : served.digest.high));
  if (mknod((place_.dir + "/" + name).c_str(), S_IFREG | S_IRUSR | S_IWUSR, 0) != 0) return false;
  if (replaces_own) unlink((place_.dir + "/" + own_).c_str());
  own_ = std::move(name);
  return true;
}

void FloorKeeper::NoteSeen(const CacheFiles& files, absl::Duration now) {
  std::erase_if(seen_at_,
                [&](const auto& seen) { return !std::ranges::contains(files.floors, seen.first); });
  for (const std::string& name : files.floors) seen_at_.try_emplace(name, now);
}

// If data that was proven later than a floor is still below it, the store has lost that revision.
// The floor of this process may stand for withdrawals, which the log now has too.
void FloorKeeper::RemovePassed(const CachedState& data, absl::Duration proven_at) {
  std::erase_if(seen_at_, [&](const auto& seen) {
    const auto& [name, seen_at] = seen;
    if (name != own_ && IsEarlier(data, ParseFloor(name)) && proven_at <= seen_at) return false;
    unlink((place_.dir + "/" + name).c_str());
    if (name == own_) own_.clear();
    return true;
  });
}

}  // namespace holdfast::internal
