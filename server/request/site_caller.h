// Finds the client for which a site agent passes on a report or a check-in (Site S7). The functions
// are thread-safe.
#pragma once

#include <cstddef>
#include <optional>
#include <string>
#include <string_view>

#include "absl/status/status.h"
#include "base/strings.h"
#include "holdfast/access.pb.h"
#include "protocol/site_agents.h"
#include "server/rights/caller_permissions.h"
#include "wire/grpc/call_context.h"

namespace holdfast::server {

inline absl::Status CheckIsSiteAgent(const CallerPermissions& caller) {
  return caller.CheckKeys(AccessMode::kRead, storage::KeySpan::Of(protocol::kReadersKey, ""));
}

// Returns nullopt unless the call comes from a site agent and names a client. `sender` has the
// permissions of the call.
inline std::optional<v1::SiteCaller> SiteCallerOf(const CallContext& context,
                                                  const CallerPermissions& sender) {
  constexpr size_t kAddressBytesMax = 64;
  const std::optional<std::string_view> bytes = context.Metadata(protocol::kSiteCallerKey);
  v1::SiteCaller caller;
  if (!bytes.has_value() || !CheckIsSiteAgent(sender).ok() ||
      !caller.ParseFromString(std::string(*bytes))) {
    return std::nullopt;
  }
  caller.set_address(base::Printable(caller.address(), kAddressBytesMax));
  return caller;
}

}  // namespace holdfast::server
