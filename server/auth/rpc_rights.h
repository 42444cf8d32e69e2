// Auth P8: what each method of the client port needs. A member does not start with a method that is
// not in this table.
#pragma once

#include <google/protobuf/message.h>

#include <string_view>

#include "absl/status/status.h"
#include "server/rights/rights.h"

namespace holdfast::server {

struct RpcRight {
  enum class Manner {
    kPlain,
    // Tells nothing of the store, so it is served in any state.
    kHealth,
    // Is never judged at apply, so a yes too needs the newest rights.
    kAfterReadIndex,
    // With a session's stamp it may have taken effect before: only apply can deny it (Auth P7).
    kStampable,
    // Opens for anybody, and refuses each request in its own way (Auth P6).
    kRefusesInside,
    // May be opened to callers who have not logged in (Auth P9).
    kMemberList,
  };
  std::string_view path;
  // Null: open, and a token is not looked at. `request`: of the method's type; null for a stream.
  absl::Status (*judge)(const Rights& rights, const google::protobuf::Message* request);
  Manner manner = Manner::kPlain;

  // Whether this request is for role root alone.
  bool Administers(const google::protobuf::Message* request) const;
};

// Null: it is not in the table.
const RpcRight* FindRpcRight(std::string_view path);

}  // namespace holdfast::server
