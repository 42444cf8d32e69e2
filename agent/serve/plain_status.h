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

// Returns true for the codes of an outage that clients hold against the host.
bool IsHeldAgainstHost(const grpc::Status& status);
// Returns true for a method whose outcome cannot be in doubt.
bool IsHarmlessMethod(std::string_view path);

struct PlainCall {
  std::string_view path;      // Its method.
  bool is_read_only = false;  // The request changes nothing, although its method could.
  bool is_repeated = false;   // An equal request has just ended with an unknown outcome.
};
// Returns `status` with another code if a client would hold its own against the host, and the call
// has certainly changed nothing. That code is FAILED_PRECONDITION, or DATA_LOSS for a repetition.
grpc::Status StatusForPlainClient(const PlainCall& call, const grpc::Status& status);

}  // namespace holdfast::agent
