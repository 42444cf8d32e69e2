// The interface through which the Workers KV handler reaches the keys. It calls the etcd API of its
// own process, which is a member or an agent (a proxy that serves mirrors, which are local copies
// of prefixes). Permissions, the audit log and mirrors therefore apply as they do to any other
// call.
#pragma once

#include <grpcpp/support/byte_buffer.h>

#include <functional>
#include <memory>
#include <string_view>

#include "absl/status/status.h"
#include "wire/grpc/local_call.h"

namespace holdfast::workers_kv {

using server::CallMetadata;

inline constexpr std::string_view kRangeMethod = "/etcdserverpb.KV/Range";
// This method is called only to read the cluster's time from its trailers. No other part of its
// response reaches a client.
inline constexpr std::string_view kTimeMethod = "/etcdserverpb.Maintenance/Status";

// One unary gRPC call. `method` is its path, such as kRangeMethod, and `request` is serialized.
// `options` has the credentials and the timeout.
struct BackendCall {
  std::string_view method;  // Must refer to a constant.
  grpc::ByteBuffer request;
  server::LocalCallOptions options;
};

struct BackendReply {
  absl::Status status;
  grpc::ByteBuffer response = {};
  CallMetadata trailers = {};

  // Returns an empty string if there is no such trailer.
  std::string_view Trailer(std::string_view name) const;
};

// Sends one call. It never blocks, and calls `done` exactly once, on any thread.
using Backend = std::function<void(BackendCall call, std::function<void(BackendReply)> done)>;

// Returns a backend that sends its calls through `channel`. They fail with "server stopped" once
// the channel is stopped.
Backend ChannelBackend(std::shared_ptr<server::LocalChannel> channel);

}  // namespace holdfast::workers_kv
