// etcd's Auth service, and Access, which is ours (docs/internals/auth.md): from their messages to
// changes and questions. The door has let the caller in.
#pragma once

#include <memory>

#include "server/auth/auth_desk.h"
#include "server/auth/logins.h"
#include "wire/grpc/service.h"

namespace holdfast::server {

// What is pointed at outlives the service.
std::unique_ptr<RpcService> NewAuthService(AuthDesk* desk, Logins* logins);
std::unique_ptr<RpcService> NewAccessService(AuthDesk* desk);

}  // namespace holdfast::server
