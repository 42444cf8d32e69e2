// Builds the errors that the client's calls return. Each message names the call, lists what each
// endpoint returned, and says what the user can do. An `endpoint` parameter is an index into the
// endpoints of the Dispatcher, which runs the client's calls.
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

// Names a call in error messages, as in: Get "/config/a". It is formatted only when an error
// occurs, which is rare.
struct CallName {
  std::string_view verb = {};  // Must have static storage duration.
  ShortText key = {};

  std::string ToText() const;
};

// Why a call makes no more attempts for one step (a Rung) of its fallback chain. A fallback chain
// lists the consistency levels that a read accepts, in order. The budget is the client's retry
// budget, which limits the retries of all its calls together.
enum class GiveUpReason {
  kNoTime,
  kNoAttemptsLeft,  // The attempts are used up, or another round would get the same responses.
  kNoBudget,        // No budget for a later round, or for a failing endpoint.
  kNoBudgetEarly,   // No budget, although a healthy endpoint has not been tried yet.
  kNoQuorum,        // The step needs a quorum, and the client has stopped waiting for one.
  kPushedBack,      // Overloaded servers asked for a delay that exceeds the remaining time.
};

// Returns a readable description of why an attempt failed. `timeout` is the attempt's time limit.
std::string DescribeFailedAttempt(const RpcReply& reply, absl::Duration timeout);
// The message of an attempt that was not made because the next reconnect is not due yet.
inline constexpr char kReconnectNotDue[] =
    "it has been unreachable for a long time, and the next attempt is not due yet";
// Like DescribeFailedAttempt, for an attempt that got no connection. The cause of a failed
// handshake is remembered, and repeated for later attempts that end with kReconnectNotDue.
std::string DescribeConnectFailure(Dispatcher& dispatcher, size_t endpoint, const RpcReply& reply,
                                   absl::Duration timeout);

// Collects the results of one call's attempts, and turns them into the call's final error. It
// allocates no memory until an attempt has failed. Like the call, it must be used by one thread at
// a time.
class CallErrors {
 public:
  // `spec` describes the call. Both arguments must outlive this object.
  CallErrors(const CallSpec* spec, const Dispatcher* dispatcher)
      : spec_(*spec), dispatcher_(*dispatcher) {}

  // Records an attempt that has failed. Others may follow. `sent` is true if this attempt or an
  // earlier one may have left the process.
  void OnAttemptFailed(size_t endpoint, Outcome outcome, bool sent, const std::string& message);
  // Records a response that was staler than the read allows. The error carries the freshest one.
  void OnTooOld(const Freshness& fresh);
  // These record that the retry budget has denied an attempt, or that an overloaded server has
  // asked for a delay. A RESOURCE_EXHAUSTED error passes `retry_after` on to the user.
  void OnNoBudget(absl::Duration retry_after) { retry_after_ = retry_after; }
  void OnPushBack(absl::Duration retry_after);
  void OnRateLimit(const std::string& limit, absl::Duration retry_after) {
    OnPushBack(retry_after);
    rate_limit_ = limit;
  }

  // Returns the error for a call whose last fallback step has ended. `skipped` is true if the call
  // skipped the linearizable step before it. `attempts`, the number of attempts made, scales the
  // retry delay that a RESOURCE_EXHAUSTED error suggests if none was recorded. The code is UNKNOWN
  // if a write may have taken effect.
  absl::Status GaveUp(GiveUpReason why, int attempts, bool skipped) const;
  // Returns the error for a call that ends because the client is being closed.
  absl::Status Cancelled() const;
  // Returns UNKNOWN for a write that was sent and may have taken effect. `message` describes how
  // the attempt ended.
  absl::Status OutcomeUnknown(size_t endpoint, std::string_view message) const;
  // Returns a server's rejection with the code of `status`, the text `message`, and advice.
  absl::Status Rejected(size_t endpoint, const grpc::Status& status,
                        std::string_view message) const;
  // Returns the error for a write that its write session, in which the cluster deduplicates
  // retries, has rejected. The reason is in the `fate` field of the CallSpec.
  absl::Status RejectedBySession(size_t endpoint, const grpc::Status& status) const;
  // These three return the errors for a call that could not log in. If an earlier attempt left the
  // outcome of a write unknown, the error still reports it as unknown. In order: the login failed
  // with `why`; it did not finish by the call's deadline; or the cluster requires a login and the
  // client has no credentials.
  absl::Status LoginFailed(const absl::Status& why) const;
  absl::Status LoginTooLate() const;
  absl::Status NoCredentials() const;
  // These return the errors for responses that cannot be used. In order: it cannot be parsed; it is
  // from another cluster than the call expects; it is from another incarnation, which is the
  // history that a restore or a forced recovery starts; or it is linearizable, but its `revision`
  // is below the `min_revision` that the read requires. `cluster_id` and `incarnation` are those of
  // the response. The first error is INTERNAL, and the others are FAILED_PRECONDITION.
  absl::Status Unreadable(size_t endpoint) const;
  absl::Status OtherCluster(size_t endpoint, uint64_t cluster_id) const;
  absl::Status OtherIncarnation(size_t endpoint, uint64_t incarnation) const;
  absl::Status OlderStore(uint64_t revision, uint64_t min_revision) const;

 private:
  // The furthest that any attempt got.
  enum class Progress {
    kNotSent,  // Each attempt timed out before it was sent.
    kTried,
    kResponded,  // Some member responded, possibly with an error.
  };
  // The failed attempts at one endpoint.
  struct EndpointFailures {
    std::string message;  // From the last attempt.
    int times = 0;
  };

  std::string DescribeCall() const;
  std::string NameOf(size_t endpoint) const;
  std::string DescribeAttempts() const;
  absl::Status OutcomeStillUnknown(std::string_view why) const;

  const CallSpec& spec_;
  const Dispatcher& dispatcher_;
  std::vector<EndpointFailures> log_;  // Indexed by endpoint. Empty until an attempt fails.
  Progress progress_ = Progress::kNotSent;
  bool pushed_back_ = false;             // Whether the last response reported an overload.
  std::string rate_limit_;               // The rate that the last attempt has exceeded, if any.
  absl::Duration retry_after_;           // The last delay that was requested, or zero.
  std::unique_ptr<Freshness> freshest_;  // The best of the responses that were too old.
};

}  // namespace holdfast::internal
