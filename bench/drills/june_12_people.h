// The row "people log in" of june-12: a service's own users, by password.
#pragma once

#include <array>
#include <cstdint>
#include <memory>

#include "absl/status/statusor.h"
#include "bench/drills/login_site.h"

namespace holdfast::bench {

// The accounts lie in the stores of the other rows. On etcd stands a service that reads the record
// at each login and checks the password; no session is asked of it. Threads: one.
class PeopleTown {
 public:
  // `etcd` may be null. `outage`: as it is played.
  static absl::StatusOr<std::unique_ptr<PeopleTown>> Start(DrillRun& run, DrillStore& store,
                                                           DrillStore* etcd, absl::Duration outage);
  // From now on also people come who have never logged in.
  void StartNewcomers();
  void Crash() { after_crash_ = site_->Crash(); }
  void Stop();
  void Report(int64_t fault_ns, int64_t back_ns);

  const Track& track() const { return *track_; }
  // REQUIRES: etcd.
  const Track& on_etcd(bool serializable) const { return *etcd_tracks_[serializable ? 1 : 0]; }

 private:
  explicit PeopleTown(DrillRun& run) : run_(run) {}
  absl::Status StartOnEtcd(const DrillStore& etcd);
  // The people [first, end), one after the other.
  std::unique_ptr<Caller> Queue(size_t first, size_t end);

  DrillRun& run_;
  std::unique_ptr<LoginSite> site_;
  absl::Status after_crash_ = absl::UnknownError("it was not killed");
  Track* track_ = nullptr;
  std::array<Track*, 2> etcd_tracks_ = {};
  // Last: their threads use all above.
  std::unique_ptr<Caller> regulars_, newcomers_;
  std::array<std::unique_ptr<Caller>, 2> etcd_callers_;
};

}  // namespace holdfast::bench
