// What the drills with auth turned on share: their store, their clients, and counting.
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

// For what must happen, and has no goal of how soon.
inline constexpr absl::Duration kAuthPatience = absl::Seconds(30);

// It holds kConfigKey, and `users` may read and write kConfigPrefix. See SetUpAuth().
absl::StatusOr<std::unique_ptr<DrillStore>> StartAuthStore(const DrillRun& run,
                                                           const DrillStore::Terms& terms,
                                                           const std::vector<std::string>& users);
UserCalls RootAt(const std::string& endpoint);

// A new client of the library, without a token or a copy, reads kConfigKey at any age.
absl::Status StartAndRead(const std::vector<std::string>& endpoints, const std::string& user,
                          absl::Duration deadline);

// --duration, else the drill's own.
absl::Duration LengthOr(const DrillRun& run, absl::Duration own);
// A goal that shows the answer, and is met if it has this code and these words.
void WantAnswer(DrillRun& run, const std::string& what, const absl::Status& answer,
                absl::StatusCode code, const std::string& words = "");
// The drill's figure: the share served of each track. REQUIRES: at most four.
void PlotServed(DrillRun& run, const std::string& title, const std::vector<const Track*>& tracks);

// Calls, counted one by one.
struct CallTally {
  uint64_t calls = 0;
  uint64_t served = 0;
  absl::Status first_error = {};

  // Of those that began and ended in [from, to).
  static CallTally Of(const Caller& caller, int64_t from_ns = 0, int64_t to_ns = INT64_MAX);
  void Count(const absl::Status& answer);
  std::string Text() const;  // "100 % of 52"
  void WantAll(DrillRun& run, const std::string& what) const;
};

// A watch of kConfigKey that is never resumed. Threads: all.
class OpenWatch {
 public:
  explicit OpenWatch(const UserCalls& calls);
  ~OpenWatch();

  // OK once it stands; else why it was refused.
  absl::Status AwaitCreated(const DrillRun& run) const;
  uint64_t events() const { return events_; }
  int64_t ended_ns() const { return ended_ns_; }  // Timeline::Now(); 0: it goes on
  // OK while it goes on; then its stream's status, or CANCELLED with the member's reason.
  absl::Status status() const { return ended_ns_ == 0 ? absl::OkStatus() : end_; }

 private:
  void Run(const std::shared_ptr<grpc::Channel>& channel);

  grpc::ClientContext context_;
  std::atomic<bool> created_{false};
  std::atomic<uint64_t> events_{0};
  absl::Status end_;  // written once, before ended_ns_
  std::atomic<int64_t> ended_ns_{0};
  std::thread thread_;
};

}  // namespace holdfast::bench
