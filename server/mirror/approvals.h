// Supplies acceptances to mirrors whose guards have rejected an update. A mirror is a client's
// local copy of a prefix, and its guards check for mass deletions and sudden growth. An acceptance
// is an operator's approval that lets changes pass the guards (Changes K1). A mirror gets the
// relevant ones in the response to its status report. A whole fleet may ask every second, so the
// marker keys that store the acceptances are read at most once per kReadEvery.
//
// Thread-safe.
#pragma once

#include <cstdint>
#include <memory>
#include <mutex>
#include <vector>

#include "absl/status/status.h"
#include "absl/time/time.h"
#include "holdfast/client.pb.h"
#include "server/apply/marker_keys.h"
#include "server/apply/state_machine.h"
#include "server/request/admission.h"
#include "server/rpc/member_context.h"

namespace holdfast::server {

class Approvals {
 public:
  static constexpr absl::Duration kReadEvery = absl::Milliseconds(200);

  explicit Approvals(const MemberContext& member) : member_(member) {}

  // Adds to `response` the acceptances that apply to the rejecting mirrors in `report`, for the
  // prefixes that `caller` may read. Adds none if this member's data may be corrupt. It may block
  // on the disk. Returns an error if the disk read fails.
  absl::Status Fill(const Caller& caller, const v1::ReportRequest& report,
                    v1::ReportResponse* response);

 private:
  using Markers = std::shared_ptr<const std::vector<ApprovalMarker>>;
  absl::StatusOr<Markers> Recent();

  const MemberContext member_;
  std::mutex mutex_;
  Markers markers_;  // This and the next two fields are guarded by mutex_.
  int64_t revision_ = 0;
  absl::Duration read_at_ = -absl::InfiniteDuration();
};

}  // namespace holdfast::server
