// The HTTP handler that serves Cloudflare's Workers KV interface, on a member or on holdfast-agent,
// the caching proxy (docs/internals/workers-kv.md).
//
// Handle is called on an HTTP event loop and never blocks. A request continues on the threads that
// complete its backend calls, and on a pool of one thread for large bodies. A request that the
// client abandons still runs to its end, within its timeouts. limits.h lists the limits.
#pragma once

#include <cstddef>
#include <functional>
#include <memory>

#include "base/runtime.h"
#include "wire/http/http_message.h"
#include "workers_kv/backend.h"
#include "workers_kv/expiry_clock.h"
#include "workers_kv/memory_budget.h"

namespace holdfast::workers_kv {

class Handler {
 public:
  struct Options {
    base::Runtime* runtime = nullptr;  // Must outlive the backend's last call.
    // Sends the etcd calls through which the handler reads and writes keys.
    Backend backend;
    // All handlers of one process share the memory budget and the clock, by which expired keys are
    // hidden. Neither may be null.
    std::shared_ptr<MemoryBudget> memory;
    std::shared_ptr<ExpiryClock> clock = std::make_shared<ExpiryClock>();
  };
  using Respond = std::function<void(server::HttpResponse)>;

  explicit Handler(Options options);
  // Waits for the requests in progress, so stop the backend first.
  ~Handler();

  // Returns true if the request belongs to the Workers KV interface.
  static bool Serves(const server::HttpRequest& request);
  // Returns the size limit for the request's body, or 0 if this handler does not serve the request.
  // It is meant for HttpServer::Options::data_body_bytes.
  static size_t BodyBytesMax(const server::HttpRequest& request);

  // Calls `respond` once, on any thread. REQUIRES: Serves(request).
  void Handle(server::HttpRequest request, Respond respond);

 private:
  struct State;
  const std::unique_ptr<State> state_;
};

}  // namespace holdfast::workers_kv
