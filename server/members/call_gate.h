// Stands in front of a request pipeline, and holds calls back until a subclass has prepared the
// cluster for them. Once the gate is open, every call passes at once. Writes keep their order.
//
// Thread-safe. A call that fails here has had no effect, and gets its result on a worker thread.
// The callers' own limits bound the number of waiting calls.
#pragma once

#include <atomic>
#include <mutex>
#include <utility>
#include <vector>

#include "base/timer.h"
#include "server/request/background_task.h"
#include "server/request/request_pipeline.h"
#include "server/rpc/member_context.h"

namespace holdfast::server {

class CallGate : public RequestPipeline {
 public:
  void Propose(command::v1::Command command, Done done) final;
  void ProposeShort(command::v1::Command command, Done done) final;
  void ProposeBatch(absl::Span<command::v1::Command* const> commands, BatchDone done) final;
  void LinearizableRead(ReadDone done) final;
  // Fails the calls that wait here. It does not stop the pipeline behind it. The destructor of a
  // subclass must call it.
  void Stop() final;
  RequestPipeline* pipeline_behind() const { return member_.pipeline; }

  void SetNode(raft::RaftNode* node) final { member_.pipeline->SetNode(node); }
  uint64_t origin() const final { return member_.pipeline->origin(); }
  void Complete(std::vector<Completion> completions) final {
    member_.pipeline->Complete(std::move(completions));
  }
  uint64_t linearizable_reads() const final { return member_.pipeline->linearizable_reads(); }
  uint64_t failed_proposals() const final { return member_.pipeline->failed_proposals(); }
  void FreshClaim(absl::Duration max_age, absl::Duration timeout,
                  absl::AnyInvocable<void() &&> done) final {
    member_.pipeline->FreshClaim(max_age, timeout, std::move(done));
  }

 protected:
  using Commands = std::vector<command::v1::Command>;
  struct Call {
    Commands commands;  // Empty for a read.
    absl::AnyInvocable<void(Commands, const absl::Status&) &&> resume;

    bool is_write() const { return !commands.empty(); }
    // Passes the call on if `status` is OK, and otherwise fails it.
    void Resume(const absl::Status& status) { std::move(resume)(std::move(commands), status); }
  };

  // `member.pipeline` gets the calls that pass.
  explicit CallGate(MemberContext member) : member_(std::move(member)) {}

  // Returns whether `call` waits while the gate is closed. It runs under the gate's lock.
  virtual bool Holds(const Call& call) const = 0;
  // Resumes the waiting calls, and returns the pause until its next run. It runs on a timer, which
  // each new waiting call wakes, and may block in waits().
  virtual absl::Duration Step() = 0;

  const MemberContext& member() const { return member_; }
  BackgroundTask& waits() { return waits_; }
  void Wake() { timer_.Wake(); }
  std::vector<Call> TakeWaiting();
  // Runs `change` under the gate's lock, unless a call waits. A change that lets more calls pass
  // must be made in this way, or they would overtake the waiting ones.
  template <class Change>
  void IfNoneWaits(Change change) {
    const std::lock_guard lock(mutex_);
    if (waiting_.empty()) change();
  }
  void OpenIfNoneWaits() {
    IfNoneWaits([this] { is_open_ = true; });
  }

 private:
  void Submit(Call call);

  const MemberContext member_;
  std::atomic<bool> is_open_ = false;
  std::mutex mutex_;  // Guards the next two fields.
  std::vector<Call> waiting_;
  bool is_stopped_ = false;
  BackgroundTask waits_;
  base::Timer timer_{member_.runtime, [this] { return Step(); }};
};

}  // namespace holdfast::server
