// Calls from this process to its own services (Wire W1). The JSON gateway, Workers KV, Election and
// Lock make them. A local call passes its method's doorkeeper and is counted like any other.
//
// Threads: all methods from any thread, and only Stop blocks. The service and the caller's
// callbacks run on a pool, one step of a call at a time, and must not block. They never run inside
// a method of these classes, so every method but Stop is safe under a lock and in a callback.
// Why nothing grows: a call holds one response, and its caller limits the calls and their requests.
#pragma once

#include <grpcpp/support/byte_buffer.h>
#include <grpcpp/support/status.h>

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
#include "wire/caller.h"
#include "wire/grpc/call_routes.h"

namespace holdfast::server {

using CallMetadata = std::vector<std::pair<std::string, std::string>>;

struct LocalTerms {
  // For whom the call is made (Auth I3). If the caller is nobody, the doorkeeper identifies it.
  Caller caller = {};
  std::string peer = {};
  std::string certificate_name = {};

  CallMetadata metadata = {};
  absl::Duration timeout = absl::InfiniteDuration();
  size_t max_response_bytes = SIZE_MAX;  // A larger message ends the call with RESOURCE_EXHAUSTED.
};

struct LocalReply {
  grpc::Status status;
  bool cancelled = false;          // The status is the one that the caller gave to Cancel.
  grpc::ByteBuffer response = {};  // Only of LocalChannel::Call. Not Valid() if there was none.
  CallMetadata trailers = {};
};

// The caller's end of a call. The call goes on without it, and ignores it once it has ended.
class LocalCall {
 public:
  virtual void Send(grpc::ByteBuffer request) = 0;
  // The memory of the requests that the service has not read yet.
  virtual size_t unread_bytes() const = 0;
  virtual void CloseRequests() = 0;
  // Asks for the next response or the status. Until then, the service's write waits (Wire W5).
  virtual void Next() = 0;
  virtual void Cancel(grpc::Status why) = 0;
  void Cancel() { Cancel({grpc::StatusCode::CANCELLED, "CANCELLED"}); }

 protected:
  ~LocalCall() = default;
};

// Create it with make_shared. Its owner calls Stop before it lets go of it or of the services.
class LocalChannel : public std::enable_shared_from_this<LocalChannel> {
 public:
  using OnResponse = std::function<void(LocalCall& call, const grpc::ByteBuffer& response)>;
  // Called once and last. It waits for Next only if the status is the service's.
  using OnEnd = std::function<void(LocalReply)>;

  // A request above `max_request_bytes` ends its call with RESOURCE_EXHAUSTED.
  LocalChannel(base::Runtime* runtime, const std::vector<RpcService*>& services,
               size_t max_request_bytes, const CallRoutes::CountsOf& counts_of = nullptr);

  // Both return null after Stop, and then call nothing. `path` is /package.Service/Method.
  // Call is for one request and one response.
  std::shared_ptr<LocalCall> Call(std::string_view path, LocalTerms terms, grpc::ByteBuffer request,
                                  OnEnd on_end);
  // Open is for streams, and asks for the first response.
  std::shared_ptr<LocalCall> Open(std::string_view path, LocalTerms terms, OnResponse on_response,
                                  OnEnd on_end);

  // Ends every call with UNAVAILABLE, and returns when the services have finished them all and no
  // callback runs any more. Idempotent.
  void Stop();

 private:
  class Running;
  std::shared_ptr<LocalCall> Start(std::shared_ptr<Running> call);

  base::Runtime* const runtime_;
  const CallRoutes routes_;
  const size_t max_request_bytes_;
  base::Pool pool_;
  std::mutex mutex_;
  std::map<uint64_t, std::shared_ptr<Running>> calls_;  // By their numbers.
  uint64_t last_number_ = 0;
  bool stopped_ = false;
  base::SteadyCondVar no_calls_;
};

}  // namespace holdfast::server
