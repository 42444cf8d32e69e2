// etcd's Lock service (v3lockpb): a name is held by one lease at a time, in the order of asking.
// Built from the server's public calls alone (InnerClient), which are made with the caller's
// identity and end with his call.
//
// Answers, texts and codes are etcd's; docs/reference/api.md says where ours are better.
#pragma once

#include <memory>
#include <utility>

#include "etcd/lock.pb.h"
#include "server/concurrency/waiting_calls.h"
#include "wire/grpc/service.h"

namespace holdfast::server {

class LockService : public RpcService {
 public:
  explicit LockService(std::shared_ptr<WaitingCalls> calls);

  UnaryReactor* Lock(CallContext* context, const v3lockpb::LockRequest* request,
                     v3lockpb::LockResponse* response);
  UnaryReactor* Unlock(CallContext* context, const v3lockpb::UnlockRequest* request,
                       v3lockpb::UnlockResponse* response);

 private:
  const std::shared_ptr<WaitingCalls> calls_;
};

}  // namespace holdfast::server
