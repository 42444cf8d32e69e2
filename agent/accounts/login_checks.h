// Serves /login/check, which checks a password, an API key or a login session for any HTTP client
// (docs/reference/agent.md, "Check a login"). It is thread-safe.
#pragma once

#include <string_view>

#include "agent/accounts/login_verifier.h"

namespace holdfast::agent {

inline constexpr std::string_view kLoginCheckPath = "/login/check";

// Calls `respond` once, perhaps later and on another thread.
void ServeLoginCheck(const AgentContext& agent, LoginVerifier& verifier,
                     const server::HttpRequest& request, const RespondToCaller& respond);

}  // namespace holdfast::agent
