// Computes the changes with which `holdfastctl apply` makes a prefix match a directory or a
// configuration file (the source), and the transactions that make them. Does no I/O.
#pragma once

#include <cstddef>
#include <cstdint>
#include <string>
#include <vector>

#include "ctl/files/formats.h"
#include "etcd/rpc.pb.h"
#include "holdfast/changes.pb.h"
#include "holdfast/entry.h"
#include "holdfast/rollouts.pb.h"

namespace holdfast::ctl {

// The maximum number of keys that one transaction changes. Each key takes four protobuf fields, and
// some older members allow only 65,536 fields in a transaction. `apply` rejects a larger plan
// unless it runs in batches.
inline constexpr int kAppliedKeysMax = 15'000;
// The limits of one batch with --in-batches. An undo can revert that many keys in one revision, and
// that many bytes fit into etcd's default request size.
inline constexpr int kApplyBatchKeysMax = 10'000;
inline constexpr size_t kApplyBatchBytesMax = size_t{1} << 20;

// The changes that make the stored keys match the source.
struct ApplyPlan {
  google::protobuf::RepeatedPtrField<v1::Difference> differences;  // In key order.
  v1::Tally tally;  // The numbers of added, changed and removed keys.
  int64_t unchanged = 0;
  int64_t not_in_source = 0;  // Keys that are not in the source, and are not removed.
  // The total size of the keys and values under the prefix, before and after the change.
  size_t bytes_before = 0;
  size_t bytes_after = 0;
};

// Compares `source` with `stored`, which has the permanent keys under `prefix` in order. With
// `prune`, the plan removes the keys that are not in the source.
ApplyPlan PlanApply(const std::string& prefix, const std::vector<Entry>& stored,
                    const FileValues& source, bool prune);

// Describes what clients that mirror the prefix (keep a copy of it in memory) would reject with
// their default guards (the checks for mass deletion and growth), such as "the removal of so many
// keys". Returns "" if they would accept the plan.
std::string DescribeGuardViolation(const ApplyPlan& plan);
// Returns whether the plan deletes more than the 30 % of the stored keys that the default guard
// allows. With fewer than 10 stored keys, that counts only if no key remains.
bool IsMassDeletion(const ApplyPlan& plan);
// Returns why the plan exceeds the limits of this prefix, or an empty string. Members check only
// one batch at a time, and nothing in a dry run. `batches` is the result of TxnsOfPlan.
std::string DescribeLimitViolation(const ApplyPlan& plan,
                                   const std::vector<etcdserverpb::TxnRequest>& batches,
                                   const v1::LimitedPrefix& limited, bool is_accepted);

// Returns one transaction, or with `in_batches` one for each range of keys. Each fails its compare
// if a key in its part of the prefix was written after `revision`, at which the stored keys were
// read. The largest comes first, so that nothing is changed if the members reject one as too large.
// A plan without differences has no transaction.
// REQUIRES: without `in_batches`, the plan has at most kAppliedKeysMax differences.
std::vector<etcdserverpb::TxnRequest> TxnsOfPlan(const std::string& prefix, const ApplyPlan& plan,
                                                 int64_t revision, bool in_batches);

}  // namespace holdfast::ctl
