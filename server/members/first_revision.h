// `snapshot restore` announces the first revision of the new store, but the first leader then
// raises the revision by its clock. Both numbers mean the same data, so a member serves a request
// for exactly the announced one as if it named the raised one.
//
// The restored members know the announced number from the file DIR/first_revision. The first leader
// replicates both numbers in a FirstRevisionRecord (server/apply/pseudo_members.h). A member
// replaces the number before it proposes a command, never while it applies one.
#pragma once

#include <cstdint>
#include <optional>
#include <string>

#include "absl/status/status.h"
#include "holdfast/command.pb.h"
#include "server/apply/state_machine.h"

namespace holdfast::server {

// Called by the import of a backup.
absl::Status AnnounceFirstRevision(const std::string& data_dir, int64_t revision);

// Returns the command that a first leader proposes before it raises the revision to `raised`, or
// nullopt if no revision was announced.
std::optional<command::v1::Command> FirstRevisionCommand(const std::string& data_dir,
                                                         int64_t raised);

// Returns whether the store has reached the revision that such a command names.
bool IsFirstRevisionRaised(const KvStateMachine& machine);

// Returns the revision that a client means by `revision`. Thread-safe.
int64_t ResolveFirstRevision(const KvStateMachine* machine, int64_t revision);

}  // namespace holdfast::server
