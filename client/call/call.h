// One call of a user: a sequence of tries until an answer is good enough, or nothing more may or
// can be tried.
//
//   rung     what kind of answer is accepted now. A plain read or write has one; a ladder goes to
//            the next when the one above cannot be had.
//   sweep    the first round over the endpoints, without waits. After it every try waits first
//            (full jitter, doubling).
//   payment  the first try that leaves this process is free, every other takes a token.
//   hedge    a second try beside the first, of a read of one member's own data that takes long. The
//            first answer that is good enough wins and the other try is cancelled; one that is not
//            good enough waits for the other. Paid for by a budget of its own.
//   overdue  a try whose endpoint is silent, or that has used half of the time. It lives until the
//            deadline, and the call goes on beside it as if it had failed (call_failover.cc).
//   login    waited for before the client's first try, and once more if a member does not know who
//            is calling; that member is then asked again, for free (Auth C1).
//
// The three rules that matter most stand in HandleReply: a write that may have taken effect is
// never sent again, unless under the stamp of its session, which can not take effect twice; an
// answer that misses its bound is never handed out; a definite no is final.
#pragma once

#include <array>
#include <atomic>
#include <chrono>
#include <cstddef>
#include <cstdint>
#include <memory>
#include <optional>
#include <span>
#include <string>

#include "absl/base/thread_annotations.h"
#include "absl/container/inlined_vector.h"
#include "absl/functional/any_invocable.h"
#include "absl/status/statusor.h"
#include "absl/synchronization/mutex.h"
#include "absl/time/time.h"
#include "base/clock.h"
#include "client/call/call_errors.h"
#include "client/call/event_loop.h"
#include "client/call/exchange_link.h"
#include "client/call/fresh_gate.h"
#include "client/call/outcome.h"
#include "client/call/router.h"
#include "client/call/rpc.h"
#include "holdfast/freshness.h"

namespace holdfast::internal {

class Dispatcher;

// What a read accepts. A write has one linearizable rung.
struct Rung {
  bool linearizable = true;
  absl::Duration max_age = absl::InfiniteDuration();  // of a serializable answer
  uint64_t min_revision = 0;

  bool bounded() const { return !linearizable && max_age != absl::InfiniteDuration(); }
  // Whether it takes a member in touch with the leader to satisfy it.
  bool needs_quorum() const { return linearizable || bounded() || min_revision > 0; }
};
using Rungs = absl::InlinedVector<Rung, 1>;

// What a stamped write came to, beside its verdict. Read by whoever stamped it, in `done`.
struct WriteFate {
  // A try may have taken effect, or still may. Of a call that asks once more for an earlier one's
  // outcome, true from the start.
  bool in_doubt = false;
  SessionWord refusal = SessionWord::kNone;  // the store's last word on it
};

// What a call needs of an answer's header.
struct AnswerHeader {
  uint64_t cluster_id = 0;
  int64_t revision = 0;
};

struct CallSpec {
  CallName what;  // for error texts
  Method method = Method::kRange;
  bool write = false;
  Rungs rungs;  // not empty
  absl::Duration deadline;
  uint64_t past_revision = 0;  // the read is of this revision; 0: of the newest
  protocol::StoreId store;     // that a token or an earlier page names; a part that is 0: any
  bool hedge = false;          // its serializable rungs may be hedged
  bool strict = false;         // an agent's stale answer does not count for a linearizable one
  absl::Status invalid;        // not OK: the answer, without any try
  std::optional<size_t> first_endpoint;  // nullopt: the router chooses
  bool one_round = false;                // It gives up once every endpoint has failed.

  // Of a write in a session: the stamp, made anew for each try, for what is acknowledged goes on.
  absl::AnyInvocable<Stamp()> stamp;
  std::shared_ptr<WriteFate> fate;  // with `stamp`
  // Of a write: that it takes effect twice, or unheard, harms nobody (the opening of a session).
  bool harmless = false;
  std::string why;  // of a write: its reason
  // Of a write: it waits out an election at the member, which takes nothing from the retry budget.
  // The price: at the start of an outage it may end in doubt, where it would have been refused.
  bool awaits_leader = false;

  absl::AnyInvocable<std::string(const Rung&)> encode;
  // Keeps the answer for the caller and says what its header holds; false if it cannot be parsed.
  // The last answer that was decoded is the one that the call succeeds with.
  absl::AnyInvocable<bool(RpcReply&, AnswerHeader*)> decode;
  // The memory in which `decode` keeps it. This is only a hint for the CPU's cache.
  std::span<const std::byte> answer_memory;

  bool is_login() const { return method == Method::kAuthenticate; }
  // Of a write: once it may have taken effect, it is not sent again.
  bool at_most_once() const { return write && !harmless && fate == nullptr; }
  // Of a stamped write: a try may have taken effect.
  bool in_doubt() const { return fate != nullptr && fate->in_doubt; }
};

struct CallAnswer {
  Freshness fresh;
  uint64_t revision = 0;  // of the header
  protocol::StoreId store;
  int attempts = 0;
  bool deduplicated = false;
};

// Threads: all methods from any thread; everything after Start runs on the loop's thread, and no
// two steps of one call run at the same time.
class Call : public TryOwner, public std::enable_shared_from_this<Call> {
 public:
  using Verdict = absl::StatusOr<CallAnswer>;
  using Done = absl::AnyInvocable<void(Verdict) &&>;

