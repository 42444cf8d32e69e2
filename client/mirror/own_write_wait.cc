#include "client/mirror/own_write_wait.h"

#include <algorithm>

namespace holdfast::internal {
namespace {

// A write under a staged prefix is only proposed, so no mirror will get it soon.
template <class Outcome>
bool IsCommitted(const absl::StatusOr<Outcome>& result) {
  return result.ok() && result->rollout == 0;
}

}  // namespace

absl::Duration OwnWriteWait::Elapsed() const {
  return absl::FromChrono(std::chrono::steady_clock::now() - began_);
}

absl::Duration OwnWriteWait::EndOfWait() const {
  return std::min(deadline_, Elapsed() + kOwnWriteWaitMax);
}

void OwnWriteWait::Await(std::string_view key, std::string_view range_end, bool has_event,
                         const Token& token, absl::Duration until) const {
  if (mirrors_ == nullptr) return;
  for (const MirrorImpl* const mirror : mirrors_->Overlapping(key, range_end)) {
    if (!has_event) mirror->RequestBookmarks(token.revision);
    mirror->AwaitOwnWrite(token, until - Elapsed());
  }
}

absl::StatusOr<WriteResult> OwnWriteWait::AfterPut(std::string_view key,
                                                   absl::StatusOr<WriteResult> result) const {
  if (IsCommitted(result)) Await(key, "", /*has_event=*/true, result->token, EndOfWait());
  return result;
}

absl::StatusOr<WriteResult> OwnWriteWait::AfterChangeIn(const RangeQuery& keys,
                                                        absl::StatusOr<WriteResult> result) const {
  if (IsCommitted(result))
    Await(keys.key, keys.range_end, /*has_event=*/false, result->token, EndOfWait());
  return result;
}

absl::StatusOr<TxnResult> OwnWriteWait::AfterCommit(const Txn& txn,
                                                    absl::StatusOr<TxnResult> result) const {
  if (!IsCommitted(result)) return result;
  const absl::Duration until = EndOfWait();
  for (const Op& op : result->succeeded ? txn.then_ops() : txn.else_ops()) {
    if (op.kind() == Op::Kind::kGet) continue;
    Await(op.query().key, op.query().range_end, op.kind() == Op::Kind::kPut, result->token, until);
  }
  return result;
}

}  // namespace holdfast::internal
