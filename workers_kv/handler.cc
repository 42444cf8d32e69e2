#include "workers_kv/handler.h"

#include <mutex>
#include <utility>

#include "base/steady.h"
#include "workers_kv/binding.h"
#include "workers_kv/limits.h"
#include "workers_kv/rest.h"
#include "workers_kv/route.h"
#include "workers_kv/store.h"

namespace holdfast::workers_kv {
namespace {

// Any response may contain keys or values, and these headers keep browsers and shared caches away
// from them. The HTTP server adds "X-Content-Type-Options: nosniff" to every response.
void AddProtectiveHeaders(server::HttpResponse* response) {
  server::HttpHeaders& headers = response->headers;
  headers.emplace_back("Content-Security-Policy", "sandbox; default-src 'none'");
  headers.emplace_back("Cross-Origin-Resource-Policy", "same-origin");
  headers.emplace_back("Cache-Control", "no-store");
  if (response->status == 429) headers.emplace_back("Retry-After", "1");
}

Task<server::HttpResponse> Serve(SharedState* shared, server::HttpRequest& request) {
  const bool is_rest = KvProtocolOf(request) == KvProtocol::kRest;
  Store store(shared);
  absl::Status status = store.Init(request);
  if (status.ok()) status = store.Reserve(request.body.size());
  if (!status.ok()) co_return is_rest ? RestError(status) : BindingError(status);
  server::HttpResponse response;
  if (is_rest) {
    response = co_await ServeRest(store, request);
  } else {
    response = co_await ServeBinding(store, request);
  }
  response.held_until_sent = store.TakeReservation(response.body.size());
  co_return response;
}

}  // namespace

struct Handler::State {
  explicit State(Options options)
      : shared{options.runtime, std::move(options.backend), options.clock, options.memory} {}

  DetachedTask Run(server::HttpRequest request, Respond respond) {
    server::HttpResponse response = co_await Serve(&shared, request);
    AddProtectiveHeaders(&response);
    std::exchange(respond, nullptr)(std::move(response));
    const std::lock_guard lock(mutex);
    if (--running == 0) idle.SignalAll();
  }

  std::mutex mutex;
  base::SteadyCondVar idle;
  size_t running = 0;
  SharedState shared;
};

Handler::Handler(Options options) : state_(std::make_unique<State>(std::move(options))) {}

Handler::~Handler() {
  std::unique_lock lock(state_->mutex);
  state_->idle.Wait(&lock, [this] { return state_->running == 0; });
}

bool Handler::Serves(const server::HttpRequest& request) {
  return KvProtocolOf(request).has_value();
}

size_t Handler::BodyBytesMax(const server::HttpRequest& request) {
  const std::optional<KvProtocol> kv_protocol = KvProtocolOf(request);
  if (!kv_protocol.has_value()) return 0;
  const std::string_view path = request.raw_path;
  const bool bulk = kv_protocol == KvProtocol::kRest &&
                    (path.ends_with("/bulk") || path.ends_with("/bulk/delete"));
  // A value that is slightly too large gets the handler's message, which a Worker can read.
  return bulk ? kBulkBytesMax : kValueBytesMax + kFormOverheadBytesMax;
}

void Handler::Handle(server::HttpRequest request, Respond respond) {
  {
    const std::lock_guard lock(state_->mutex);
    ++state_->running;
  }
  state_->Run(std::move(request), std::move(respond)).Start();
}

}  // namespace holdfast::workers_kv
