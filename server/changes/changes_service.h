// holdfast.v1.Changes (api/holdfast/changes.proto, docs/internals/changes.md): history,
// differences, and taking changes back.
//
// A change is a transaction that this member writes in its caller's name: it waits for the newest
// state, makes a plan on one view (change_plan.h), and proposes it like any other. If the compares
// fail, it begins anew.
//
// Threads: the port's, the pipeline's responders, and two pools of its own, so that a long look at
// the history never holds up a rollback.
#pragma once

#include <atomic>
#include <cstddef>
#include <functional>
#include <memory>
#include <vector>

#include "absl/functional/any_invocable.h"
#include "absl/status/status.h"
#include "holdfast/changes.pb.h"
#include "replication/raft_node.h"
#include "server/apply/state_machine.h"
#include "server/changes/change_plan.h"
#include "server/request/admission.h"
#include "server/request/answer.h"
#include "server/request/request_pipeline.h"
#include "server/request/scan_pool.h"
#include "server/rpc/component.h"
#include "wire/grpc/service.h"

namespace holdfast::server {

class ChangesService : public Component, public RpcService {
 public:
  // Plans for one call.
  static constexpr int kAttemptsMax = 5;
  // Calls that wait for a thread of one pool; more are told to come again.
  static constexpr size_t kWaitingMax = 256;

  explicit ChangesService(const MemberContext& member);
  ~ChangesService() override { ChangesService::Stop(); }

  std::vector<RpcService*> client_services() override { return {this}; }
  void Stop() override;

 private:
  using Reactor = UnaryReactor;
  struct Call;
  using CallPtr = std::shared_ptr<Call>;
  // Fills the answer but for its header. What only reads has a plan without operations.
  using Work = std::function<absl::StatusOr<ChangePlan>(Search* search, const PlanTerms& terms)>;
  enum class Manner { kSerializable, kLinearizable, kWrite };

  Reactor* History(CallContext* context, const v1::HistoryRequest* request,
                   v1::HistoryResponse* response);
  Reactor* Diff(CallContext* context, const v1::DiffRequest* request, v1::DiffResponse* response);
  Reactor* Restore(CallContext* context, const v1::RestoreRequest* request,
                   v1::RestoreResponse* response);
  Reactor* Accept(CallContext* context, const v1::AcceptRequest* request,
                  v1::AcceptResponse* response);
  Reactor* Repairs(CallContext* context, const v1::RepairsRequest* request,
                   v1::RepairsResponse* response);
  Reactor* Abandon(CallContext* context, const v1::AbandonRequest* request,
                   v1::AbandonResponse* response);

  // The steps of a call. Each ends in the next one, or in End.
  template <class Response>
  Reactor* Begin(CallContext* context, Manner manner, Response* response, Work work,
                 std::function<void(int64_t revision)> on_written = nullptr);
  void AwaitState(const CallPtr& call);
  void Queue(const CallPtr& call);
  void Evaluate(const CallPtr& call);
  void Propose(const CallPtr& call, ChangePlan plan);
  void End(const CallPtr& call, absl::Status status, int64_t revision = 0);

  const MemberContext member_;
  std::atomic<bool> stopping_ = false;
  ScanPool reads_{member_.runtime, 2, kWaitingMax};
  ScanPool plans_{member_.runtime, 1, kWaitingMax};
};

}  // namespace holdfast::server
