// Implements holdfast.v1.Stores on the client port, with which an operator chooses between stores.
#pragma once

#include "holdfast/members.pb.h"
#include "server/rpc/member_context.h"
#include "wire/grpc/service.h"

namespace holdfast::server {

class StoreService final : public RpcService {
 public:
  explicit StoreService(MemberContext member);

  UnaryReactor* Keep(CallContext* context, const holdfast::v1::KeepStoreRequest* request,
                     holdfast::v1::KeepStoreResponse* response);

 private:
  const MemberContext member_;
};

}  // namespace holdfast::server
