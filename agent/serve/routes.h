// Who answers which call, and the agent's own pages (docs/internals/agent.md). Threads: all.
#pragma once

#include <memory>
#include <optional>
#include <string>

#include "agent/serve/call.h"
#include "agent/serve/parts.h"
#include "wire/http_message.h"

namespace holdfast::agent {

// Finishes the call, sooner or later.
void Route(const Parts& parts, const std::shared_ptr<Call>& call);

// The answer to a GET of `path`; nullopt: it is no page of this listener.
std::optional<server::HttpResponse> PageOf(const Parts& parts, const ListenerConfig& listener,
                                           const std::string& path, uint32_t callers);

}  // namespace holdfast::agent
