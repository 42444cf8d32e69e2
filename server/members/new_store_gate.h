// Stands in front of the request pipeline of a restored or forced store. Clients' writes and
// linearizable reads wait here until the store has its id and its first revision. The first write
// also waits until the store is marked as used, and fails if the store is contested
// (store_record.h). From then on, every call passes at once. Writes keep their order.
//
// Thread-safe. A call that fails here has had no effect, and gets its result on a worker thread.
#pragma once

#include <atomic>
#include <functional>
#include <mutex>
#include <vector>

#include "base/timer.h"
#include "protocol/store_id.h"
#include "server/request/background_task.h"
#include "server/request/request_pipeline.h"
#include "server/rpc/member_context.h"

namespace holdfast::server {

class NewStoreGate final : public RequestPipeline {
 public:
  // `member.pipeline` gets the calls that pass. `store` returns this member's store.
  NewStoreGate(MemberContext member, std::function<protocol::StoreId()> store);
  ~NewStoreGate() override;

  // Makes the store contested, unless it is in use. Does not block.
  void OnRunningSource(const protocol::StoreId& source);

  void Propose(command::v1::Command command, Done done) override;
  void ProposeShort(command::v1::Command command, Done done) override;
  void ProposeBatch(absl::Span<command::v1::Command* const> commands, BatchDone done) override;
  void LinearizableRead(ReadDone done) override;
  // Fails the calls that wait here. It does not stop the pipeline behind it.
  void Stop() override;

  void SetNode(raft::RaftNode* node) override { member_.pipeline->SetNode(node); }
  uint64_t origin() const override { return member_.pipeline->origin(); }
  void Complete(std::vector<Completion> completions) override {
    member_.pipeline->Complete(std::move(completions));
  }
  uint64_t linearizable_reads() const override { return member_.pipeline->linearizable_reads(); }
  uint64_t failed_proposals() const override { return member_.pipeline->failed_proposals(); }
  void FreshClaim(absl::Duration max_age, absl::Duration timeout,
                  absl::AnyInvocable<void() &&> done) override {
    member_.pipeline->FreshClaim(max_age, timeout, std::move(done));
  }

 private:
  struct Waiting {
    bool is_write = false;
    absl::AnyInvocable<void(const absl::Status&) &&> resume;
  };

  void Hold(Waiting call);
  absl::Duration ReleaseWaiting();
  absl::Status AwaitStore();
  absl::Status RecordFirstUse();

  const MemberContext member_;
  const std::function<protocol::StoreId()> store_;
  const std::function<absl::Status()> check_store_;
  std::atomic<bool> is_open_ = false;
  std::mutex mutex_;  // Guards the next three fields.
  std::vector<Waiting> waiting_;
  protocol::StoreId running_source_;
  bool is_stopped_ = false;
  BackgroundTask waits_;
  base::Timer timer_{member_.runtime, [this] { return ReleaseWaiting(); }};
};

}  // namespace holdfast::server
