#include "client/disk/retention.h"

#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <utility>

#include "client/disk/change_log.h"
#include "client/disk/generation_file.h"

namespace holdfast::internal {
namespace {

// While data is in probation: the newest file, the one whose probation ends next, and the newest
// good one.
constexpr size_t kFilesInProbation = 3;

}  // namespace

Retention::Retention(CachePlace place, std::string prefix, int files_max,
                     base::FileStep before_step)
    : place_(std::move(place)),
      prefix_(std::move(prefix)),
      files_max_(static_cast<size_t>(files_max)),
      before_step_(std::move(before_step)) {}

std::vector<GenerationName> Retention::List() const {
  CacheFiles files = ListCacheFiles(place_.dir, place_.stem).value_or(CacheFiles());
  std::erase_if(files.generations, [](const GenerationName& name) { return name.has_old_format; });
  return std::move(files.generations);
}

bool Retention::Remove(const GenerationName& name) {
  if (before_step_ && before_step_("remove") != 0) return false;
  if (unlink(place_.PathOf(name).c_str()) != 0) return false;
  unlink(place_.PathOfLog(name.number).c_str());
  health_.erase(name.number);
  return true;
}

// A log has no file if that was never written, or after a crash. Those after the newest file lead
// to the newest data.
void Retention::RemoveOrphanedLogs() const {
  const CacheFiles files = ListCacheFiles(place_.dir, place_.stem).value_or(CacheFiles());
  for (const uint64_t number : files.logs) {
    const auto is_missing = [&](bool good) {
      const std::string path = place_.PathOf({place_.stem, number, good});
      return access(path.c_str(), F_OK) != 0 && errno == ENOENT;
    };
    // In this order, a file whose probation ends meanwhile is found.
    if (number < files.NewestNumber() && is_missing(false) && is_missing(true))
      unlink(place_.PathOfLog(number).c_str());
  }
}

bool Retention::HasGoodData(const GenerationName& name) const {
  if (name.good) return true;
  absl::StatusOr<ChangeLog> log = ChangeLog::Open(place_, name.number);
  return log.ok() && log->ReadOn().ok() &&
         std::ranges::any_of(log->steps(), &ChangeLog::Step::is_good);
}

Retention::Health Retention::HealthOf(const GenerationName& name) {
  const auto known = health_.find(name.number);
  if (known != health_.end()) return known->second;
  const auto content = ReadGenerationContent(place_.PathOf(name), /*with_entries=*/false);
  // Another process has just renamed or removed it.
  if (absl::IsNotFound(content.status())) return Health::kNotOurs;
  Health health = Health::kIntact;
  if (!content.ok()) {
    // Nothing is known about a file of a later release, except that it must stay.
    health = absl::IsUnimplemented(content.status()) ? Health::kNotOurs : Health::kDamaged;
  } else if (content->header.prefix != prefix_) {
    health = Health::kNotOurs;
  }
  health_[name.number] = health;
  return health;
}

// The newest file and the newest good one always stay. The next place goes to the oldest one that
// this process has in probation: where data changes all the time, the newest files never live to
// see the end of theirs.
std::set<uint64_t> Retention::ChooseKept(const std::vector<GenerationName>& intact,
                                         const std::set<uint64_t>& in_probation) const {
  std::set<uint64_t> kept = {intact.front().number};
  const auto good = std::ranges::find_if(
      intact, [this](const GenerationName& name) { return HasGoodData(name); });
  const uint64_t newest_good = good == intact.end() ? 0 : good->number;
  size_t room = files_max_;
  if (newest_good != intact.front().number) {
    room = std::max(room, kFilesInProbation);
    if (newest_good != 0) kept.insert(newest_good);
    const auto next = std::find_if(intact.rbegin(), intact.rend(), [&](const GenerationName& name) {
      return name.number > newest_good && in_probation.contains(name.number);
    });
    if (next != intact.rend()) kept.insert(next->number);
  }
  for (const GenerationName& name : intact) {
    if (kept.size() < room) kept.insert(name.number);
  }
  return kept;
}

// Only intact files count, so that damaged ones displace nothing. A damaged one is removed when it
// is older than all that are kept.
void Retention::Prune(const std::set<uint64_t>& in_probation) {
  const std::vector<GenerationName> files = List();
  std::vector<GenerationName> intact;
  for (const GenerationName& name : files) {
    if (HealthOf(name) == Health::kIntact) intact.push_back(name);
  }
  if (intact.empty()) return;
  const std::set<uint64_t> kept = ChooseKept(intact, in_probation);
  for (const GenerationName& name : files) {
    const Health health = HealthOf(name);
    if (health == Health::kIntact ? !kept.contains(name.number)
                                  : health == Health::kDamaged && name.number < *kept.begin()) {
      Remove(name);
    }
  }
  // Other processes remove files too.
  health_.erase(health_.begin(), health_.lower_bound(files.back().number));
  RemoveOrphanedLogs();
}

void Retention::RemoveReplaced() {
  bool is_replaced = false;
  for (const GenerationName& name : List()) {
    const bool is_good = HasGoodData(name);
    if (is_replaced && !is_good && HealthOf(name) == Health::kIntact) Remove(name);
    is_replaced = is_replaced || is_good;
  }
}

}  // namespace holdfast::internal
