// What a mirror that refuses a set is told in the answer to its report: the acceptances that may
// release it (Changes K1). A fleet of them asks every second, so the marks are read at most once in
// kReadEvery.
//
// Threads: all.
#pragma once

#include <cstdint>
#include <memory>
#include <mutex>
#include <vector>

#include "absl/status/status.h"
#include "absl/time/time.h"
#include "holdfast/client.pb.h"
#include "server/apply/marks.h"
#include "server/apply/state_machine.h"
#include "server/request/admission.h"
#include "server/rpc/member_context.h"

namespace holdfast::server {

class Acceptances {
 public:
  static constexpr absl::Duration kReadEvery = absl::Milliseconds(200);

  explicit Acceptances(const MemberContext& member) : member_(member) {}

  // Of the prefixes that the caller may read. Errors: the disk's.
  absl::Status Fill(const Caller& caller, const v1::ReportRequest& report,
                    v1::ReportResponse* response);

 private:
  using Marks = std::shared_ptr<const std::vector<AcceptanceMark>>;
  absl::StatusOr<Marks> Recent();

  const MemberContext member_;
  std::mutex mutex_;
  Marks marks_;  // under mutex_, as the next two
  int64_t revision_ = 0;
  absl::Duration read_at_ = -absl::InfiniteDuration();
};

}  // namespace holdfast::server
