// Mirror.Load, by which a library behind the agent gets its copy (Agent R8).
#pragma once

#include <memory>

#include <grpcpp/support/byte_buffer.h>

#include "agent/serve/call.h"
#include "agent/serve/parts.h"

namespace holdfast::agent {

void ServeLoad(const Parts& parts, const std::shared_ptr<Call>& call,
               const grpc::ByteBuffer& bytes);

}  // namespace holdfast::agent
