// One stream of watches: those of a copy from its ring, the others over one stream to a member
// (Agent W3, W6). Threads: all.
#pragma once

#include <memory>

#include "agent/serve/call.h"
#include "agent/serve/parts.h"

namespace holdfast::agent {

void ServeWatch(const Parts& parts, const std::shared_ptr<Call>& call);

}  // namespace holdfast::agent
