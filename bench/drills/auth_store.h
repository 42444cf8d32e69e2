// Helpers for the outage drills that run with auth enabled: they start the cluster, act as its
// clients, and count served calls. A drill injects a fault into a local cluster and checks what
// clients see. Each check is a "goal" in its report. `run` is the current drill, with its options,
// timeline and report (drill_run.h).
#pragma once

#include <grpcpp/client_context.h>

#include <atomic>
#include <cstdint>
#include <memory>
#include <string>
#include <thread>
#include <vector>

#include "absl/status/statusor.h"
#include "bench/drills/load.h"
#include "bench/drills/store.h"
#include "bench/harness/auth_calls.h"

namespace holdfast::bench {

// The timeout for steps that must happen but have no speed goal.
inline constexpr absl::Duration kAuthDrillTimeout = absl::Seconds(30);

// Starts a cluster that holds kConfigKey ("/config/clock"), the key that the drills read, and has
// auth enabled. `terms` selects Holdfast or etcd, the number of members and their flags. It creates
// `users` with the password kBenchPassword (bench/harness/auth_calls.h), and lets them read and
// write "/config/".
absl::StatusOr<std::unique_ptr<DrillStore>> StartAuthStore(const DrillRun& run,
                                                           const DrillStore::Terms& terms,
                                                           const std::vector<std::string>& users);
// Returns a client of `endpoint` with root's token, which StartAuthStore() has registered.
UserCalls RootCallsAt(const std::string& endpoint);

// Opens a new library client without a token or a mirror (a local copy of the keys), which logs in
// as `user` and reads kConfigKey, however stale it is. `deadline` is the read's timeout.
absl::Status ReadWithNewClient(const std::vector<std::string>& endpoints, const std::string& user,
                               absl::Duration deadline);

// Returns --duration if it was given, and otherwise `default_length`.
absl::Duration DrillLengthOr(const DrillRun& run, absl::Duration default_length);
// Adds a goal named `what` that shows `actual`. It is met if that status has `code` and its message
// contains `expected_text`.
void ExpectStatusGoal(DrillRun& run, const std::string& what, const absl::Status& actual,
                      absl::StatusCode code, const std::string& expected_text = "");
// Sets the drill's plot to the percentage of served calls over time, with one line for each track
// (a series of calls). It also ends the drill's timeline. REQUIRES: at most four tracks.
void PlotServed(DrillRun& run, const std::string& title, const std::vector<const Track*>& tracks);

// Counts calls and how many of them succeeded.
struct CallTally {
  uint64_t calls = 0;
  uint64_t served = 0;
  // OK if no call failed. From Of(), it has the message of the caller's last error.
  absl::Status first_error = {};

  // Counts the calls of `caller`, a load generator (load.h), that began and ended in [from_ns,
  // to_ns). Both times are from Timeline::Now(), which reads CLOCK_BOOTTIME.
  static CallTally Of(const Caller& caller, int64_t from_ns = 0, int64_t to_ns = INT64_MAX);
  void Count(const absl::Status& status);
  std::string Text() const;  // For example "100 % of 52".
  // Adds a goal that is met if there was at least one call and all calls succeeded.
  void ExpectAllServed(DrillRun& run, const std::string& what) const;
};

// A watch of kConfigKey that is not resumed if its stream ends. Thread-safe.
class ConfigKeyWatch {
 public:
  // Starts the watch on its own thread, with the connection and the current token of `calls`.
  explicit ConfigKeyWatch(const UserCalls& calls);
  ~ConfigKeyWatch();

  // Waits for the watch to be created. Returns OK, or the reason why it was rejected.
  absl::Status AwaitCreated(const DrillRun& run) const;
  uint64_t events() const { return events_; }  // The number of events received so far.
  // When the watch ended, by Timeline::Now(). 0 while it is open.
  int64_t ended_ns() const { return ended_ns_; }
  // Returns OK while the watch is open. Afterwards returns the status of its stream, or CANCELLED
  // with the member's reason.
  absl::Status status() const { return ended_ns_ == 0 ? absl::OkStatus() : end_; }

 private:
  void Run(const std::shared_ptr<grpc::Channel>& channel);

  grpc::ClientContext context_;
  std::atomic<bool> created_{false};
  std::atomic<uint64_t> events_{0};
  absl::Status end_;  // Written once, before ended_ns_.
  std::atomic<int64_t> ended_ns_{0};
  std::thread thread_;
};

}  // namespace holdfast::bench
