#include "client/call/outcome.h"

#include <string>

#include "protocol/etcd_texts.h"
#include "protocol/reasons.h"
#include "protocol/store_family.h"
#include "protocol/store_id.h"
#include "protocol/store_order.h"

namespace holdfast::internal {
namespace {

bool IsEtcdText(const grpc::Status& status, std::string_view text) {
  return std::string_view(status.error_message()).starts_with(text);
}

// gRPC says RESOURCE_EXHAUSTED too, of calls that were cut off after a server had taken them. What
// certainly had no effect is what a server refuses in its own words, or never took: as this client
// reads answers of any size, only a request can have been larger than a limit.
bool IsRefused(const grpc::Status& exhausted) {
  return IsEtcdText(exhausted, protocol::etcd::kTextPrefix) ||
         IsEtcdText(exhausted, "holdfast: ") ||
         IsEtcdText(exhausted, "Received message larger than max") ||      // gRPC's core
         IsEtcdText(exhausted, "grpc: received message larger than max");  // gRPC of Go: etcd
}

// The codes by which gRPC, or a server that is going away, says "no answer".
bool IsLostConnection(grpc::StatusCode code) {
  return code == grpc::StatusCode::UNAVAILABLE || code == grpc::StatusCode::CANCELLED ||
         code == grpc::StatusCode::ABORTED || code == grpc::StatusCode::INTERNAL;
}

struct AuthText {
  grpc::StatusCode code;
  std::string_view text;
  AuthWord word;
};
constexpr AuthText kAuthTexts[] = {
    {grpc::StatusCode::UNAUTHENTICATED, protocol::etcd::kInvalidAuthToken, AuthWord::kNoLogin},
    {grpc::StatusCode::INVALID_ARGUMENT, protocol::etcd::kUserEmpty, AuthWord::kNoLogin},
    {grpc::StatusCode::INVALID_ARGUMENT, protocol::etcd::kAuthOldRevision, AuthWord::kNoLogin},
    {grpc::StatusCode::PERMISSION_DENIED, protocol::etcd::kPermissionDenied, AuthWord::kDenied},
    {grpc::StatusCode::UNAVAILABLE, protocol::PhraseOf(protocol::Reason::kPermissionsTooOld),
     AuthWord::kOldRights},
    {grpc::StatusCode::UNAVAILABLE, protocol::PhraseOf(protocol::Reason::kLoginTooNew),
     AuthWord::kOldRights},
};

}  // namespace

AuthWord AuthWordOf(const grpc::Status& status) {
  for (const AuthText& one : kAuthTexts) {
    if (status.error_code() == one.code && IsEtcdText(status, one.text)) return one.word;
  }
  // In the words of a proxy.
  if (status.error_code() == grpc::StatusCode::UNAUTHENTICATED) return AuthWord::kNoLogin;
  if (status.error_code() == grpc::StatusCode::PERMISSION_DENIED) return AuthWord::kDenied;
  return AuthWord::kNone;
}

AuthWord AuthWordIn(std::string_view reason) {
  for (const AuthText& one : kAuthTexts) {
    if (reason.find(one.text) != reason.npos) return one.word;
  }
  return AuthWord::kNone;
}

Outcome Classify(const grpc::Status& status, const Asked& asked) {
  if (status.ok()) return Outcome::kOk;
  const grpc::StatusCode code = status.error_code();
  const AuthWord word = AuthWordOf(status);
  if (word == AuthWord::kOldRights) return Outcome::kOldRights;
  if (word == AuthWord::kNoLogin) return Outcome::kNoLogin;
  if (IsEtcdText(status, protocol::kStoreReplacedText) ||
      IsEtcdText(status, protocol::kStoreContestedText) ||
      IsEtcdText(status, protocol::kOtherStoreText))
    return Outcome::kReplaced;
  if (!asked.sent) {
    // This client itself holds as much as it may.
    if (code == grpc::StatusCode::RESOURCE_EXHAUSTED) return Outcome::kOverloaded;
    return code == grpc::StatusCode::DEADLINE_EXCEEDED ? Outcome::kTimedOut : Outcome::kNotSent;
  }
  // By text first: servers put some of these under more than one code.
  if (IsEtcdText(status, protocol::etcd::kNoLeader)) return Outcome::kNoLeader;
  if (IsEtcdText(status, protocol::etcd::kTooManyRequests)) return Outcome::kOverloaded;
  if (protocol::HasReason(status.error_message(), protocol::Reason::kResponseMemoryFull))
    return Outcome::kOverloaded;
  if (asked.told_when && code == grpc::StatusCode::RESOURCE_EXHAUSTED) return Outcome::kOverloaded;
  if (IsEtcdText(status, protocol::etcd::kNotForLearner)) return Outcome::kWrongMember;
  if (IsEtcdText(status, protocol::etcd::kTimeout) ||
      IsEtcdText(status, protocol::etcd::kLeaderChanged) ||
      IsEtcdText(status, protocol::etcd::kStopped)) {
    return Outcome::kNoQuorum;
  }
  if (asked.serializable && IsEtcdText(status, protocol::etcd::kFutureRevision)) {
    return Outcome::kBehind;
  }
  if (asked.bounded && code == grpc::StatusCode::FAILED_PRECONDITION) return Outcome::kTooOld;
  // ABORTED, which otherwise is a lost connection.
  if (IsEtcdText(status, kSessionText)) return Outcome::kRefused;
  if (code == grpc::StatusCode::DEADLINE_EXCEEDED) return Outcome::kTimedOut;
  if (IsLostConnection(code)) return Outcome::kBroken;
  if (code == grpc::StatusCode::RESOURCE_EXHAUSTED && !IsRefused(status)) return Outcome::kBroken;
  // An UNKNOWN without a text that is known to be harmless could mean anything.
  if (code == grpc::StatusCode::UNKNOWN) return Outcome::kNoQuorum;
  return Outcome::kRefused;
}

SessionWord SessionWordOf(const grpc::Status& status) {
  if (!IsEtcdText(status, kSessionText)) return SessionWord::kNone;
  const std::string_view word =
      std::string_view(status.error_message()).substr(kSessionText.size());
  if (word.starts_with("EXPIRED")) return SessionWord::kExpired;
  if (word.starts_with("FORKED")) return SessionWord::kForked;
  if (word.starts_with("ACKNOWLEDGED")) return SessionWord::kAcknowledged;
  if (word.starts_with("ANSWER_TOO_LARGE")) return SessionWord::kAnswerTooLarge;
  return SessionWord::kNone;
}

bool CertainlyNoEffect(Outcome outcome) {
  switch (outcome) {
    case Outcome::kNotSent:
    case Outcome::kNoLeader:
    case Outcome::kOverloaded:
    case Outcome::kWrongMember:
    case Outcome::kTooOld:
    case Outcome::kBehind:
    case Outcome::kOldRights:
    case Outcome::kNoLogin:
    case Outcome::kReplaced:
    case Outcome::kRefused:
      return true;
    case Outcome::kOk:
    case Outcome::kNoQuorum:
    case Outcome::kBroken:
    case Outcome::kTimedOut:
      return false;
  }
  return false;
}

bool MayDifferElsewhere(Outcome outcome) {
  return outcome != Outcome::kOk && outcome != Outcome::kRefused;
}

bool Reached(Outcome outcome) {
  return outcome != Outcome::kNotSent && outcome != Outcome::kBroken &&
         outcome != Outcome::kTimedOut;
}

std::string_view ToString(Outcome outcome) {
  switch (outcome) {
    case Outcome::kOk:
      return "ok";
    case Outcome::kNotSent:
      return "not sent";
    case Outcome::kNoLeader:
      return "no leader";
    case Outcome::kOverloaded:
      return "overloaded";
    case Outcome::kWrongMember:
      return "wrong member";
    case Outcome::kTooOld:
      return "too old";
    case Outcome::kBehind:
      return "behind";
    case Outcome::kNoQuorum:
      return "no quorum";
    case Outcome::kBroken:
      return "connection lost";
    case Outcome::kTimedOut:
      return "timed out";
    case Outcome::kRefused:
      return "refused";
    case Outcome::kOldRights:
      return "rights too old";
    case Outcome::kNoLogin:
      return "not logged in";
    case Outcome::kReplaced:
      return "replaced store";
  }
  return "?";
}

}  // namespace holdfast::internal
