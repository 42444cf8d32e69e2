// What the answers of all services have in common.
#pragma once

#include <grpcpp/support/status.h>

#include <cstdint>

#include "base/ids.h"
#include "etcd/rpc.pb.h"
#include "server/request/admission.h"
#include "server/rpc/member_context.h"
#include "wire/grpc/call_context.h"

namespace holdfast::server {

// Cluster answers carry no revision, as etcd's.
void FillClusterHeader(const MemberIds& ids, Term term, etcdserverpb::ResponseHeader* header);

// A call that ends at once.
UnaryReactor* FinishWith(CallContext* context, const grpc::Status& status);

}  // namespace holdfast::server
