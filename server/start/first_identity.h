// Who this member is, before anything of it is open, and what an earlier start or a dying process
// has left to be done.
//
// A member that has data is who its data says; one that has none comes out of a backup, joins, or
// is new in a new cluster. One whose data is damaged becomes somebody else (repair.h).
// Threads: one, at start.
#pragma once

#include <optional>

#include "absl/status/status.h"
#include "absl/status/statusor.h"
#include "server/config/config.h"
#include "server/start/identity.h"
#include "server/start/restore_import.h"
#include "storage/damage.h"

namespace holdfast::server {

class Messenger;

// `restore`: what the data directory is to be filled from, if anything. Errors: a text for the
// operator.
absl::StatusOr<Identity> FindIdentity(Messenger* messenger, const Config& config,
                                      const std::optional<RestorePlan>& restore);

// The damage of a member that runs as a cluster of its own, although `dialer` knows it as a member
// of a larger one.
absl::Status SecondStoreError(const std::string& data_dir, NodeId dialer);

// A storage::DamageError: noticed earlier, and not repaired yet.
absl::Status CheckForDamage(const std::string& data_dir);
// OK: the directory is that of the new member that this one has become. REQUIRES: nothing of it is
// open.
absl::Status RepairSelf(Messenger* messenger, const Config& flags, const storage::Damage& damage);

}  // namespace holdfast::server
