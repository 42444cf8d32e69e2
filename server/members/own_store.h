// Which store a member belongs to, and the log entries that give a store its id
// (docs/internals/recovery.md, "Replaced stores").
//
// The state machine cannot answer the first question: while a member replays its log, the state
// machine passes through the stores that its own has replaced.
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

// A member's store never changes while the member runs, except from unknown to known.
// Threads: any.
class OwnStore {
 public:
  // `bootstrap` and `joined` are what the data directory has recorded. Nothing has been appended
  // to `log` since it was opened, and `machine` outlives the result.
  static absl::StatusOr<OwnStore> Find(NodeId self, const raft::Membership& bootstrap,
                                       const protocol::StoreId& joined,
                                       const storage::LogStore& log, const KvStateMachine* machine);

  // It is not known in the first moments of a cluster, and while a member that joined through an
  // earlier release catches up.
  protocol::StoreId Get() const;

 private:
  OwnStore(NodeId self, const KvStateMachine* machine) : self_(self), machine_(machine) {}

  NodeId self_;
  const KvStateMachine* machine_;
  protocol::StoreId at_start_;
  // The log reaches the member's own arrival, so it has no earlier store ahead of it.
  bool arrived_ = false;
};

// The store that `machine` will have once it has applied `log` up to `limit`.
absl::StatusOr<protocol::StoreId> StoreAt(Index limit, const storage::LogStore& log,
                                          const KvStateMachine& machine);

// The id for a store that replaces `predecessor` now, or for a first store if that is not known.
protocol::StoreId NewStoreId(base::Runtime* runtime, const protocol::StoreId& predecessor,
                             uint64_t cluster_id);

// The commands that turn the incarnation `current` into `store`, in their order. `given_up` has the
// peer URLs at which members of the replaced stores may return.
std::vector<command::v1::Command> BirthCommands(const protocol::StoreId& store, uint64_t current,
                                                const std::vector<std::string>& given_up);

// Those URLs for the store that `machine` has now. After 30 days there are none, because an address
// has probably gone to somebody else by then.
std::vector<std::string> GivenUpUrls(const KvStateMachine& machine, const std::string& data_dir,
                                     absl::Time now);

}  // namespace holdfast::server
