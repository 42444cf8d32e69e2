// What `holdfastctl apply` has to change, and the transactions that do it. Pure.
#pragma once

#include <cstddef>
#include <cstdint>
#include <string>
#include <vector>

#include "client/ctl/files/formats.h"
#include "etcd/rpc.pb.h"
#include "holdfast/changes.pb.h"
#include "holdfast/entry.h"

namespace holdfast::ctl {

// Keys that one transaction changes. Each takes four fields, and some older members allow only
// 65,536 fields in a transaction.
inline constexpr int kAppliedKeysMax = 15'000;
// With --in-batches. One undo takes back that many keys, and etcd's default request holds them.
inline constexpr int kApplyBatchKeysMax = 10'000;
inline constexpr size_t kApplyBatchBytesMax = size_t{1} << 20;

struct ApplyPlan {
  google::protobuf::RepeatedPtrField<v1::Difference> differences;  // in key order
  v1::Tally tally;
  int64_t unchanged = 0;
  int64_t left = 0;  // keys that the source does not have, and that stay
  // Of all keys and values under the prefix.
  size_t bytes_before = 0;
  size_t bytes_after = 0;
};

// `stored` has the keys under `prefix`, in order.
ApplyPlan PlanApply(const std::string& prefix, const std::vector<Entry>& stored,
                    const FileValues& source, bool prune);

// What mirrors with the default guards would reject in the plan, such as "the removal of so many
// keys". Empty: nothing.
std::string GuardedPartOf(const ApplyPlan& plan);
bool IsMassDeletion(const ApplyPlan& plan);

// One transaction, or with `in_batches` one for each range of keys. Each fails its compare if a key
// in its part of the prefix was written after `revision`. The largest comes first, so that nothing
// is changed if the members find one too large.
// REQUIRES: without `in_batches`, the plan has at most kAppliedKeysMax differences.
std::vector<etcdserverpb::TxnRequest> TxnsOfPlan(const std::string& prefix, const ApplyPlan& plan,
                                                 int64_t revision, bool in_batches);

}  // namespace holdfast::ctl