  Call(Dispatcher* dispatcher, CallSpec&& spec, Done&& done);
  void Start();
  // Ends the call soon: CANCELLED, or the outcome unknown if a write may have been sent.
  void Cancel();
  // For the Dispatcher: where it keeps this call, if it does. Set before Start.
  void set_place(size_t place) { place_ = place; }
  std::optional<size_t> place() const { return place_; }
  // For the HedgeQueue.
  void OnHedgeTime();
  // For the Dispatcher: it calls Inspect on the loop's thread once this time has come.
  std::chrono::steady_clock::time_point inspect_at() const {
    return inspect_at_.load(std::memory_order_relaxed);
  }
  void Inspect();
  // For the transports. `second` is the try's place in `tries_`.
  void OnTryDone(bool second, RpcReply& reply) override;
  void PrefetchParts() const override;

 private:
  using Steady = std::chrono::steady_clock;
  // nullopt: the call is under way; it goes on with a reply or a timer.
  using MaybeVerdict = std::optional<Verdict>;
  enum class Life {  // It only goes forward.
    kRunning,
    kCancelled,  // no try begins any more: the next reply or timer is the end
    kJudged,     // there is a verdict: no reply matters any more
  };
  // The clocks, read once for all that a step does.
  struct Instant {
    Steady::time_point steady = {};
    base::ClockSample sampled = {};
    absl::Duration boot() const { return absl::Nanoseconds(sampled.boot_ns); }
  };
  Instant Now() const;

  // One try under way, and what its reply is judged by.
  struct Try {
    size_t endpoint = 0;
    base::ClockSample sampled = {};  // Freshness 5: before it was sent
    Steady::time_point since = {};   // when it was sent; of a hedge, when the first try was
    absl::Duration timeout = absl::ZeroDuration();
    bool paid = false;  // by a token
    TryHandle handle = {};
    uint64_t pass = 0;           // the number of the login that it went with
    bool without_token = false;  // although the client has credentials
    int number = 0;              // among the call's tries
    bool hedge = false;
    std::shared_ptr<grpc::Channel> channel = nullptr;
    uint64_t address_version = 0;
    Steady::time_point overdue_at = Steady::time_point::max();
    bool overdue = false;
    bool silent = false;     // its endpoint was found silent meanwhile
    bool abandoned = false;  // it was cancelled, and counts as timed out
  };
  // A try failed or stalled in a way that a failover would explain.
  struct Failover {
    Steady::time_point since = {};  // the first time
    uint64_t served = 0;            // Router::served(), the last time
    bool silence = false;           // the last time, the endpoint was silent
  };
  // How far the call is on one rung. Nothing of it is left on the next: that begins with a new one.
  struct Progress {
    size_t rung = 0;
    Steady::time_point deadline = {};
    int attempts = 0;
    int waits = 0;
    EndpointFlags tried = {};  // in this round
    bool swept = false;        // the first round is over
    bool answered = false;     // by some member, with a "too old" or "behind"
  };

  void Deliver(Verdict verdict);
  void OnTimer();

