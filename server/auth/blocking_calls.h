// Blocking versions of the asynchronous cluster operations that auth's background tasks need. Stop
// interrupts any wait immediately, and the interrupted call returns ErrStopped.
#pragma once

#include "server/auth/auth_host.h"
#include "server/request/background_task.h"
#include "wire/etcd/etcd_errors.h"

namespace holdfast::server {

// Only one thread at a time may wait. Any thread may call Stop.
class BlockingCalls {
 public:
  // `host` must outlive the last callback of the request pipeline.
  explicit BlockingCalls(const AuthHost* host) : host_(*host) {}

  // Waits until this member has applied every write that was acknowledged before the call.
  absl::Status CatchUp() { return task_.CatchUp(*host_.pipeline); }
  // Proposes `change` in the member's own name, and waits for the result.
  absl::Status Propose(const auth::v1::Change& change) {
    return task_.Await([&](auto done) { host_.ProposeAsMember(change, done); });
  }
  // Sleeps for `time`. Returns false if Stop was called.
  bool Pause(absl::Duration time) { return task_.Pause(time); }
  void Stop() { task_.Stop(); }

 private:
  const AuthHost& host_;
  BackgroundTask task_;
};

}  // namespace holdfast::server
