// Response helpers that all RPC services share.
#pragma once

#include <grpcpp/support/status.h>

#include <cstdint>

#include "base/ids.h"
#include "etcd/rpc.pb.h"
#include "server/request/admission.h"
#include "server/rpc/member_context.h"
#include "wire/grpc/call_context.h"

namespace holdfast::server {

// Fills in the cluster id, member id and Raft term. It sets no revision, because the responses of
// etcd's Cluster service have none.
void FillClusterHeader(const MemberIds& ids, Term term, etcdserverpb::ResponseHeader* header);

// Finishes a call immediately with `status`, and returns its reactor.
UnaryReactor* FinishWith(CallContext* context, const grpc::Status& status);

}  // namespace holdfast::server
