// Stands before every method of the client port: finds out who calls, and judges the call by its
// row in rpc_rights.h. A yes may rest on what this member has; a no is given only after it has
// asked its leader, if there is one (Auth P3).
#pragma once

#include <memory>
#include <utility>
#include <vector>

#include "server/auth/auth_host.h"
#include "server/auth/identities.h"
#include "wire/grpc/service.h"

namespace holdfast::server {

class Door {
 public:
  // Both outlive this.
  Door(const AuthHost* host, Identities* identities) : host_(host), identities_(identities) {}

  // Before the service's first call; this outlives its last one. Internal: a method has no row.
  absl::Status Guard(RpcService* service);

 private:
  const AuthHost* const host_;
  Identities* const identities_;
  std::vector<std::unique_ptr<Doorkeeper>> keepers_;
};

}  // namespace holdfast::server
