// Chooses the status codes for etcd clients that know nothing of Holdfast (Agent R12).
//
// Such a client takes UNAVAILABLE and RESOURCE_EXHAUSTED to mean that the host is at fault, and may
// stop sending it anything. But the agent is its only host, and still serves reads. These functions
// are thread-safe.
#pragma once

#include <string_view>

#include <grpcpp/support/status.h>

#include "wire/grpc/call_context.h"

namespace holdfast::agent {

// Returns false for the calls of the client library, of holdfastctl and of the agent's own Workers
// KV API, which rely on a member's codes.
bool IsOfPlainClient(const server::CallContext& context);

// Returns `status` with the code FAILED_PRECONDITION if a client would hold its code against the
// host, and the call has certainly changed nothing. `path` is the call's method. `is_read_only` is
// true if the request changes nothing although that method could.
grpc::Status StatusForPlainClient(std::string_view path, bool is_read_only,
                                  const grpc::Status& status);

}  // namespace holdfast::agent
