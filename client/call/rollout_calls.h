// The library's calls of the Rollouts service (docs/internals/rollouts.md). They need no write
// session, because it does no harm to make one twice.
#pragma once

#include <cstdint>
#include <vector>

#include "client/call/dispatcher.h"
#include "holdfast/client.h"

namespace holdfast::internal {

void Propose(Dispatcher& dispatcher, const std::vector<Op>& changes, const ProposeOptions& options,
             Done<uint64_t> done);

// Rollout S14: a pushed deletion of a key that does not exist writes nothing, so it would not stop
// a rollout that adds the key, or a revert that brings it back. These return a callback for the
// pushed write, which stops such rollouts before it calls `done`.
Done<WriteResult> ThenOverruleRollouts(Dispatcher& dispatcher, const RangeQuery& deleted,
                                       const WriteOptions& options, Done<WriteResult> done);
Done<TxnResult> ThenOverruleRollouts(Dispatcher& dispatcher, const Txn& txn,
                                     const WriteOptions& options, Done<TxnResult> done);

}  // namespace holdfast::internal
