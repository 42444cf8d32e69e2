// Startup steps that run before a member opens its data: determining its identity, and finishing a
// rebuild that an earlier start or a failing process has left pending.
//
// A member that has data takes its identity from that data. A member without data is restored from
// a backup, joins a cluster, or bootstraps a new one. A member whose data is damaged is rebuilt
// under a new id (repair.h). At startup, one thread calls CheckForDamage, and then FindIdentity
// before it opens the data. If any of these steps reports damage (storage::DamageOf), it calls
// RebuildSelf, and continues with FindIdentity.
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

// Returns this member's identity: its id, its cluster's id and its initial membership. Without
// data, it may block while it asks other members through `messenger`. `restore` is the backup to
// import into the data directory, if any. An error has a message for the operator.
absl::StatusOr<Identity> FindIdentity(Messenger* messenger, const Config& config,
                                      const std::optional<RestorePlan>& restore);

// Returns the damage error for a member that runs as a cluster of its own, although
// `connecting_member` knows it as a member of a larger one.
absl::Status SecondStoreError(const std::string& data_dir, NodeId connecting_member);

// Returns a storage::DamageError if damage was detected earlier and the member has not been rebuilt
// yet.
absl::Status CheckForDamage(const std::string& data_dir);
// Rebuilds this member under a new id, with the help of the other members. `flags` is the member's
// configuration, and `damage` is what was found to be wrong with its data. On success, the data
// directory belongs to that new member.
// REQUIRES: nothing in the directory is open.
absl::Status RebuildSelf(Messenger* messenger, const Config& flags, const storage::Damage& damage);
// The same for a member whose data is intact (outdated_store.h).
absl::Status ReplaceIntactSelf(Messenger* messenger, const Config& flags);

}  // namespace holdfast::server
