// The texts of etcd's errors that clients tell apart (etcd's rpctypes). They are part of its API,
// because many share a status code. Those that only the server needs are in wire/etcd/.
#pragma once

namespace holdfast::protocol::etcd {

// Each of etcd's texts begins with this.
inline constexpr const char* kTextPrefix = "etcdserver: ";

inline constexpr const char* kNoLeader = "etcdserver: no leader";
inline constexpr const char* kLeaderChanged = "etcdserver: leader changed";
inline constexpr const char* kStopped = "etcdserver: server stopped";
// The texts of all other timeouts begin with this one.
inline constexpr const char* kTimeout = "etcdserver: request timed out";
inline constexpr const char* kTooManyRequests = "etcdserver: too many requests";
inline constexpr const char* kNotForLearner = "etcdserver: rpc not supported for learner";

inline constexpr const char* kEmptyKey = "etcdserver: key is not provided";
inline constexpr const char* kKeyNotFound = "etcdserver: key not found";
inline constexpr const char* kLeaseProvided = "etcdserver: lease is provided";
inline constexpr const char* kDuplicateKey = "etcdserver: duplicate key given in txn request";
inline constexpr const char* kTooManyOps = "etcdserver: too many operations in txn request";
inline constexpr const char* kRequestTooLarge = "etcdserver: request is too large";
inline constexpr const char* kCompacted = "etcdserver: mvcc: required revision has been compacted";
inline constexpr const char* kFutureRevision =
    "etcdserver: mvcc: required revision is a future revision";
inline constexpr const char* kNoSpace = "etcdserver: mvcc: database space exceeded";
inline constexpr const char* kLeaseExists = "etcdserver: lease already exists";
inline constexpr const char* kWatchCanceled = "etcdserver: watch canceled";
inline constexpr const char* kBadLeaderTransferee = "etcdserver: bad leader transferee";

inline constexpr const char* kAuthNotEnabled = "etcdserver: authentication is not enabled";
inline constexpr const char* kAuthFailed =
    "etcdserver: authentication failed, invalid user ID or password";
inline constexpr const char* kInvalidAuthToken = "etcdserver: invalid auth token";
inline constexpr const char* kAuthOldRevision = "etcdserver: revision of auth store is old";
inline constexpr const char* kPermissionDenied = "etcdserver: permission denied";
// etcd 3.4 denies a snapshot in these words, and with the code Unknown.
inline constexpr const char* kSnapshotDenied = "auth: permission denied";
inline constexpr const char* kUserEmpty = "etcdserver: user name is empty";
inline constexpr const char* kUserExists = "etcdserver: user name already exists";
inline constexpr const char* kUserNotFound = "etcdserver: user name not found";
inline constexpr const char* kRoleExists = "etcdserver: role name already exists";
inline constexpr const char* kRoleNotFound = "etcdserver: role name not found";
inline constexpr const char* kRoleNotGranted = "etcdserver: role is not granted to the user";
inline constexpr const char* kPermissionNotGranted =
    "etcdserver: permission is not granted to the role";
inline constexpr const char* kRootUserMissing = "etcdserver: root user does not exist";
inline constexpr const char* kRootRoleMissing = "etcdserver: root user does not have root role";

}  // namespace holdfast::protocol::etcd
