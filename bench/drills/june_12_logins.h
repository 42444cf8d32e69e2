// A row of june-12: services that start in the outage, log in to the store, and read a key.
#pragma once

#include <atomic>
#include <cstdint>
#include <memory>
#include <string>

#include "absl/status/statusor.h"
#include "bench/drills/auth_store.h"

namespace holdfast::bench {

// It has a store of its own, with auth on, so that the other rows show what they would without
// auth. Each call is a new client, without a token or a copy. Threads: one.
class LoginTown {
 public:
  static absl::StatusOr<std::unique_ptr<LoginTown>> Start(DrillRun& run, bool etcd,
                                                          double calls_per_second);
  void Stop();

  absl::Status FailTwo() { return store_->FailTwo(); }
  void FailAll() { store_->FailAll(); }
  absl::Status Restart();  // all members; waits for none

  std::string name() const { return linearizable_ == nullptr ? "Holdfast" : "etcd"; }
  // By what is read after the login. REQUIRES for the second: etcd.
  const Track& of_any_age() const { return *any_age_track_; }
  const Track& linearizable() const { return *linearizable_track_; }
  CallTally Within(int64_t from_ns, int64_t to_ns) const {
    return CallTally::Of(*any_age_, from_ns, to_ns);
  }

 private:
  LoginTown() = default;

  std::unique_ptr<DrillStore> store_;
  std::atomic<bool> restarted_{false};
  Track* any_age_track_ = nullptr;
  Track* linearizable_track_ = nullptr;
  std::unique_ptr<Caller> any_age_, linearizable_;
};

}  // namespace holdfast::bench
