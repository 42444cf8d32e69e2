// Keeps the first members of a cluster waiting until none of them can have data
// (docs/internals/recovery.md, "Bootstrap").
//
// A member with an empty data directory cannot tell a new cluster from one whose data it has lost.
// So it takes no part in Raft and serves no client until the others have told it which it is. It
// answers their questions meanwhile, and its data directory is tentative (data_dir.h).
#pragma once

#include <functional>
#include <mutex>
#include <vector>

#include "absl/status/status.h"
#include "server/config/config.h"
#include "server/request/background_task.h"
#include "server/start/identity.h"
#include "server/start/join.h"

namespace holdfast::server {

// Decides from one round of `answers` whether the member may take part. Unavailable: not yet, and
// the message says for whom it waits. Other errors are those of CheckNeverStarted. Pure.
absl::Status CheckMayFound(const std::vector<UrlAnswer>& answers, const Config& config,
                           const Identity& identity);

// Asks the others on a thread of its own, for as long as CheckMayFound says to wait. Thread-safe.
class Founding {
 public:
  // Calls `on_decided` once on that thread with the decision, unless Stop comes first. The other
  // arguments must outlive this object.
  Founding(Messenger* messenger, const Config& config, const Identity& identity,
           std::function<void(const absl::Status&)> on_decided);

  // Returns the newest result of CheckMayFound.
  absl::Status status() const;
  // Waits for the current round of questions. Idempotent.
  void Stop() { task_.Stop(); }

 private:
  void Run();

  Messenger* const messenger_;
  const Config& config_;
  const Identity& identity_;
  const std::function<void(const absl::Status&)> on_decided_;
  mutable std::mutex mutex_;
  absl::Status status_ = absl::UnavailableError("waiting for the other members to respond");
  BackgroundTask task_;  // Its thread uses the fields above.
};

}  // namespace holdfast::server
