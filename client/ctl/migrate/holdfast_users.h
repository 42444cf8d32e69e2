// The users of a running Holdfast, read and written with their password hashes. Needs role root.
#pragma once

#include <string>
#include <vector>

#include "absl/status/statusor.h"
#include "client/ctl/commands.h"
#include "client/ctl/migrate/user_plan.h"
#include "client/ctl/remote/remote.h"

namespace holdfast::ctl {

// Linearizable.
absl::StatusOr<UserSet> ReadHoldfastUsers(Remote& remote);

// Those of the endpoints that answer. FailedPrecondition if one is an etcd, which would pass over a
// hash and let the user in with the empty password, or a release whose users cannot be read.
absl::StatusOr<std::vector<std::string>> EndpointsForHashes(const Common& common);

// After an error some are made. REQUIRES: `remote` has only EndpointsForHashes.
absl::Status MakeChanges(Remote& remote, const UserChanges& changes, const UserSet& wanted);

}  // namespace holdfast::ctl
