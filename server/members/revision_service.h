// holdfast.v1.Revisions on the client port. It is here because every member has to agree first.
//
// Threads: the port's; a call is answered on a responder or on the level check's thread.
#pragma once

#include <cstdint>

#include "holdfast/members.pb.h"
#include "replication/raft_node.h"
#include "server/apply/state_machine.h"
#include "server/members/level_check.h"
#include "server/request/admission.h"
#include "server/request/answer.h"
#include "server/request/request_pipeline.h"
#include "wire/grpc/service.h"

namespace holdfast::server {

class RevisionService final : public RpcService {
 public:
  // Leaves room for more writes than any store will see.
  static constexpr int64_t kRaisedRevisionMax = INT64_MAX / 2;

  // What is pointed at outlives this.
  RevisionService(const MemberIds& ids, const raft::RaftNode* node, const KvStateMachine* machine,
                  RequestPipeline* pipeline, const Admission* admission, LevelCheck* level_check);

  UnaryReactor* Raise(CallContext* context, const holdfast::v1::RaiseRevisionRequest* request,
                      holdfast::v1::RaiseRevisionResponse* response);

 private:
  const MemberIds ids_;
  const raft::RaftNode* const node_;
  const KvStateMachine* const machine_;
  RequestPipeline* const pipeline_;
  const Admission* const admission_;
  LevelCheck* const level_check_;
};

}  // namespace holdfast::server
