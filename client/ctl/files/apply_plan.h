// What `holdfastctl apply` has to change, and the one transaction that does it. Pure.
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

// Keys that one transaction changes. Each takes four of the 65,536 fields that a request may have.
inline constexpr int kAppliedKeysMax = 15'000;

struct ApplyPlan {
  google::protobuf::RepeatedPtrField<v1::Difference> differences;  // in key order
  v1::Tally tally;
  int64_t unchanged = 0;
  int64_t left = 0;  // keys that the source does not have, and that stay
};

// `stored` has the keys under `prefix`, in order.
ApplyPlan PlanApply(const std::string& prefix, const std::vector<Entry>& stored,
                    const FileValues& source, bool prune);

// It fails its compare if a key under the prefix was written after `revision`.
// REQUIRES: the plan has at most kAppliedKeysMax differences.
etcdserverpb::TxnRequest TxnOfPlan(const std::string& prefix, const ApplyPlan& plan,
                                   int64_t revision);

}  // namespace holdfast::ctl
