// Who may do what: etcd's Auth service.
#pragma once

#include <vector>

#include "replication/raft_node.h"
#include "server/apply/state_machine.h"
#include "server/auth/auth_service.h"
#include "server/request/admission.h"
#include "server/request/answer.h"
#include "server/request/request_pipeline.h"
#include "server/rpc/component.h"

namespace holdfast::server {

class Auth : public Component {
 public:
  // What is pointed at outlives this.
  explicit Auth(const MemberIds& ids, raft::RaftNode* node, KvStateMachine* machine,
                RequestPipeline* pipeline, const Admission* admission)
      : service_(ids, node, machine, pipeline, admission) {}

  std::vector<RpcService*> client_services() override { return {&service_}; }

 private:
  AuthService service_;
};

}  // namespace holdfast::server
