// Authorizes commands as they are applied, against the permissions at their position in the Raft
// log (Auth P3), and applies the commands that change users and roles. A command's "signer" is the
// caller that is recorded in it. These functions run on the apply thread as part of ApplyCommand.
// As there, a failed StatusOr (a disk error or an unknown command) stops the node, and an error for
// the client is returned in ApplyResult::status. An ApplyContext (apply_command.h) points to the
// in-memory auth tables, which these functions update, and to the effects in which they record that
// change.
#pragma once

#include <cstdint>

#include "absl/status/statusor.h"
#include "holdfast/command.pb.h"
#include "server/apply/apply_command.h"
#include "server/rights/caller_permissions.h"

namespace holdfast::server {

// Returns the permissions of the command's signer. The result points into `tables`, and is valid
// until they change.
CallerPermissions PermissionsOfSigner(const command::v1::Command& command,
                                      const AuthTables& tables);

// Returns OK if the command needs no user, or names a user whose login is still valid. An error is
// not stored as the final result for the command's request id, because the caller logs in again and
// resends the same request (Auth P7).
absl::Status CheckSigner(const command::v1::Command& command, const CallerPermissions& permissions);

// Checks that the signer may run the command. Call it after CheckSigner. Returns OK,
// PermissionDenied or a disk error.
absl::Status CheckSignerPermissions(const command::v1::Command& command,
                                    const CallerPermissions& permissions,
                                    const storage::MvccStore::Writer& writer);

// Returns whether the signer of a retried write may still see `response`, which the write session
// (the state that deduplicates a client's retries) stored for the command's request id (Auth P7).
bool MayReplayResponse(const command::v1::Command& command,
                       const google::protobuf::Message& response,
                       const CallerPermissions& permissions);

// Applies a change to users or roles, which `encoded` holds as a serialized auth::v1::Change. The
// response is a ResponseHeader.
absl::StatusOr<ApplyResult> ApplyAuthChange(const std::string& encoded, const ApplyContext& context,
                                            storage::MvccStore::Writer& writer);

// Invalidates all tokens when a new incarnation of the cluster begins, after a restore or a forced
// recovery (Auth T1). `incarnation` is its id. The new incarnation may have lost the end of the
// log, and would then give the user ids from those entries to other users.
void InvalidateTokens(uint64_t incarnation, const ApplyContext& context,
                      storage::MvccStore::Writer& writer);

}  // namespace holdfast::server
