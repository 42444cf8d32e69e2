// The connections of one client, one an endpoint, and how often it tries to make them.
//
// gRPC goes on connecting by itself once a call has asked for it: quickly at first, then more and
// more seldom. That is right for a short outage and too slow to notice the end of a long one, for a
// call on a connection that rests fails at once and hastens nothing. So while calls come, this
// client dials for them beside gRPC, one endpoint at a time, and never sooner than a tenth of how
// long that endpoint has been out (between Redial::kMin and kMax). Such a channel is dropped when
// it fails; until the next dial a call to that endpoint fails at once. Whence:
//   - an outage's end is noticed within a tenth of its length and 10 s, while there are calls;
//   - in a long outage a client connects about once in 10 s, with calls or without. If the last
//     call leaves before its attempt fails, gRPC repeats that attempt less and less often.
// A channel keeps the TLS files that it was made with. One that has no connection is replaced when
// they have changed; one that has, stays.
// Threads: all methods from any thread.
#pragma once

#include <atomic>
#include <cstddef>
#include <cstdint>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include <grpcpp/channel.h>

#include "absl/base/thread_annotations.h"
#include "absl/synchronization/mutex.h"
#include "absl/time/time.h"
#include "base/clock.h"
#include "client/config/endpoint.h"

namespace holdfast::internal {

struct TlsMaterial;

// When an endpoint that cannot be reached is dialed for a call. Pure. Threads: one.
class Redial {
 public:
  // Until then gRPC's own attempts are frequent enough.
  static constexpr absl::Duration kOwnFor = absl::Seconds(5);
  static constexpr absl::Duration kMin = absl::Milliseconds(500);
  static constexpr absl::Duration kMax = absl::Seconds(10);

  explicit Redial(size_t endpoints) : out_since_(endpoints) {}

  void Resize(size_t endpoints) { out_since_.resize(endpoints); }
  void OnReached(size_t endpoint) { out_since_[endpoint].reset(); }
  // True: it is out since now.
  bool OnUnreachable(size_t endpoint, absl::Duration now);
  // Whether a call that found no connection there may dial it; then nobody may for a while.
  bool Take(size_t endpoint, absl::Duration now);
  bool IsOut(size_t endpoint) const { return out_since_[endpoint].has_value(); }
  std::optional<absl::Duration> OutFor(size_t endpoint, absl::Duration now) const;

 private:
  std::vector<std::optional<absl::Duration>> out_since_;
  std::optional<absl::Duration> last_;  // of this client, whichever the endpoint
};

class Connections {
 public:
  Connections(std::vector<Endpoint> endpoints, std::shared_ptr<const base::Clock> clock);
  Connections(const Connections&) = delete;
  Connections& operator=(const Connections&) = delete;

  // An endpoint that is out and silent is not waited for longer than this, by all calls together.
  static constexpr absl::Duration kConnectMax = absl::Seconds(1);
  // The TLS files are read no more often than this for the tries to one endpoint.
  static constexpr absl::Duration kReadFilesEvery = absl::Milliseconds(250);

  // What the next try to this endpoint goes over; null: it has been out for long and rests between
  // two attempts, so the try has failed.
  std::shared_ptr<grpc::Channel> ForTry(size_t endpoint);
  // What became of it: whether the call was taken by a connection.
  void OnTry(size_t endpoint, bool reached);
  // A probe got a response, so a channel that waits for its next attempt is replaced.
  void OnResponds(size_t endpoint);
  // The endpoint has another address. Calls that are under way keep the old channel.
  void Replace(size_t endpoint);
  // Closes the connection if no try has used it since the last call, and then returns true. Calls
  // that are under way keep it.
  bool CloseIfIdle(size_t endpoint);
  // Adds, replaces or removes the learned endpoint with this index. Tries to a vacant one fail.
  void SetLearned(size_t index, const Endpoint& endpoint);
  // Why it could not be reached, for the tries that fail while it rests; empty: nothing to tell.
  void SetCause(size_t endpoint, std::string cause);
  std::string Cause(size_t endpoint) const;

  std::optional<absl::Duration> OutFor(size_t endpoint) const;
  uint64_t redials() const;

 private:
  struct Slot {
    std::shared_ptr<grpc::Channel> channel = nullptr;  // Null if the index is vacant.
    bool patient = false;                              // Made for one attempt in a long outage.
    bool resting = false;  // Idle in place of a failed patient channel, until the outage ends.
    // Since when it was always found connecting.
    std::optional<absl::Duration> connecting_since = std::nullopt;
    std::shared_ptr<const TlsMaterial> made_with = nullptr;  // or with newer ones
    absl::Duration read_files_at = -absl::InfiniteDuration();
    std::string cause = {};
    bool was_used = false;
  };

  absl::Duration Now() const { return absl::Nanoseconds(clock_->Sample().boot_ns); }
  Slot NewSlot(size_t endpoint, bool patient) const ABSL_SHARED_LOCKS_REQUIRED(mutex_);
  void Renew(size_t endpoint, bool patient) ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_);
  // Replaces a patient channel that has failed, so that gRPC does not try it again.
  void Rest(size_t endpoint) ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_);
  void TakeNewFiles(size_t endpoint) ABSL_LOCKS_EXCLUDED(mutex_);
  // Whether a call would find no connection there, soon or at once.
  bool Rests(Slot& slot, absl::Duration now) ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_);

  const std::shared_ptr<const base::Clock> clock_;
  std::atomic<bool> uses_tls_ = false;  // For any endpoint.
  mutable absl::Mutex mutex_;
  std::vector<Endpoint> endpoints_ ABSL_GUARDED_BY(mutex_);
  Redial redial_ ABSL_GUARDED_BY(mutex_);
  std::vector<Slot> slots_ ABSL_GUARDED_BY(mutex_);
  uint64_t redials_ ABSL_GUARDED_BY(mutex_) = 0;
};

}  // namespace holdfast::internal
