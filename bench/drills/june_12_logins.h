// Part of the drill (fault-injection scenario) june-12, which replays a long outage of the cluster:
// services start during the outage, log in to the cluster and read a key. They are one row in the
// drill's report.
#pragma once

#include <atomic>
#include <cstdint>
#include <memory>
#include <string>

#include "absl/status/statusor.h"
#include "bench/drills/auth_store.h"

namespace holdfast::bench {

// Runs those services against their own cluster (Holdfast or etcd) with auth enabled, so that auth
// does not affect the drill's other rows. Each call uses a new client without a token or a mirror
// (a local copy of the keys). Not thread-safe.
class StartingServices {
 public:
  // Starts the cluster, which runs etcd if `etcd` is set, and makes calls in the background until
  // Stop(). `run` holds the drill's options, timeline and report, and must outlive the result.
  static absl::StatusOr<std::unique_ptr<StartingServices>> Start(DrillRun& run, bool etcd,
                                                                 double calls_per_second);
  void Stop();

  // FailTwo() fails the leader and one follower, and FailAll() every member. A member is killed, or
  // with --silent suspended.
  absl::Status FailTwo() { return store_->FailTwo(); }
  void FailAll() { store_->FailAll(); }
  absl::Status Restart();  // Restarts all members without waiting for them.

  std::string name() const { return linearizable_ == nullptr ? "Holdfast" : "etcd"; }
  // The results over time, by the kind of read that follows the login: one that accepts stale data,
  // or a linearizable one. REQUIRES for linearizable(): the cluster is etcd.
  const Track& any_age() const { return *any_age_track_; }
  const Track& linearizable() const { return *linearizable_track_; }
  // Counts the logins with a stale read that began and ended in [from_ns, to_ns), by
  // Timeline::Now().
  CallTally TallyBetween(int64_t from_ns, int64_t to_ns) const {
    return CallTally::Of(*any_age_, from_ns, to_ns);
  }

 private:
  StartingServices() = default;

  std::unique_ptr<DrillStore> store_;
  std::atomic<bool> restarted_{false};
  Track* any_age_track_ = nullptr;
  Track* linearizable_track_ = nullptr;
  std::unique_ptr<Caller> any_age_, linearizable_;
};

}  // namespace holdfast::bench
