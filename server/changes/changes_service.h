// Implements holdfast.v1.Changes (api/holdfast/changes.proto, docs/internals/changes.md): listing
// past revisions, diff, rollback (restoring a prefix to an earlier revision), undo (reverting one
// revision) and accept (approving changes that clients' sanity checks would reject).
//
// A write is a transaction that this member makes on behalf of the caller. The member waits until
// it is up to date, plans the transaction on one view of the store (change_plan.h), and proposes it
// like any other. If the compares fail, it plans again.
//
// Calls run on the client port's threads, the request pipeline's responder threads, and two pools
// of this service. Reads and writes have separate pools, so that a long history scan never delays a
// rollback.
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
#include "server/request/request_pipeline.h"
#include "server/request/response_helpers.h"
#include "server/request/scan_pool.h"
#include "server/rpc/component.h"
#include "wire/grpc/service.h"

namespace holdfast::server {

class ChangesService : public Component, public RpcService {
 public:
  // The most plans that one call tries to write. After that, it fails with Aborted.
  static constexpr int kAttemptsMax = 5;
  // The most calls that may wait for a thread of one pool. Further calls are told to retry.
  static constexpr size_t kWaitingMax = 256;

  ChangesService(const MemberContext& member, FindCredentials find_credentials);
  ~ChangesService() override { ChangesService::Stop(); }

  std::vector<RpcService*> client_services() override { return {this}; }
  void Stop() override;

 private:
  using Reactor = UnaryReactor;
  struct Call;
  using CallPtr = std::shared_ptr<Call>;
  // Fills in the response except for its header. A read-only call returns a plan without
  // operations.
  using Work =
      std::function<absl::StatusOr<ChangePlan>(HistorySearch* search, const PlanContext& terms)>;
  enum class CallKind { kSerializable, kLinearizable, kWrite };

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

  // The steps of a call. Each continues with the next one, or with End.
  template <class Response>
  Reactor* Begin(CallContext* context, CallKind kind, Response* response, Work work,
                 std::function<void(int64_t revision)> on_written = nullptr);
  void AwaitState(const CallPtr& call);
  void Enqueue(const CallPtr& call);
  void Evaluate(const CallPtr& call);
  void Propose(const CallPtr& call, ChangePlan plan);
  void End(const CallPtr& call, absl::Status status, int64_t revision = 0);

  const MemberContext member_;
  const FindCredentials find_credentials_;
  std::atomic<bool> stopping_ = false;
  ScanPool reads_{member_.runtime, 2, kWaitingMax};
  ScanPool plans_{member_.runtime, 1, kWaitingMax};
};

}  // namespace holdfast::server
