// Copies the leases of a migration's keys.
#pragma once

#include <cstdint>
#include <map>
#include <mutex>
#include <optional>
#include <set>
#include <vector>

#include "absl/status/statusor.h"
#include "base/steady.h"
#include "base/timer.h"
#include "ctl/migrate/migration_limits.h"
#include "ctl/remote/remote.h"

namespace holdfast::ctl {

// The leases of the target that come from the source: granted before a key needs them, kept alive
// as long as the source has them.
//
// Threads: Ensure from one, the rest on a thread of its own.
class LeaseCopier {
 public:
  LeaseCopier(Remote* source, Remote* target) : source_(*source), target_(*target) {}

  // Of a key that is about to be written; false: the source has no such lease any more. Then a
  // deletion of the key is on its way.
  absl::StatusOr<bool> Ensure(int64_t lease) {
    {
      std::lock_guard lock(mutex_);
      if (known_.contains(lease)) return true;
    }
    const auto told = source_.TimeToLive(lease);
    if (!told.ok()) return told.status();
    if (told->ttl() <= 0) return false;
    if (absl::Status status = target_.Grant(lease, told->grantedttl()); !status.ok()) return status;
    Adopt(lease, told->grantedttl());
    return true;
  }
  // One that the target has.
  void Adopt(int64_t lease, int64_t ttl_s) {
    std::lock_guard lock(mutex_);
    // It may be about to expire: its turn comes at once.
    known_[lease] = {ttl_s, -absl::InfiniteDuration()};
    if (!renewing_)
      renewing_.emplace(base::Runtime::System(), kKeepAliveEvery, [this] { Renew(); });
  }
  size_t size() {
    std::lock_guard lock(mutex_);
    return known_.size();
  }

 private:
  struct Known {
    int64_t ttl_s = 0;
    absl::Duration renewed = -absl::InfiniteDuration();
  };

  void Renew() {
    std::unique_lock lock(mutex_);
    std::vector<int64_t> due;
    const absl::Duration now = base::SteadyNow();
    for (const auto& [id, lease] : known_) {
      if (now - lease.renewed > absl::Seconds(lease.ttl_s) / 3) due.push_back(id);
    }
    lock.unlock();
    std::vector<int64_t> alive, gone;
    // One question for all of them; a member that lags may not list the newest.
    const absl::StatusOr<std::vector<int64_t>> listed =
        due.empty() ? std::vector<int64_t>() : source_.Leases();
    const std::set<int64_t> there =
        listed.ok() ? std::set<int64_t>(listed->begin(), listed->end()) : std::set<int64_t>();
    for (const int64_t id : due) {
      if (!listed.ok() || there.contains(id)) {
        alive.push_back(id);
        continue;
      }
      const auto told = source_.TimeToLive(id);
      // Not told: rather too long than too short.
      (told.ok() && told->ttl() <= 0 ? gone : alive).push_back(id);
    }
    const bool renewed = target_.KeepAlive(alive).ok();
    lock.lock();
    for (const int64_t id : gone) known_.erase(id);
    for (const int64_t id : alive) {
      if (renewed) known_[id].renewed = now;
    }
  }

  Remote& source_;
  Remote& target_;
  std::mutex mutex_;
  std::map<int64_t, Known> known_;
  std::optional<base::Ticker> renewing_;  // from the first lease on; last: it uses the rest
};

}  // namespace holdfast::ctl
