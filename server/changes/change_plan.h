// A view in, a transaction out: what a rollback, an undo, an accept or an abandon has to write
// (Changes H4 to H7, K1). Nothing is written here, and no clock is read.
//
// Errors: what the caller is told (api/holdfast/changes.proto), or the disk's.
// Threads: one at a time.
#pragma once

#include <cstddef>
#include <cstdint>

#include "absl/status/statusor.h"
#include "absl/time/time.h"
#include "etcd/rpc.pb.h"
#include "holdfast/changes.pb.h"
#include "server/changes/search.h"
#include "server/rights/rights.h"

namespace holdfast::server {

// It stands in marks.
inline constexpr size_t kChangePrefixBytesMax = size_t{8} << 10;
// Of a dry run's conflicts, so many are named.
inline constexpr int kConflictsShownMax = 10;

// What a plan depends on beside the data. The rights are those of the view's place in the log.
struct PlanTerms {
  const Rights* rights = nullptr;
  uint64_t incarnation = 0;
  absl::Time now = {};           // by the wall clock
  absl::Time cluster_time = {};  // by which keys expire
};

struct ChangePlan {
  // No operations: there is nothing to write. If its compares fail, the plan is made anew.
  etcdserverpb::TxnRequest txn;
  command::v1::Note note;  // kind, revision and reason
  // It writes only parts that nothing refers to yet. Afterwards, the plan is made anew.
  bool is_preparation = false;
};

// Fills `response` as it is once the transaction has succeeded, but for what FinishRestore adds.
absl::StatusOr<ChangePlan> PlanRestore(Search* search, const PlanTerms& terms,
                                       const v1::RestoreRequest& request,
                                       v1::RestoreResponse* response);
void FinishRestore(int64_t written_revision, v1::RestoreResponse* response);

absl::StatusOr<ChangePlan> PlanAccept(const Search& search, const PlanTerms& terms,
                                      const v1::AcceptRequest& request);
absl::StatusOr<ChangePlan> PlanAbandon(const Search& search, const PlanTerms& terms,
                                       const v1::AbandonRequest& request);

}  // namespace holdfast::server
