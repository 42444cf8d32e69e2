// Rollouts.MarkBad: a program that reads from the agent reports that the data harms it.
#pragma once

#include <memory>

#include "agent/serve/call.h"
#include "agent/serve/parts.h"

namespace holdfast::agent {

void ServeMarkBad(const Parts& parts, const std::shared_ptr<Call>& call,
                  const grpc::ByteBuffer& bytes);

}  // namespace holdfast::agent
