// Upgrades the stores of all members to on-disk format 3, which keeps past revisions in segment
// files, once every member agrees (Store V1). It runs on a timer, which the constructor starts, and
// retries until that succeeds. Only the leader asks the other members.
#pragma once

#include "absl/status/status.h"
#include "absl/time/time.h"
#include "base/timer.h"
#include "server/request/background_task.h"
#include "server/rpc/member_context.h"

namespace holdfast::server {

class FormatRaiser {
 public:
  // The interval between checks of whether this member is the leader, and the initial pause between
  // attempts. That pause doubles up to kPauseMax.
  static constexpr absl::Duration kPauseMin = absl::Milliseconds(100);
  static constexpr absl::Duration kPauseMax = absl::Seconds(5);

  explicit FormatRaiser(const MemberContext& member) : member_(member) { timer_.Wake(); }
  ~FormatRaiser() { Stop(); }
  FormatRaiser(const FormatRaiser&) = delete;
  FormatRaiser& operator=(const FormatRaiser&) = delete;

  // Idempotent.
  void Stop() {
    waits_.Stop();
    timer_.Stop();
  }

 private:
  absl::Duration Try();

  const MemberContext member_;
  absl::Duration pause_ = kPauseMin;
  absl::Status logged_;
  BackgroundTask waits_;
  base::Timer timer_{member_.runtime, [this] { return Try(); }};
};

}  // namespace holdfast::server
