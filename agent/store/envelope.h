// The parts of a gRPC call other than its messages, for calls that the agent sends to a member.
// Envelope describes the request, and Reply describes the outcome.
#pragma once

#include <optional>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include <grpcpp/client_context.h>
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
  std::string path;  // In the form /package.Service/Method.
  // Whose credentials the call presents: the caller's `token`, or the agent's own.
  Identity identity = Identity::kCaller;
  std::string token = {};                              // The caller's auth token, or empty.
  Metadata metadata = {};                              // Excludes the token.
  absl::Duration deadline = absl::InfiniteDuration();  // On the clock of Runtime::Now().
  // True if the agent makes the call for its own purposes. Such a call is exempt from the limits on
  // forwarded calls, so that callers who exhaust them cannot delay the revocation of a permission.
  bool from_agent = false;

  // Builds the envelope for forwarding the incoming call of `context`, with its token, its deadline
  // and the metadata that MayForward allows.
  static Envelope Of(std::string path, Identity identity, const server::CallContext& context,
                     const base::Runtime& runtime);
};

struct Reply {
  grpc::Status status;
  bool sent = true;            // False if no member has executed the call.
  grpc::ByteBuffer body = {};  // The response of a successful unary call.
  Metadata trailers = {};
};

// Returns the first value of `key`, which points into `metadata`, or nullopt if there is none.
std::optional<std::string_view> Find(const Metadata& metadata, std::string_view key);
// Returns those trailers of an ended call that may be passed on.
Metadata TrailersOf(const grpc::ClientContext& context);
// Parses the trailers that report how stale a member's response can be. The result's `age` is unset
// unless the member has proven that bound.
internal::AgeReport AgeFromTrailers(const Metadata& trailers);

// Returns the caller's auth token from the `token` or `authorization` metadata, or an empty string
// if there is none (Auth I1).
std::string_view TokenOf(const server::CallContext& context);

// Returns false for metadata that applies to only one hop, and for metadata that would make gRPC
// abort the process.
bool MayForward(std::string_view key, std::string_view value);

}  // namespace holdfast::agent
