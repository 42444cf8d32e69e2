// Lets a thread of the member's own wait for the cluster, and be stopped at once.
#pragma once

#include "server/auth/auth_host.h"
#include "server/request/errand.h"
#include "wire/etcd/etcd_errors.h"

namespace holdfast::server {

// Threads: one that waits; Stop from any.
class Errands {
 public:
  // `host` outlives the pipeline's last answer.
  explicit Errands(const AuthHost* host) : host_(*host) {}

  absl::Status CatchUp() { return errand_.CatchUp(*host_.pipeline); }
  absl::Status Require(const Feature& feature) {
    return errand_.Await([&](auto done) { host_.features->Require(feature, done); });
  }
  absl::Status Propose(const auth::v1::Change& change) {
    return errand_.Await([&](auto done) { host_.ProposeOwn(change, done); });
  }
  // False: stopped.
  bool Pause(absl::Duration time) { return errand_.Pause(time); }
  void Stop() { errand_.Stop(); }

 private:
  const AuthHost& host_;
  Errand errand_;
};

}  // namespace holdfast::server
