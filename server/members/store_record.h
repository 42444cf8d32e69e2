// The replicated state of a store that is meant to replace another: whether it is in use yet, and
// its place in the order of stores (docs/internals/recovery.md, "Unused stores").
//
// The state is kept in the records of server/apply/pseudo_members.h. Each change has a record of
// its own, so a delayed proposal cannot take another change back.
#pragma once

#include <cstdint>
#include <vector>

#include "absl/status/status.h"
#include "absl/status/statusor.h"
#include "absl/time/time.h"
#include "holdfast/command.pb.h"
#include "protocol/store_id.h"
#include "server/apply/state_machine.h"

namespace holdfast::server {

// Returns whether `machine` shows that `store` may stop the members of older stores. That is not
// the case until a replay of the log has reached the store.
bool IsInUse(const KvStateMachine& machine, const protocol::StoreId& store);
// Returns the question for the operator if the store is unused and has met its running source.
absl::Status CheckNotContested(const KvStateMachine& machine);

command::v1::Command MarkUsedCommand(const protocol::StoreId& store);
command::v1::Command MarkContestedCommand(const protocol::StoreId& store,
                                          const protocol::StoreId& source);
// Returns the command that marks the store of `machine` as used, and gives it a time that is at
// least `now` and later than those of `others`. Fails if that would not make it the newest.
absl::StatusOr<command::v1::Command> KeepStoreCommand(const KvStateMachine& machine, absl::Time now,
                                                      const std::vector<protocol::StoreId>& others);

}  // namespace holdfast::server
