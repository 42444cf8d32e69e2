// Makes gRPC calls from this process to its own services, without a network (W1 in
// docs/internals/wire.md). The JSON gateway, Workers KV, Election and Lock use it. A local call
// passes its method's interceptor (the permission check), and is counted in the metrics like any
// other.
//
// All methods are thread-safe, and only Stop blocks. The service and the caller's callbacks run on
// a thread pool, one step of a call at a time, and must not block. They never run inside a method
// of these classes, so every method except Stop is safe under a lock and in a callback.
//
// Memory is bounded because a call buffers only one response, and the caller limits the number of
// calls and requests.
#pragma once

#include <grpcpp/support/byte_buffer.h>
#include <grpcpp/support/status.h>

#include <atomic>
#include <cstddef>
#include <cstdint>
#include <functional>
#include <map>
#include <memory>
#include <mutex>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "absl/time/time.h"
#include "base/pool.h"
#include "base/runtime.h"
#include "base/steady.h"
#include "wire/grpc/call_routes.h"
#include "wire/net/caller.h"

namespace holdfast::server {

using CallMetadata = std::vector<std::pair<std::string, std::string>>;

struct LocalCallOptions {
  // The client that the call is made for (Auth I3). If `caller` is anonymous, the auth interceptor
  // identifies it from `metadata` and `certificate_name`, as it would on the network.
  Caller caller = {};
  std::string peer = {};              // The client's address, as HOST:PORT.
  std::string certificate_name = {};  // The name in the client's verified certificate, if any.

  CallMetadata metadata = {};
  absl::Duration timeout = absl::InfiniteDuration();  // Ends the call with DEADLINE_EXCEEDED.
  size_t max_response_bytes = SIZE_MAX;  // A larger message ends the call with RESOURCE_EXHAUSTED.
  // What the client has taken of the responses, for CallContext::SendProgress. It may be null.
  std::shared_ptr<const std::atomic<uint64_t>> sent_bytes = nullptr;
};

struct LocalReply {
  grpc::Status status;
  bool cancelled = false;  // Whether `status` is the one that the caller passed to Cancel.
  // Set only by LocalChannel::Call. It is not Valid() if there was no response.
  grpc::ByteBuffer response = {};
  CallMetadata trailers = {};
};

// The caller's handle to a call. The call continues if the handle is dropped. Once the call has
// ended, the methods have no effect.
class LocalCall {
 public:
  // Queues one serialized request. The queue has no limit, so the caller must watch unread_bytes.
  virtual void Send(grpc::ByteBuffer request) = 0;
  // Returns the memory of the requests that the service has not read yet.
  virtual size_t unread_bytes() const = 0;
  // Tells the service that no more requests follow.
  virtual void CloseRequests() = 0;
  // Asks for the next response or the status. Until then, the service's write waits (Wire W5).
  virtual void Next() = 0;
  // Runs `step` like a callback, for a caller that handles a large response in parts.
  virtual void Continue(base::Runtime::Task step) = 0;
  // Cancels the call. Unless it ends first, its OnEnd callback gets `why` as the status.
  virtual void Cancel(grpc::Status why) = 0;
  void Cancel() { Cancel({grpc::StatusCode::CANCELLED, "CANCELLED"}); }

 protected:
  ~LocalCall() = default;
};

// Starts local calls. Create it with make_shared. Its owner must call Stop before it releases the
// channel or destroys the services.
class LocalChannel : public std::enable_shared_from_this<LocalChannel> {
 public:
  // Receives one serialized response of a streaming call. No other follows until `call.Next()` is
  // called.
  using OnResponse = std::function<void(LocalCall& call, const grpc::ByteBuffer& response)>;
  // Called exactly once, after all other callbacks. A status from the service waits until the
  // caller has called Next. Any other status is delivered without waiting.
  using OnEnd = std::function<void(LocalReply)>;

  // A request above `max_request_bytes` ends its call with RESOURCE_EXHAUSTED. `counts_of` supplies
  // each method's metrics. If it is null, the calls are not counted. `runtime` supplies the clock,
  // timers and threads, and must outlive the channel.
  LocalChannel(base::Runtime* runtime, const std::vector<RpcService*>& services,
               size_t max_request_bytes, const CallRoutes::CountsOf& counts_of = nullptr);

  // Starts a unary call. `path` is /package.Service/Method. After Stop, Call and Open return null
  // and invoke no callback.
  std::shared_ptr<LocalCall> Call(std::string_view path, LocalCallOptions options,
                                  grpc::ByteBuffer request, OnEnd on_end);
  // Starts a streaming call, and asks for the first response. Send its requests through the handle.
  std::shared_ptr<LocalCall> Open(std::string_view path, LocalCallOptions options,
                                  OnResponse on_response, OnEnd on_end);

  // Ends every call with UNAVAILABLE, and returns when the services have finished them all and no
  // callback is running. It is idempotent.
  void Stop();

 private:
  class ActiveCall;
  std::shared_ptr<LocalCall> Start(std::shared_ptr<ActiveCall> call);

  base::Runtime* const runtime_;
  const CallRoutes routes_;
  const size_t max_request_bytes_;
  base::Pool pool_;
  std::mutex mutex_;
  std::map<uint64_t, std::shared_ptr<ActiveCall>> calls_;  // Keyed by call number.
  uint64_t last_number_ = 0;
  bool stopped_ = false;
  base::SteadyCondVar no_calls_;
};

}  // namespace holdfast::server
