// The library's calls to the Rollouts service, which tries a change on a few mirrors (clients'
// local copies of a key prefix) before it commits it (docs/internals/rollouts.md). They need no
// write session, in which the cluster would deduplicate retries, because they are safe to repeat.
#pragma once

#include <cstdint>
#include <vector>

#include "client/call/dispatcher.h"
#include "holdfast/client.h"

namespace holdfast::internal {

// Proposes a change, and passes the id of its rollout to `done`. `done` gets UNIMPLEMENTED if the
// server has no staged rollouts. `dispatcher` runs the client's calls.
void Propose(Dispatcher& dispatcher, const std::vector<Op>& changes, const ProposeOptions& options,
             Done<uint64_t> done);

// These wrap the callback of a push, which is an emergency write that takes effect at once, without
// a rollout. Pushing the deletion of a key that does not exist writes nothing, so it would not stop
// a rollout that adds the key, or a revert that restores it. Give the write the returned callback
// in place of `done`. It stops such rollouts and then calls `done` (Rollout S14). `deleted` or
// `txn` is what the push writes. If the push succeeded but the rollouts could not be stopped,
// `done` gets UNKNOWN. `dispatcher` must outlive the callback. `options` are those of the push, and
// supply the deadline and the recorded reason for stopping the rollouts.
Done<WriteResult> ThenOverruleRollouts(Dispatcher& dispatcher, const RangeQuery& deleted,
                                       const WriteOptions& options, Done<WriteResult> done);
Done<TxnResult> ThenOverruleRollouts(Dispatcher& dispatcher, const Txn& txn,
                                     const WriteOptions& options, Done<TxnResult> done);

}  // namespace holdfast::internal
