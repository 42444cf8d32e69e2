#include "wire/etcd/etcd_errors.h"

#include <fmt/format.h>

#include <string>

#include "protocol/etcd_texts.h"
#include "protocol/reasons.h"

namespace holdfast::server {

absl::Status ErrEmptyKey() { return absl::InvalidArgumentError(protocol::etcd::kEmptyKey); }
absl::Status ErrKeyNotFound() { return absl::InvalidArgumentError(protocol::etcd::kKeyNotFound); }
absl::Status ErrValueProvided() {
  return absl::InvalidArgumentError("etcdserver: value is provided");
}
absl::Status ErrLeaseProvided() {
  return absl::InvalidArgumentError(protocol::etcd::kLeaseProvided);
}
absl::Status ErrTooManyOps() { return absl::InvalidArgumentError(protocol::etcd::kTooManyOps); }
absl::Status ErrDuplicateKey() { return absl::InvalidArgumentError(protocol::etcd::kDuplicateKey); }
absl::Status ErrInvalidSortOption() {
  return absl::InvalidArgumentError("etcdserver: invalid sort option");
}
absl::Status ErrRequestTooLarge() {
  return absl::InvalidArgumentError(protocol::etcd::kRequestTooLarge);
}
absl::Status ErrCompacted() { return absl::OutOfRangeError(protocol::etcd::kCompacted); }
absl::Status ErrFutureRev() { return absl::OutOfRangeError(protocol::etcd::kFutureRevision); }
absl::Status ErrLeaseNotFound() {
  return absl::NotFoundError("etcdserver: requested lease not found");
}
absl::Status ErrLeaseExist() { return absl::FailedPreconditionError(protocol::etcd::kLeaseExists); }
absl::Status ErrLeaseTtlTooLarge() {
  return absl::OutOfRangeError("etcdserver: too large lease TTL");
}
absl::Status ErrNoLeader() { return absl::UnavailableError(protocol::etcd::kNoLeader); }
absl::Status ErrTooManyRequests() {
  return absl::ResourceExhaustedError(protocol::etcd::kTooManyRequests);
}
absl::Status ErrStopped() { return absl::UnavailableError(protocol::etcd::kStopped); }
absl::Status ErrTimeout() { return absl::UnavailableError(protocol::etcd::kTimeout); }
absl::Status ErrTimeoutDueToLeaderFail() {
  return absl::UnavailableError(
      "etcdserver: request timed out, possibly due to previous leader failure");
}
absl::Status ErrTimeoutDueToConnectionLost() {
  return absl::UnavailableError("etcdserver: request timed out, possibly due to connection lost");
}
absl::Status ErrCorrupt() { return absl::DataLossError("etcdserver: corrupt cluster"); }
absl::Status ErrNoSpace() { return absl::ResourceExhaustedError(protocol::etcd::kNoSpace); }

absl::Status ErrMemberExist() {
  return absl::FailedPreconditionError("etcdserver: member ID already exist");
}
absl::Status ErrPeerUrlExist() {
  return absl::FailedPreconditionError("etcdserver: Peer URLs already exists");
}
absl::Status ErrMemberNotEnoughStarted() {
  return absl::FailedPreconditionError(
      "etcdserver: re-configuration failed due to not enough started members");
}
absl::Status ErrMemberBadUrls() {
  return absl::InvalidArgumentError("etcdserver: given member URLs are invalid");
}
absl::Status ErrMemberNotFound() { return absl::NotFoundError("etcdserver: member not found"); }
absl::Status ErrMemberNotLearner() {
  return absl::FailedPreconditionError("etcdserver: can only promote a learner member");
}
absl::Status ErrLearnerNotReady() {
  return absl::FailedPreconditionError(
      "etcdserver: can only promote a learner member which is in sync with leader");
}
absl::Status ErrTooManyLearners() {
  return absl::FailedPreconditionError("etcdserver: too many learner members in cluster");
}
absl::Status ErrUnhealthy() { return absl::UnavailableError("etcdserver: unhealthy cluster"); }
absl::Status ErrNotLeader() { return absl::FailedPreconditionError("etcdserver: not leader"); }
absl::Status ErrBadLeaderTransferee() {
  return absl::FailedPreconditionError(protocol::etcd::kBadLeaderTransferee);
}
absl::Status ErrTimeoutLeaderTransfer() {
  return absl::UnavailableError("etcdserver: request timed out, leader transfer took too long");
}

absl::Status ErrWrongDowngradeVersionFormat() {
  return absl::InvalidArgumentError("etcdserver: wrong downgrade target version format");
}
absl::Status ErrInvalidDowngradeTargetVersion() {
  return absl::InvalidArgumentError("etcdserver: invalid downgrade target version");
}
absl::Status ErrDowngradeInProcess() {
  return absl::FailedPreconditionError("etcdserver: cluster has a downgrade job in progress");
}
absl::Status ErrNoInflightDowngrade() {
  return absl::FailedPreconditionError("etcdserver: no inflight downgrade job");
}
absl::Status ErrUnknownMethod() { return absl::UnknownError("etcdserver: unknown method"); }

absl::Status ErrMissingLeaderKey() {
  return absl::UnknownError("\"leader\" field must be provided");
}
absl::Status ErrElectionNoLeader() { return absl::UnknownError("election: no leader"); }
absl::Status ErrElectionNotLeader() { return absl::UnknownError("election: not leader"); }
absl::Status ErrElectionSessionExpired() {
  return absl::UnknownError("election: session is expired");
}
absl::Status ErrMutexSessionExpired() { return absl::UnknownError("mutex: session is expired"); }

absl::Status ErrRootUserNotExist() {
  return absl::FailedPreconditionError(protocol::etcd::kRootUserMissing);
}
absl::Status ErrRootRoleNotExist() {
  return absl::FailedPreconditionError(protocol::etcd::kRootRoleMissing);
}
absl::Status ErrUserAlreadyExist() {
  return absl::FailedPreconditionError(protocol::etcd::kUserExists);
}
absl::Status ErrUserEmpty() { return absl::InvalidArgumentError(protocol::etcd::kUserEmpty); }
absl::Status ErrUserNotFound() {
  return absl::FailedPreconditionError(protocol::etcd::kUserNotFound);
}
absl::Status ErrRoleAlreadyExist() {
  return absl::FailedPreconditionError(protocol::etcd::kRoleExists);
}
absl::Status ErrRoleEmpty() { return absl::InvalidArgumentError("etcdserver: role name is empty"); }
absl::Status ErrRoleNotFound() {
  return absl::FailedPreconditionError(protocol::etcd::kRoleNotFound);
}
absl::Status ErrRoleNotGranted() {
  return absl::FailedPreconditionError(protocol::etcd::kRoleNotGranted);
}
absl::Status ErrPermissionNotGiven() {
  return absl::InvalidArgumentError("etcdserver: permission not given");
}
absl::Status ErrPermissionNotGranted() {
  return absl::FailedPreconditionError(protocol::etcd::kPermissionNotGranted);
}
absl::Status ErrPermissionDenied() {
  return absl::PermissionDeniedError(protocol::etcd::kPermissionDenied);
}
absl::Status ErrAuthFailed() { return absl::InvalidArgumentError(protocol::etcd::kAuthFailed); }
absl::Status ErrAuthNotEnabled() {
  return absl::FailedPreconditionError(protocol::etcd::kAuthNotEnabled);
}
absl::Status ErrAuthOldRevision() {
  return absl::InvalidArgumentError(protocol::etcd::kAuthOldRevision);
}
absl::Status ErrInvalidAuthToken() {
  return absl::UnauthenticatedError(protocol::etcd::kInvalidAuthToken);
}
absl::Status ErrInvalidAuthManagement() {
  return absl::InvalidArgumentError("etcdserver: invalid auth management");
}
absl::Status ErrRightsTooOld(std::string_view why) {
  return absl::UnavailableError(fmt::format(
      "{}: {}: ask another member", protocol::PhraseOf(protocol::Reason::kPermissionsTooOld), why));
}
absl::Status ErrLoginTooNew() {
  return absl::UnavailableError(
      fmt::format("{}than this member's data", protocol::PhraseOf(protocol::Reason::kLoginTooNew)));
}

}  // namespace holdfast::server
