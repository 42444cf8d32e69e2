#include "server/request/response_helpers.h"

namespace holdfast::server {

void FillClusterHeader(const MemberIds& ids, Term term, etcdserverpb::ResponseHeader* header) {
  header->set_cluster_id(ids.cluster_id);
  header->set_member_id(ids.self.value);
  header->set_raft_term(term.value);
}

UnaryReactor* FinishWith(CallContext* context, const grpc::Status& status) {
  UnaryReactor* reactor = context->DefaultReactor();
  reactor->Finish(status);
  return reactor;
}

}  // namespace holdfast::server
