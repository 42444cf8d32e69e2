// Reads and writes the users and roles of a running Holdfast cluster, with their password hashes,
// for `holdfastctl migrate --users`. Requires the role root.
#pragma once

#include <string>
#include <vector>

#include "absl/status/statusor.h"
#include "ctl/common/commands.h"
#include "ctl/migrate/user_plan.h"
#include "ctl/remote/remote.h"

namespace holdfast::ctl {

// Reads all users and roles. The read is linearizable.
absl::StatusOr<UserSet> ReadHoldfastUsers(Remote& remote);

// Returns the endpoints that respond, after checking that they can be sent password hashes. Returns
// FailedPrecondition if one is etcd, which would ignore a hash and let the user log in with the
// empty password, or if one runs a release whose users cannot be read. `common` has the endpoints
// to check, and the login.
absl::StatusOr<std::vector<std::string>> EndpointsForHashes(const Common& common);

// Applies `changes`, with the values in `wanted`. After an error, some of them may have been
// applied. REQUIRES: `remote` has only endpoints that EndpointsForHashes returned.
absl::Status ApplyUserChanges(Remote& remote, const UserChanges& changes, const UserSet& wanted);

}  // namespace holdfast::ctl
