// The errors that a call ends with, in words that say what to do, and what it learned on its way
// that they tell.
#pragma once

#include <cstddef>
#include <cstdint>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include <grpcpp/support/status.h>

#include "absl/status/status.h"
#include "absl/time/time.h"
#include "client/call/outcome.h"
#include "client/call/short_text.h"
#include "holdfast/freshness.h"

namespace holdfast::internal {

class Dispatcher;
struct CallSpec;
struct RpcReply;

// What a call is called in the texts of errors, which are rare: Get "/config/a".
struct CallName {
  std::string_view verb = {};  // of static storage
  ShortText key = {};

  std::string ToText() const;
};

// Why nothing more is tried for a rung.
enum class RungEnd {
  kNoTime,
  kNobodyLeft,     // the attempts are spent, or another round would be answered as the last one
  kNoBudget,       // for a round after the first, or for an endpoint that fails
  kNoBudgetEarly,  // although a healthy endpoint was not asked yet
  kNoQuorum,
  kPushedBack,
};

// What a try came to that was not good enough, for people.
std::string WhatItSaid(const RpcReply& reply, absl::Duration timeout);
// The same of a try that no connection took. The cause of a failed handshake is remembered, and
// told again by the tries that end with kResting.
inline constexpr char kResting[] =
    "it has been unreachable for a long time, and the next attempt is not due yet";
std::string WhyNotReached(Dispatcher& dispatcher, size_t endpoint, const RpcReply& reply,
                          absl::Duration timeout);

// Threads: one at a time, as for the call. No memory is taken before a try has failed.
class CallErrors {
 public:
  // Both outlive this.
  CallErrors(const CallSpec* spec, const Dispatcher* dispatcher)
      : spec_(*spec), dispatcher_(*dispatcher) {}

  // A try ended, and others may follow. `sent`: it, or one before, may have left this process.
  void OnTry(size_t endpoint, Outcome outcome, bool sent, const std::string& said);
  void OnTooOld(const Freshness& fresh);
  void OnNoBudget(absl::Duration retry_after) { retry_after_ = retry_after; }
  void OnPushBack(absl::Duration retry_after);

  // The last rung is over. `skipped`: the one above was left out.
  absl::Status GaveUp(RungEnd why, int attempts, bool skipped) const;
  absl::Status Cancelled() const;
  absl::Status OutcomeUnknown(size_t endpoint, std::string_view said) const;
  absl::Status Refused(size_t endpoint, const grpc::Status& status, std::string_view said) const;
  // By the session of a stamped write, with the word that is in its fate.
  absl::Status RefusedBySession(size_t endpoint, const grpc::Status& status) const;
  // For want of a login. What an earlier try left in doubt stays so.
  absl::Status LoginFailed(const absl::Status& why) const;
  absl::Status LoginTooLate() const;
  absl::Status NoCredentials() const;
  // Of answers that are no use.
  absl::Status Unreadable(size_t endpoint) const;
  absl::Status OtherCluster(size_t endpoint, uint64_t cluster_id) const;
  absl::Status OtherIncarnation(size_t endpoint, uint64_t incarnation) const;
  absl::Status OlderStore(uint64_t revision, uint64_t min_revision) const;

 private:
  // How far the tries got at most.
  enum class Reach {
    kNowhere,  // each ran out of time before it was sent
    kTried,
    kAnswered,  // by some member, if with an error
  };
  // What one endpoint has answered so far.
  struct Said {
    std::string said;  // the last time
    int times = 0;
  };

  std::string What() const;
  const std::string& NameOf(size_t endpoint) const;
  std::string Tried() const;
  absl::Status StillInDoubt(std::string_view why) const;

  const CallSpec& spec_;
  const Dispatcher& dispatcher_;
  std::vector<Said> log_;  // by endpoint; or empty
  Reach reach_ = Reach::kNowhere;
  bool pushed_back_ = false;             // the last that was heard
  absl::Duration retry_after_;           // as somebody said last; 0: nobody did
  std::unique_ptr<Freshness> youngest_;  // of the answers that were too old
};

}  // namespace holdfast::internal
