#include "server/members/call_gate.h"

#include <utility>

#include "wire/etcd/etcd_errors.h"

namespace holdfast::server {

void CallGate::Propose(command::v1::Command command, Done done) {
  if (is_open_) return member_.pipeline->Propose(std::move(command), std::move(done));
  Call call;
  call.commands.push_back(std::move(command));
  call.resume = [this, done = std::move(done)](Commands one, const absl::Status& status) mutable {
    if (!status.ok()) return std::move(done)({status, nullptr});
    member_.pipeline->Propose(std::move(one.front()), std::move(done));
  };
  Submit(std::move(call));
}

void CallGate::ProposeShort(command::v1::Command command, Done done) {
  if (is_open_) return member_.pipeline->ProposeShort(std::move(command), std::move(done));
  Propose(std::move(command), std::move(done));
}

void CallGate::ProposeBatch(absl::Span<command::v1::Command* const> commands, BatchDone done) {
  if (is_open_ || commands.empty())
    return member_.pipeline->ProposeBatch(commands, std::move(done));
  Call call;
  for (const command::v1::Command* const command : commands) call.commands.push_back(*command);
  call.resume = [this, done = std::move(done)](Commands copies,
                                               const absl::Status& status) mutable {
    std::vector<command::v1::Command*> batch;
    std::vector<SlotResult> failures;
    for (command::v1::Command& command : copies) {
      failures.push_back({batch.size(), {status, nullptr}});
      batch.push_back(&command);
    }
    if (!status.ok()) return done(absl::MakeSpan(failures));
    member_.pipeline->ProposeBatch(batch, std::move(done));
  };
  Submit(std::move(call));
}

void CallGate::LinearizableRead(ReadDone done) {
  if (is_open_) return member_.pipeline->LinearizableRead(std::move(done));
  Call call;
  call.resume = [this, done = std::move(done)](const Commands& /*none*/,
                                               const absl::Status& status) mutable {
    if (!status.ok()) return std::move(done)(status);
    member_.pipeline->LinearizableRead(std::move(done));
  };
  Submit(std::move(call));
}

void CallGate::Submit(Call call) {
  std::unique_lock lock(mutex_);
  const bool passes = is_open_ || !Holds(call);
  if (passes || is_stopped_) {
    lock.unlock();
    return call.Resume(passes ? absl::OkStatus() : ErrStopped());
  }
  waiting_.push_back(std::move(call));
  timer_.Wake();
}

std::vector<CallGate::Call> CallGate::TakeWaiting() {
  const std::lock_guard lock(mutex_);
  return std::exchange(waiting_, {});
}

void CallGate::Stop() {
  waits_.Stop();
  timer_.Stop();
  {
    const std::lock_guard lock(mutex_);
    is_stopped_ = true;
  }
  for (Call& call : TakeWaiting()) call.Resume(ErrStopped());
}

}  // namespace holdfast::server
