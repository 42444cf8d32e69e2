// The Workers KV interface of a member or an agent (docs/internals/workers-kv.md).
//
// Threads: Handle is called on an HTTP loop and never blocks. A request continues on the threads
// that complete its calls, and on a pool of one thread for large bodies.
// Limits: limits.h. A request that the client abandons runs to its end, within its timeouts.
#pragma once

#include <cstddef>
#include <functional>
#include <memory>

#include "base/runtime.h"
#include "wire/http_message.h"
#include "workers_kv/backend.h"
#include "workers_kv/expiry_clock.h"
#include "workers_kv/memory_budget.h"

namespace holdfast::workers_kv {

class Handler {
 public:
  struct Options {
    base::Runtime* runtime = nullptr;  // Outlives the backend's last call.
    Backend backend;
    // The handlers of one process share these two.
    std::shared_ptr<MemoryBudget> memory;
    std::shared_ptr<ExpiryClock> clock = std::make_shared<ExpiryClock>();
  };
  using Respond = std::function<void(server::HttpResponse)>;

  explicit Handler(Options options);
  // Waits for the requests in progress, so stop the backend first.
  ~Handler();

  static bool Serves(const server::HttpRequest& request);
  // For HttpServer::Options::data_body_bytes.
  static size_t BodyBytesMax(const server::HttpRequest& request);

  // Calls `respond` once, on any thread. REQUIRES: Serves(request).
  void Handle(server::HttpRequest request, Respond respond);

 private:
  struct State;
  const std::unique_ptr<State> state_;
};

}  // namespace holdfast::workers_kv
