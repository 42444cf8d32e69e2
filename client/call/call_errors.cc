#include "client/call/call_errors.h"

#include <algorithm>

#include <fmt/format.h>

#include "base/strings.h"
#include "client/call/call.h"
#include "client/call/dispatcher.h"
#include "client/call/handshake_errors.h"
#include "client/common/claim.h"
#include "holdfast/error.h"
#include "protocol/etcd_texts.h"

namespace holdfast::internal {
namespace {

constexpr size_t kServerMessageBytesMax =
    600;  // Long enough for a server's message that names several members.

// Returns advice for a rejected request, chosen by etcd's error message.
std::string_view AdviceForRejection(std::string_view message) {
  if (message.contains(protocol::etcd::kNoSpace)) {
    return "Free some space, clear the alarm (holdfastctl alarm disarm), then try again.";
  }
  if (message.contains(protocol::etcd::kTooManyOps)) {
    return "Send fewer operations per transaction, or raise --max-txn-ops on all members.";
  }
  if (message.contains(protocol::etcd::kAuthFailed)) {
    return "Check the user's name and password.";
  }
  if (AuthWordIn(message) == AuthWord::kDenied) {
    return "One of the user's roles must permit it (holdfastctl role grant-permission).";
  }
  return "The same request will be rejected again.";
}

absl::Status StatusOf(absl::StatusCode code, const std::string& text) {
  return absl::Status(code, base::ToAbsl(text));
}

std::string_view WhyOutcomeUnknown(GiveUpReason why) {
  switch (why) {
    case GiveUpReason::kNoBudget:
    case GiveUpReason::kNoBudgetEarly:
      return "this client's retry budget is exhausted";
    case GiveUpReason::kNoQuorum:
      return "no quorum";
    case GiveUpReason::kPushedBack:
      return "the servers are overloaded";
    case GiveUpReason::kNoTime:  // GaveUp reports this case itself, with the deadline.
    case GiveUpReason::kNoAttemptsLeft:
      break;
  }
  return "no attempts left";
}

}  // namespace

std::string CallName::ToText() const {
  if (!key.has_value()) return std::string(verb);
  return fmt::format("{} \"{}\"", verb, base::Printable(key.view()));
}

std::string DescribeFailedAttempt(const RpcReply& reply, absl::Duration timeout) {
  if (reply.status.error_code() == grpc::StatusCode::DEADLINE_EXCEEDED) {
    return fmt::format("{} within {}", reply.sent ? "no response" : "no connection",
                       absl::FormatDuration(absl::Trunc(timeout, absl::Milliseconds(1))));
  }
  if (reply.status.error_message().empty()) {
    return fmt::format("code {}", static_cast<int>(reply.status.error_code()));
  }
  // gRPC wraps the cause in two lines of boilerplate, which are dropped here.
  constexpr std::string_view kConnect = "Failed to connect to remote host: ";
  const std::string& text = reply.status.error_message();
  const size_t at = text.rfind(kConnect);
  if (at != text.npos)
    return "cannot connect: " + base::Printable(text.substr(at + kConnect.size()));
  return base::Printable(text, kServerMessageBytesMax);
}

std::string DescribeConnectFailure(Dispatcher& dispatcher, size_t endpoint, const RpcReply& reply,
                                   absl::Duration timeout) {
  const std::string& message = reply.status.error_message();
  if (message == kReconnectNotDue) {
    const std::string before = dispatcher.connections().Cause(endpoint);
    return before.empty() ? message : fmt::format("{} ({})", message, before);
  }
  const std::optional<std::string> cause =
      ExplainHandshake(dispatcher.endpoints().At(endpoint), message);
  dispatcher.connections().SetCause(endpoint, cause.value_or(""));
  return cause.has_value() ? *cause : DescribeFailedAttempt(reply, timeout);
}

// ---------------------------------------------------------------- recording attempts

void CallErrors::OnAttemptFailed(size_t endpoint, Outcome outcome, bool sent,
                                 const std::string& message) {
  if (endpoint >= log_.size()) log_.resize(endpoint + 1);
  log_[endpoint].message = message;
  ++log_[endpoint].times;
  pushed_back_ = outcome == Outcome::kOverloaded;
  rate_limit_.clear();
  if (Reached(outcome)) {
    progress_ = Progress::kResponded;
  } else if (sent || outcome != Outcome::kTimedOut) {
    progress_ = std::max(progress_, Progress::kTried);
  }
}

void CallErrors::OnTooOld(const Freshness& fresh) {
  if (freshest_ == nullptr || fresh.MaxAge() < freshest_->MaxAge()) {
    freshest_ = std::make_unique<Freshness>(fresh);
  }
}

void CallErrors::OnPushBack(absl::Duration retry_after) {
  pushed_back_ = true;
  retry_after_ = retry_after;
}

// ---------------------------------------------------------------- building errors

std::string CallErrors::DescribeCall() const { return spec_.what.ToText(); }

std::string CallErrors::NameOf(size_t endpoint) const {
  return dispatcher_.endpoints().At(endpoint).name;
}

std::string CallErrors::DescribeAttempts() const {
  std::string out;
  std::string skipped;
  for (size_t i = 0; i < kEndpointsMax; ++i) {
    if (i >= log_.size() || log_[i].times == 0) {
      if (dispatcher_.monitor().IsUnresponsive(i))
        skipped += (skipped.empty() ? "" : ", ") + NameOf(i);
      continue;
    }
    out += fmt::format("{}{}{}: {}", out.empty() ? "Tried: " : "; ", NameOf(i),
                       log_[i].times == 1 ? "" : fmt::format(" ({} times)", log_[i].times),
                       log_[i].message);
  }
  out = out.empty() ? "No endpoint was tried." : out + ".";
  return skipped.empty() ? out : fmt::format("{} No response to probes: {}.", out, skipped);
}

absl::Status CallErrors::GaveUp(GiveUpReason why, int attempts, bool skipped) const {
  const std::string deadline = absl::FormatDuration(spec_.deadline);
  if (spec_.in_doubt()) {
    return OutcomeStillUnknown(why == GiveUpReason::kNoTime ? "no response within " + deadline
                                                            : WhyOutcomeUnknown(why));
  }
  const Rung& rung = spec_.rungs.back();
  const std::string tried =
      DescribeAttempts() +
      (skipped ? " (Linearizable reads have been failing, so this read did not attempt one.)" : "");
  const char* effect = spec_.write ? "It had no effect. " : "";
  if (freshest_ != nullptr) {
    const bool unknown = freshest_->MaxAge() == absl::InfiniteDuration();
    absl::Status status =
        StatusOf(absl::StatusCode::kFailedPrecondition,
                 fmt::format("{}: no response met the age bound of {}. {} {}", DescribeCall(),
                             absl::FormatDuration(rung.max_age), tried,
                             unknown ? "If the servers do not report an age (etcd does not), use a "
                                       "linearizable read or accept any age."
                                     : "Use a linearizable read, or allow older data."));
    SetBestAvailable(status, *freshest_);
    return status;
  }
  if (why == GiveUpReason::kNoTime && progress_ == Progress::kNotSent) {
    return StatusOf(absl::StatusCode::kDeadlineExceeded,
                    fmt::format("{}: the deadline of {} passed before anything was sent. {} "
                                "{}Check that the endpoints are reachable, or allow more time.",
                                DescribeCall(), deadline, tried, effect));
  }
  if (pushed_back_ || why == GiveUpReason::kNoBudgetEarly) {
    absl::Status status = StatusOf(
        absl::StatusCode::kResourceExhausted,
        fmt::format(
            "{}: {}. {} {}Try again later, with jitter.", DescribeCall(),
            !rate_limit_.empty() ? rate_limit_.c_str()
            : pushed_back_
                ? "the servers are overloaded"
                : "this client's retry budget is exhausted, so no further endpoint was tried",
            tried, effect));
    SetRetryAfter(status, retry_after_ > absl::ZeroDuration()
                              ? retry_after_
                              : dispatcher_.policy().base * (1 << std::min(attempts, 6)));
    return status;
  }
  const bool all_tls = !log_.empty() && std::ranges::all_of(log_, [](const auto& one) {
    return one.times == 0 || IsFailedHandshake(one.message);
  });
  return StatusOf(
      absl::StatusCode::kUnavailable,
      fmt::format("{}: {}{}. {} {}{}", DescribeCall(),
                  progress_ == Progress::kResponded ? "no quorum" : "no endpoint can be reached",
                  why == GiveUpReason::kNoTime ? " within " + deadline : "", tried, effect,
                  all_tls             ? "Check the TLS settings on both sides."
                  : spec_.write       ? "Try again once a majority of the servers is up."
                  : rung.linearizable ? "Check the servers. A read that allows stale data can be "
                                        "served by any running member."
                                      : "Check the servers."));
}

absl::Status CallErrors::Cancelled() const {
  const char* const why = dispatcher_.IsClosing()
                              ? "the client was closed before a response arrived"
                              : "it was cancelled, because a fork could wait no longer";
  if (spec_.in_doubt()) return OutcomeStillUnknown(why);
  return StatusOf(
      absl::StatusCode::kCancelled,
      fmt::format("{}: {}.{}", DescribeCall(), why, spec_.write ? " It had no effect." : ""));
}

absl::Status CallErrors::OutcomeUnknown(size_t endpoint, std::string_view message) const {
  absl::Status status = StatusOf(
      absl::StatusCode::kUnknown,
      fmt::format("{}: outcome unknown. It was sent to {}, with the result: {}. It may have taken "
                  "effect, or may still do so in the next few seconds. Before writing again, read "
                  "the key back, or use a transaction with a compare.{}",
                  DescribeCall(), NameOf(endpoint), message,
                  log_.empty() ? "" : " Before that: " + DescribeAttempts()));
  SetMaybeCommitted(status);
  return status;
}

absl::Status CallErrors::OutcomeStillUnknown(std::string_view why) const {
  absl::Status status = StatusOf(
      absl::StatusCode::kUnknown,
      fmt::format("{}: outcome unknown: {}. It was sent and may have taken effect, or may still do "
                  "so in the next few seconds, but at most once. {} Before writing again, read the "
                  "key back, or resolve this error with the client library.",
                  DescribeCall(), why, DescribeAttempts()));
  SetMaybeCommitted(status);
  return status;
}

absl::Status CallErrors::Rejected(size_t endpoint, const grpc::Status& status,
                                  std::string_view message) const {
  // gRPC's and Abseil's codes are the same numbers.
  absl::Status rejected =
      StatusOf(static_cast<absl::StatusCode>(status.error_code()),
               fmt::format("{} was rejected by {}: {}. {}", DescribeCall(), NameOf(endpoint),
                           message, AdviceForRejection(message)));
  SetServerSaid(rejected, status.error_message());
  return rejected;
}

absl::Status CallErrors::RejectedBySession(size_t endpoint, const grpc::Status& status) const {
  const auto aborted = [&](std::string_view why) {
    return StatusOf(absl::StatusCode::kAborted, fmt::format("{} was rejected by {}: {}",
                                                            DescribeCall(), NameOf(endpoint), why));
  };
  const SessionWord reason = spec_.fate->refusal;
  if (reason == SessionWord::kAnswerTooLarge) {
    return StatusOf(absl::StatusCode::kAlreadyExists,
                    fmt::format("{}: {} returned: {}", DescribeCall(), NameOf(endpoint),
                                base::Printable(status.error_message(), kServerMessageBytesMax)));
  }
  if (reason == SessionWord::kForked) {
    return aborted(
        "SESSION_FORKED: another process is using this client's write session (after fork(), or on "
        "a cloned machine or container). It had no effect. Open a separate client in each process, "
        "then write again");
  }
  if (spec_.in_doubt()) {
    return OutcomeStillUnknown(
        "the store has expired this client's write session, and with it the result of the write");
  }
  if (reason == SessionWord::kExpired) {
    return aborted(
        "SESSION_EXPIRED: the store does not know this client's write session. It had no effect. "
        "Write again");
  }
  return aborted(
      "SESSION_FORKED: another process acknowledged it in this client's write session (after "
      "fork(), or on a cloned machine or container). It had no effect. Write again");
}

absl::Status CallErrors::LoginFailed(const absl::Status& why) const {
  if (spec_.in_doubt())
    return OutcomeStillUnknown(fmt::format("not logged in ({})", base::Message(why)));
  absl::Status status = StatusOf(
      why.code(), fmt::format("{}: not logged in{}. {}", DescribeCall(),
                              spec_.write ? ", so it had no effect" : "", base::Message(why)));
  if (const auto after = RetryAfter(why)) SetRetryAfter(status, *after);
  return status;
}

absl::Status CallErrors::LoginTooLate() const {
  const absl::Status before = dispatcher_.logins()->failure();
  if (!before.ok()) return LoginFailed(before);
  return LoginFailed(absl::DeadlineExceededError(
      fmt::format("The login got no response within {}. Check the endpoints and the password, or "
                  "allow more time: members delay their responses after wrong passwords.",
                  absl::FormatDuration(spec_.deadline))));
}

absl::Status CallErrors::NoCredentials() const {
  return LoginFailed(absl::UnauthenticatedError(
      DescribeAttempts() +
      " The store has auth enabled: configure a user and password for this client."));
}

absl::Status CallErrors::Unreadable(size_t endpoint) const {
  return StatusOf(
      absl::StatusCode::kInternal,
      fmt::format("{}: {} sent a response that cannot be parsed; is it an etcd v3 server?",
                  DescribeCall(), NameOf(endpoint)));
}

absl::Status CallErrors::OtherCluster(size_t endpoint, uint64_t cluster_id) const {
  return StatusOf(
      absl::StatusCode::kFailedPrecondition,
      fmt::format("{}: {} belongs to cluster {:x}, but the token to cluster {:x}; use "
                  "the endpoints of the cluster that issued the token",
                  DescribeCall(), NameOf(endpoint), cluster_id, spec_.store.cluster_id));
}

absl::Status CallErrors::OtherIncarnation(size_t endpoint, uint64_t incarnation) const {
  return StatusOf(
      absl::StatusCode::kFailedPrecondition,
      fmt::format(
          "{}: {} belongs to incarnation {:x} of the cluster, but the request refers to "
          "incarnation {:x}: the cluster was recreated from one member's data or from a backup, so "
          "earlier revisions do not apply; discard what you read before, and read again",
          DescribeCall(), NameOf(endpoint), incarnation, spec_.store.incarnation));
}

absl::Status CallErrors::OlderStore(uint64_t revision, uint64_t min_revision) const {
  return StatusOf(
      absl::StatusCode::kFailedPrecondition,
      fmt::format("{}: the store is at revision {}, behind the token's revision {}: it was "
                  "restored from an older backup, or the token comes from another store",
                  DescribeCall(), revision, min_revision));
}

}  // namespace holdfast::internal
