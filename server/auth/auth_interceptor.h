// Intercepts every gRPC method of the client port. It identifies the caller, and authorizes the
// call by the method's entry in rpc_permissions.h. It may allow a call from local state, but
// catches up with the leader, if there is one, before it denies a call (Auth P3).
#pragma once

#include <memory>
#include <utility>
#include <vector>

#include "server/auth/auth_host.h"
#include "server/auth/identities.h"
#include "wire/grpc/service.h"

namespace holdfast::server {

class AuthInterceptor {
 public:
  // `host` and `identities` must outlive this object.
  AuthInterceptor(const AuthHost* host, Identities* identities)
      : host_(host), identities_(identities) {}

  // Installs the check on every method of `service`. Call it before the service gets its first
  // call, and keep this object alive until after the last one. Returns Internal if a method has no
  // entry in the permission table.
  absl::Status Install(RpcService* service);

 private:
  const AuthHost* const host_;
  Identities* const identities_;
  std::vector<std::unique_ptr<CallInterceptor>> authorizers_;
};

}  // namespace holdfast::server
