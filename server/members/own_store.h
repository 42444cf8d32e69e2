// Determines which store a member belongs to, and builds the log entries that give a store its id.
// A store is one incarnation of a cluster, and a restore or a forced recovery replaces it with a
// new one (docs/internals/recovery.md, "Replaced stores").
//
// The state machine alone cannot tell which store a member belongs to. While the member replays its
// log, the state machine passes through the earlier stores that the current one has replaced.
#pragma once

#include <cstdint>
#include <string>
#include <vector>

#include "absl/status/statusor.h"
#include "base/ids.h"
#include "base/runtime.h"
#include "holdfast/command.pb.h"
#include "protocol/store_id.h"
#include "replication/membership.h"
#include "server/apply/state_machine.h"
#include "storage/log_store.h"

namespace holdfast::server {

// The id of this member's store. It never changes while the member runs, except from unknown to
// known, but an operator can give it a later time. Thread-safe.
class OwnStore {
 public:
  // Determines the store at startup. `bootstrap` (the membership that this member started with) and
  // `joined` (the store that it joined, unknown for a founding member) are the values recorded in
  // the data directory. Returns an error if the log cannot be read. Nothing may have been appended
  // to `log` since it was opened, and `machine` must outlive the result.
  static absl::StatusOr<OwnStore> Find(NodeId self, const raft::Membership& bootstrap,
                                       const protocol::StoreId& joined,
                                       const storage::LogStore& log, const KvStateMachine* machine);

  // The id is unknown (StoreId::known() is false) in the first moments of a cluster, and while a
  // member that joined through an earlier release catches up.
  protocol::StoreId Get() const;

 private:
  OwnStore(NodeId self, const KvStateMachine* machine) : self_(self), machine_(machine) {}

  NodeId self_;
  const KvStateMachine* machine_;
  protocol::StoreId at_start_;
  // True if the log reaches the point at which this member joined. The member then passes through
  // no earlier store as it catches up.
  bool log_reaches_join_ = false;
};

// The store that `machine` will have once it has applied `log` up to `limit`. Returns an error if
// the log cannot be read.
absl::StatusOr<protocol::StoreId> StoreAt(Index limit, const storage::LogStore& log,
                                          const KvStateMachine& machine);

// Returns the id for a new store that replaces `predecessor`, or for a first store if `predecessor`
// is unknown. `runtime` supplies the time and a random number, and `cluster_id` is that of the new
// store.
protocol::StoreId NewStoreId(base::Runtime* runtime, const protocol::StoreId& predecessor,
                             uint64_t cluster_id);

// Returns the id under which a restored member serves the backup until its first leader has given
// the store an id. It is the same on all members of the cluster, and binds no client. `predecessor`
// is the store that the cluster replaces, and is unknown for a copy.
protocol::StoreId ProvisionalStoreId(const protocol::StoreId& predecessor, uint64_t cluster_id);

// Returns the commands, in order, that replace the current store with `store`. `current` is the
// current store's StoreId::incarnation, or 0 if it has no id yet. `abandoned_urls` has the peer
// URLs at which members of the replaced stores may come back. Only the first 64 distinct ones are
// recorded.
std::vector<command::v1::Command> NewStoreCommands(const protocol::StoreId& store, uint64_t current,
                                                   const std::vector<std::string>& abandoned_urls);

// Returns those abandoned peer URLs for the current store of `machine`. Returns none if `now` is 30
// days or more after a store that is in use was created, because the addresses have probably been
// reassigned by then. It also returns the URLs that releases up to 0.13.0 keep in a file in
// `data_dir`.
std::vector<std::string> AbandonedPeerUrls(const KvStateMachine& machine,
                                           const std::string& data_dir, absl::Time now);

}  // namespace holdfast::server
