// The permission that one gRPC method of the client port requires. A single table lists all
// methods, and a member does not start if a method is missing from it (Auth P8).
#pragma once

#include <google/protobuf/message.h>

#include <string_view>

#include "absl/status/status.h"
#include "server/rights/caller_permissions.h"

namespace holdfast::server {

struct RpcPermission {
  // Special cases in how the auth interceptor treats a method.
  enum class CheckMode {
    kDefault,
    // The method reveals nothing about the store, so it is served in any state.
    kHealth,
    // The call is not authorized again when it is applied. Even allowing it therefore needs the
    // newest permissions, which a ReadIndex provides.
    kAfterReadIndex,
    // A write with a request id, by which a write session deduplicates retries, may be a retry that
    // has already taken effect, so only the state machine can deny it (Auth P7).
    kSessionWrite,
    // Any client may open the stream, and the service denies individual requests (Auth P6).
    kDeniedPerRequest,
    // With --auth-open-member-list, callers need not be logged in (Auth P9).
    kMemberList,
  };
  // The gRPC method, such as "/etcdserverpb.KV/Put".
  std::string_view path;
  // Returns OK if the caller may make the call. `request` has the method's request type, and is
  // null for a stream. If `check` itself is null, the method is open to all and tokens are ignored.
  absl::Status (*check)(const CallerPermissions& permissions,
                        const google::protobuf::Message* request);
  CheckMode mode = CheckMode::kDefault;

  // Returns true if only the root role may send this request, or get its whole response.
  bool IsAdminCall(const google::protobuf::Message* request) const;
};

// Returns the table's entry for a path such as "/etcdserverpb.KV/Put", or null if there is none.
const RpcPermission* FindRpcPermission(std::string_view path);

}  // namespace holdfast::server
