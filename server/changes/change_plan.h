// Plans the transaction that a rollback, an undo, an accept or an abandon has to write, from one
// view of the store (Changes H4 to H7, K1). These functions write nothing and read no clock.
//
// A rollback restores a prefix to an earlier revision, and an undo reverts one revision. An accept
// approves a prefix's data, so that it passes the guards (sanity checks) of the mirrors (clients'
// local copies). An abandon discards an unfinished rollback. Approvals and unfinished rollbacks are
// stored in marker keys.
//
// An error is either one for the caller of the RPC (api/holdfast/changes.proto) or a disk error. A
// HistorySearch holds the view and the limits of the work, and only one thread at a time may use
// it.
#pragma once

#include <cstddef>
#include <cstdint>
#include <functional>
#include <string>

#include "absl/status/statusor.h"
#include "absl/time/time.h"
#include "etcd/rpc.pb.h"
#include "holdfast/changes.pb.h"
#include "server/apply/credential_prefixes.h"
#include "server/changes/search.h"
#include "server/rights/caller_permissions.h"

namespace holdfast::server {

// The prefix is limited because it is stored in marker keys. A longer one gets InvalidArgument.
inline constexpr size_t kChangePrefixBytesMax = size_t{8} << 10;
// A dry run of an undo lists at most this many conflicts: keys that no longer hold what the undone
// revision wrote. Further ones are only counted.
inline constexpr int kConflictsShownMax = 10;

// A list of skipped or revived keys ends at about this size. Further keys are only counted.
inline constexpr size_t kKeyListBytesMax = size_t{4} << 20;

// Returns the parts of a prefix that clients mirror as credentials. It may block.
using FindCredentials = std::function<CredentialPrefixes(const std::string& prefix)>;

// The inputs of a plan other than the data. The permissions are those at the view's position in the
// Raft log.
struct PlanContext {
  // The caller's permissions. Must not be null.
  const CallerPermissions* permissions = nullptr;
  // The id of the cluster's current incarnation, which a restore from a backup or a forced recovery
  // changes. Marker keys record it.
  uint64_t incarnation = 0;
  absl::Time now = {};                         // This member's wall clock.
  absl::Time cluster_time = {};                // The time by which keys expire.
  FindCredentials find_credentials = nullptr;  // PlanRestore needs it.
};

struct ChangePlan {
  // The transaction has no operations if there is nothing to write. If its compares fail, the
  // caller plans again.
  etcdserverpb::TxnRequest txn;
  command::v1::Note note;  // The revision metadata: kind, revision and reason.
  // If true, the transaction only writes parts of large values that no key refers to yet. The
  // caller plans again afterwards.
  bool is_preparation = false;
};

// Plans a rollback or an undo. Fills `response` as it will be once the transaction has succeeded,
// except for the fields that FinishRestore adds. With the request's `in_parts`, a change that is
// too large for one transaction is planned one batch at a time. While `response` has `unfinished`,
// the client asks for the next batch with `resume`.
absl::StatusOr<ChangePlan> PlanRestore(HistorySearch* search, const PlanContext& context,
                                       const v1::RestoreRequest& request,
                                       v1::RestoreResponse* response);
// Completes `response` with the revision that the transaction has written. Call it once the
// transaction has succeeded, unless the plan was a preparation.
void FinishRestore(int64_t written_revision, v1::RestoreResponse* response);

// Plans the marker key that lets all changes so far under a prefix pass the guards of mirrors.
absl::StatusOr<ChangePlan> PlanAccept(HistorySearch* search, const PlanContext& context,
                                      const v1::AcceptRequest& request,
                                      v1::AcceptResponse* response);
// Plans the deletion of an unfinished rollback's marker key.
absl::StatusOr<ChangePlan> PlanAbandon(const HistorySearch& search, const PlanContext& context,
                                       const v1::AbandonRequest& request);

}  // namespace holdfast::server
