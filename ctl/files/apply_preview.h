// Asks the cluster whether it would refuse the change of `holdfastctl apply --dry-run`.
#pragma once

#include <string>
#include <vector>

#include "absl/status/statusor.h"
#include "ctl/writes/changes_remote.h"
#include "etcd/rpc.pb.h"

namespace holdfast::ctl {

struct ApplyPreview {
  std::string refusal = {};  // Why the real run would fail, or empty.
  std::string warning = {};  // What the dry run could not check, or empty.
};

// `changes` are the writes of the real run. `txns` are its transactions, or empty if it proposes
// the changes. The limits of prefixes are left to DescribeLimitViolation.
absl::StatusOr<ApplyPreview> PreviewApply(const Common& common, const std::vector<Op>& changes,
                                          const std::vector<etcdserverpb::TxnRequest>& txns,
                                          ChangesRemote& remote);

// Returns whether a member has refused a request because of its --max-request-bytes.
bool IsRequestTooLarge(const absl::Status& status);

}  // namespace holdfast::ctl
