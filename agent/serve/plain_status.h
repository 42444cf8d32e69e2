// Chooses the status codes for etcd clients that know nothing of Holdfast (Agent R12).
//
// Such a client takes several codes to mean that the host is at fault, and may stop sending it
// anything. But the agent is its only host, and still serves reads. These functions are
// thread-safe.
#pragma once

#include <string_view>

#include <grpcpp/support/status.h>

#include "wire/grpc/call_context.h"

namespace holdfast::agent {

// Returns false for a caller that relies on a member's codes: the client library, holdfastctl, the
// agent's own Workers KV API, and any other that uses Holdfast's methods or write sessions. `path`
// is the method of the call.
bool IsOfPlainClient(std::string_view path, const server::CallContext& context);

// Returns `status` with another code if a client would hold its own against the host. That code is
// FAILED_PRECONDITION if the call has certainly changed nothing, and otherwise DATA_LOSS.
// `is_read_only` says that the request changes nothing, although its method could.
grpc::Status StatusForPlainClient(std::string_view path, bool is_read_only,
                                  const grpc::Status& status);

}  // namespace holdfast::agent
