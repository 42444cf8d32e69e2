// Lets a thread of the member's own wait for the cluster, and be stopped at once.
#pragma once

#include <utility>

#include "server/auth/auth_host.h"
#include "server/request/errand.h"
#include "wire/etcd/etcd_errors.h"

namespace holdfast::server {

// Threads: one that waits; Stop from any.
class Errands {
 public:
  // `host` outlives the pipeline's last answer.
  explicit Errands(const AuthHost* host) : host_(*host) {}

  absl::Status CatchUp() {
    return Await([&](auto done) { host_.pipeline->LinearizableRead(std::move(done)); });
  }
  absl::Status RaiseLevel(Consent consent) {
    return Await([&](auto done) { host_.RaiseLevel(consent, std::move(done)); });
  }
  absl::Status Propose(const auth::v1::Change& change) {
    return Await([&](auto done) { host_.ProposeOwn(change, std::move(done)); });
  }
  // False: stopped.
  bool Pause(absl::Duration time) { return errand_.Pause(time); }
  void Stop() { errand_.Stop(); }

 private:
  // Sends no request once it is stopped.
  absl::Status Await(absl::FunctionRef<void(Errand::Answer)> ask) {
    return Pause(absl::ZeroDuration()) ? errand_.Await(ask) : ErrStopped();
  }

  const AuthHost& host_;
  Errand errand_;
};

}  // namespace holdfast::server
