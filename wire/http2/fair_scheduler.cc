#include "wire/http2/fair_scheduler.h"

#include <algorithm>

#include "base/burst.h"

namespace holdfast::server {

void FairScheduler::Run(const std::shared_ptr<Caller>& caller, EventLoop::Task task) {
  if (!caller->queued_) {
    if (const Time now = clock_(); caller->paid_at_ <= now + kShares * kSlice) {
      RunAndCharge(*caller, std::move(task), now);
      return;
    }
    caller->queued_ = true;
    queued_callers_.push_back(caller);
  }
  caller->backlog_.push_back(std::move(task));
  if (!std::exchange(slice_due_, true)) loop_->Defer([this] { RunSlice(); });
}

FairScheduler::Time FairScheduler::RunAndCharge(Caller& caller, EventLoop::Task task, Time begin) {
  std::move(task)();
  const Time end = clock_();
  const Time paid_at = std::max(caller.paid_at_, begin) + kShares * (end - begin);
  caller.paid_at_ = std::min<Time>(paid_at, end + kDebtMax);
  return end;
}

void FairScheduler::RunSlice() {
  const base::Burst burst;
  Time now = clock_();
  for (const Time slice_end = now + kSlice; !queued_callers_.empty() && now < slice_end;) {
    std::shared_ptr<Caller> caller = std::move(queued_callers_.front());
    queued_callers_.pop_front();
    for (const Time quantum_end = now + kQuantum; caller->has_backlog() && now < quantum_end;) {
      EventLoop::Task task = std::move(caller->backlog_.front());
      caller->backlog_.pop_front();
      now = RunAndCharge(*caller, std::move(task), now);
    }
    caller->queued_ = caller->has_backlog();
    if (caller->queued_) queued_callers_.push_back(std::move(caller));
  }
  slice_due_ = !queued_callers_.empty();
  if (slice_due_) loop_->Defer([this] { RunSlice(); });
}

}  // namespace holdfast::server
