// Part of the drill (fault-injection scenario) june-12, which replays a long outage of the cluster:
// the users of a service log in to it with their passwords. They are the row "people log in" in the
// drill's report.
#pragma once

#include <array>
#include <cstdint>
#include <memory>

#include "absl/status/statusor.h"
#include "bench/drills/login_service_pair.h"

namespace holdfast::bench {

// The accounts are stored in the same clusters that the other rows use. For comparison, a service
// on etcd reads the user's record at each login and checks the password, but does not have to issue
// a login session. Not thread-safe.
class PeopleLogins {
 public:
  // Creates the accounts in the Holdfast cluster `store`, starts the login service, and logs a few
  // people in repeatedly until Stop(). `etcd` is the cluster for the comparison, or null for none.
  // `outage` is the length of the outage in the drill, after any speed-up. It decides how many
  // accounts are created for StartNewcomers(). `run` holds the drill's options, timeline and
  // report, and must outlive the result.
  static absl::StatusOr<std::unique_ptr<PeopleLogins>> Start(DrillRun& run, DrillStore& store,
                                                             DrillStore* etcd,
                                                             absl::Duration outage);
  // Also starts logins by people who have never logged in. Must be called before Stop().
  void StartNewcomers();
  // Kills and restarts the login service, and records the result of the first login after that.
  void Crash() { after_crash_ = service_->Crash(); }
  void Stop();
  // Adds the goals (pass or fail checks) for the outage from `fault_ns` to `back_ns`, by
  // Timeline::Now(), to the drill's report. Call it after Stop(). One goal fails unless Crash() was
  // called.
  void Report(int64_t fault_ns, int64_t back_ns);

  const LoginServicePair& service() const { return *service_; }
  // Returns the results over time of the logins at the service on Holdfast.
  const Track& track() const { return *track_; }
  // Returns the results of the service on etcd, which reads serializably or linearizably. REQUIRES:
  // `etcd` was not null.
  const Track& on_etcd(bool serializable) const { return *etcd_tracks_[serializable ? 1 : 0]; }

 private:
  explicit PeopleLogins(DrillRun& run) : run_(run) {}
  absl::Status StartOnEtcd(const DrillStore& etcd);
  // Starts a caller that logs in the people [first, end) in round-robin order.
  std::unique_ptr<Caller> StartLogins(size_t first, size_t end);

  DrillRun& run_;
  std::unique_ptr<LoginServicePair> service_;
  absl::Status after_crash_ = absl::UnknownError("it was not killed");
  Track* track_ = nullptr;
  std::array<Track*, 2> etcd_tracks_ = {};
  // Declared last, because their threads use the fields above.
  std::unique_ptr<Caller> regulars_, newcomers_;
  std::array<std::unique_ptr<Caller>, 2> etcd_callers_;
};

}  // namespace holdfast::bench
