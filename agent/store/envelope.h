// What goes to a member beside a call's messages, and what comes back beside its answer.
#pragma once

#include <optional>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include <grpcpp/support/byte_buffer.h>
#include <grpcpp/support/status.h>

#include "absl/time/time.h"
#include "agent/config/config.h"
#include "base/runtime.h"
#include "client/call/rpc.h"
#include "wire/grpc/call_context.h"

namespace holdfast::agent {

using Metadata = std::vector<std::pair<std::string, std::string>>;

struct Envelope {
  std::string path;  // /package.Service/Method
  Identity identity = Identity::kCaller;
  std::string token = {};                              // the caller's; empty: it has none
  Metadata metadata = {};                              // without a token
  absl::Duration deadline = absl::InfiniteDuration();  // by Runtime::Now()
  // The agent asks for itself: callers who take all places must not keep rights from ending.
  bool own = false;

  static Envelope Of(std::string path, Identity identity, const server::CallContext& context,
                     const base::Runtime& runtime);
};

struct Reply {
  grpc::Status status;
  bool sent = true;            // false: no member has seen the call
  grpc::ByteBuffer body = {};  // of a call with one answer, if it is OK
  Metadata trailers = {};
};

std::optional<std::string_view> Find(const Metadata& metadata, std::string_view key);
// What the trailers of an answer say about its age.
internal::AgeReport AgeIn(const Metadata& trailers);

// Auth I1. Empty: there is none.
std::string_view TokenOf(const server::CallContext& context);

// False for what belongs to one hop, and for what gRPC would end the process over.
bool MayPassOn(std::string_view key, std::string_view value);

}  // namespace holdfast::agent
