// The warning about a slow request. It names the caller, and never a key or a value.
#pragma once

#include <string_view>

#include "server/rpc/member_context.h"
#include "wire/net/caller.h"

namespace holdfast::server {

// Thread-safe, and limited in its rate.
void LogSlowRequest(const MemberContext& member, std::string_view method, const Caller& caller,
                    std::string_view peer, absl::Duration took);

}  // namespace holdfast::server
