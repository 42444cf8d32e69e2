#include "ctl/files/apply_preview.h"

#include <algorithm>
#include <utility>

#include <fmt/format.h>

#include "absl/strings/match.h"
#include "base/user_text.h"
#include "client/call/wire.h"
#include "holdfast/rollouts.grpc.pb.h"
#include "protocol/etcd_texts.h"

namespace holdfast::ctl {
namespace {

constexpr size_t kRefusalBytesShown = 2000;
// Without values, this many keys are enough to ask about the permissions and the space.
constexpr size_t kPreviewedKeysMax = 1000;

absl::StatusOr<v1::ProposeRequest> RequestForPreview(const Common& common, std::vector<Op> changes,
                                                     bool proposes) {
  if (!proposes && changes.size() > kPreviewedKeysMax)
    changes.erase(changes.begin() + kPreviewedKeysMax, changes.end());
  auto request = internal::ToProposal(
      changes, {.why = common.why, .accept = common.staging.accept, .retry = common.staging.retry});
  if (!request.ok()) return request;
  request->set_keeps_halts(true);
  for (v1::KeyChange& change : *request->mutable_changes()) {
    if (!proposes) change.clear_value();
  }
  return request;
}

}  // namespace

bool IsRequestTooLarge(const absl::Status& status) {
  return absl::StrContains(status.message(), protocol::etcd::kRequestTooLarge) ||
         absl::StrContains(status.message(), "message larger than max");
}

absl::StatusOr<ApplyPreview> PreviewApply(const Common& common, const std::vector<Op>& changes,
                                          const std::vector<etcdserverpb::TxnRequest>& txns,
                                          ChangesRemote& remote) {
  if (changes.empty()) return ApplyPreview();
  const auto request = RequestForPreview(common, changes, txns.empty());
  if (!request.ok()) return request.status();
  const auto response = remote.Read(&v1::Rollouts::Stub::Preview, *request);
  if (absl::IsUnimplemented(response.status()))
    return ApplyPreview{.warning = "etcd cannot tell whether it would refuse it"};
  if (IsRequestTooLarge(response.status()))
    return ApplyPreview{.refusal = "the change is larger than the members' --max-request-bytes"};
  if (!response.ok()) return response.status();
  ApplyPreview preview;
  preview.refusal = base::EscapeForMessage(
      txns.empty() ? response->proposal_refusal() : response->refusal(), kRefusalBytesShown);
  if (!response->may_write()) {
    preview.warning = "this user may not write the keys, so the real run needs another one";
  } else if (!common.staging.push.empty() && !response->may_push()) {
    preview.warning = "this user may not push, so the real run needs another one";
  }
  for (const etcdserverpb::TxnRequest& txn : txns) {
    if (std::cmp_less_equal(txn.ByteSizeLong(), response->max_request_bytes())) continue;
    preview.refusal =
        fmt::format("a transaction has {} bytes, and the members' --max-request-bytes is {}",
                    txn.ByteSizeLong(), response->max_request_bytes());
  }
  return preview;
}

}  // namespace holdfast::ctl