  MaybeVerdict Begin() ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_);
  void EnterRung(size_t rung, Steady::time_point now) ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_);
  Steady::time_point RungDeadline(size_t rung, Steady::time_point now) const
      ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_);
  MaybeVerdict NextTry(const Instant& now) ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_);
  MaybeVerdict AfterRound(const Instant& now) ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_);
  // REQUIRES: at most one try is under way.
  Try& StartTry(size_t endpoint, bool hedge, const Instant& now)
      ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_);
  MaybeVerdict AwaitFirstChoice() ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_);

  // --- call_failover.cc ---
  // Returns whether the call should look for another endpoint now.
  bool InspectTry(Try& of, Steady::time_point now) ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_);
  static void Abandon(Try& of);
  // Both tries are overdue. Abandons one of them, if another endpoint promises more.
  void MakeRoom() ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_);
  void NoteFailover(bool silence) ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_);
  Router::Pay Payment() ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_);
  MaybeVerdict WithoutBudget(const Router::Choice& choice, const Instant& now)
      ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_);
  // The endpoints at which a try is under way.
  EndpointFlags Pending() const ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_);
  bool AnyTry() const ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_) {
    return tries_[0].has_value() || tries_[1].has_value();
  }
  // A timer, or a try that is not overdue, will move the call on.
  bool Busy() const ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_);
  // Nothing will call back any more.
  bool Idle() const ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_) { return !AnyTry() && timer_ == nullptr; }

  void ArmHedge() ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_);
  void CancelTries() ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_);
  void NoteReadTime(const Try& of, bool hedge) ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_);
  // Before the next try. `too_long`: why the rung is over if there is no time for that.
  MaybeVerdict Pause(absl::Duration delay, GiveUpReason too_long)
      ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_);
  MaybeVerdict PauseAfterRound() ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_);
  MaybeVerdict HandleReply(const Try& of, RpcReply& reply) ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_);
  // Of a stamped write that the server did not answer with OK. nullopt: treat it as any other.
  MaybeVerdict HandleStamped(size_t endpoint, const RpcReply& reply, Outcome outcome,
                             const std::string& said) ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_);
  MaybeVerdict HandleRefusal(size_t endpoint, const RpcReply& reply, const std::string& said)
      ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_);
  MaybeVerdict AwaitRate(size_t endpoint, const RpcReply& reply, const std::string& said)
      ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_);
  MaybeVerdict HandleNoLogin(const Try& of, const RpcReply& reply, const std::string& said)
      ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_);
  MaybeVerdict AwaitLogin(uint64_t refused) ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_);
  void Shun(size_t endpoint);
  MaybeVerdict AfterWait() ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_);
  MaybeVerdict Success(const Try& of, RpcReply& reply) ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_);
  MaybeVerdict Again(size_t endpoint, Outcome outcome, const std::string& said)
      ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_);
  MaybeVerdict RungOver(GiveUpReason why) ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_);
  void Report(size_t endpoint, Outcome outcome) ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_);

  Freshness FreshnessOf(const RpcReply& reply, uint64_t header_revision) const
      ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_);
  // How long the call waits for one try before it goes on.
  absl::Duration TryTimeout(absl::Duration left) const ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_);
  absl::Duration TimeLeft() const ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_) {
    return TimeLeft(Steady::now());
  }
  absl::Duration TimeLeft(Steady::time_point now) const ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_) {
    return absl::FromChrono(progress_.deadline - now);
  }
  const Rung& rung() const ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_) {
    return spec_.rungs[progress_.rung];
  }
  bool IsLast(size_t rung) const ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_) {
    return rung + 1 == spec_.rungs.size();
  }

  Dispatcher* const dispatcher_;
  std::optional<size_t> place_;
  const std::span<const std::byte> answer_memory_;

  absl::Mutex mutex_;
  CallSpec spec_ ABSL_GUARDED_BY(mutex_);
  CallErrors errors_ ABSL_GUARDED_BY(mutex_);
  Done done_;  // used once, by Deliver
  Life life_ ABSL_GUARDED_BY(mutex_) = Life::kRunning;
  Steady::time_point deadline_ ABSL_GUARDED_BY(mutex_);
  Progress progress_ ABSL_GUARDED_BY(mutex_);

  // A running call has tries under way or a timer. It has both only if those tries are overdue.
  std::array<std::optional<Try>, 2> tries_ ABSL_GUARDED_BY(mutex_);
  std::shared_ptr<EventLoop::Timer> timer_ ABSL_GUARDED_BY(mutex_);
  std::atomic<Steady::time_point> inspect_at_ = Steady::time_point::max();

  std::optional<Failover> failover_ ABSL_GUARDED_BY(mutex_);
  int free_retries_ ABSL_GUARDED_BY(mutex_) = 0;
  bool denied_ ABSL_GUARDED_BY(mutex_) = false;  // by the budget, since the last try began
  // An agent has responded from its copy, perhaps with a change on trial. So later tries insist on
  // the leader, and it forwards them.
  bool was_unconfirmed_ ABSL_GUARDED_BY(mutex_) = false;
  // Of a stamped write: a try that has ended may have taken effect. One that is overdue puts the
  // write in doubt only until it turns out that it was never sent.
  bool doubted_ ABSL_GUARDED_BY(mutex_) = false;

  // With the timer, while a login is waited for; empty inside: it has not ended.
  std::shared_ptr<std::optional<absl::Status>> login_ ABSL_GUARDED_BY(mutex_);
  bool logged_in_again_ ABSL_GUARDED_BY(mutex_) = false;
  std::optional<size_t> next_endpoint_ ABSL_GUARDED_BY(mutex_);  // past the router, once
  // One member's no, which is the answer unless another says yes.
  absl::Status refusal_ ABSL_GUARDED_BY(mutex_);
  bool refused_by_fresh_rights_ ABSL_GUARDED_BY(mutex_) = false;
  bool a_try_timed_out_ ABSL_GUARDED_BY(mutex_) = false;

  int attempts_ ABSL_GUARDED_BY(mutex_) = 0;
  // The attempt that may be hedged, for as long as it is the last one; one a call. 0: none yet.
  int hedged_attempt_ ABSL_GUARDED_BY(mutex_) = 0;
  // The last rung of which a try may have left this process.
  std::optional<size_t> sent_rung_ ABSL_GUARDED_BY(mutex_);
  // kNo: the first rung was left out. kProbe: the gate waits to hear what becomes of it.
  FreshGate::Pass gate_ ABSL_GUARDED_BY(mutex_) = FreshGate::Pass::kYes;
  // Freshness 5: when the answer that is looked at was asked for, at the latest.
  std::optional<base::ClockSample> sampled_ ABSL_GUARDED_BY(mutex_);
};

}  // namespace holdfast::internal
