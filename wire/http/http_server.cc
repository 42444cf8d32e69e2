#include "wire/http/http_server.h"

#include <algorithm>
#include <condition_variable>
#include <mutex>
#include <utility>
#include <vector>

#include "wire/http/http_connection.h"

namespace holdfast::server {

std::optional<HttpResponse> HttpServer::Options::RefuseBody(uint64_t bytes,
                                                            size_t data_limit) const {
  if (bytes <= (data_limit != 0 ? data_limit : max_body_bytes)) return std::nullopt;
  if (data_limit == 0) return RejectionResponse(413);
  // Programs look for these words of Workers KV.
  const std::string why = "Value length of " + std::to_string(bytes) + " exceeds limit of " +
                          std::to_string(data_limit);
  HttpResponse response = RejectionResponse(413, why);
  response.reason = std::string(ReasonPhrase(413)) + ": " + why;
  return response;
}

void RouteRequest(const HttpServer::Options& options, PortKind serves, std::string_view target,
                  HttpRequest request, std::shared_ptr<HttpExchange> exchange) {
  if (serves == PortKind::kGrpc) {
    return exchange->Send(RejectionResponse(
        404, "this port serves only gRPC: use the HTTP port (--listen-client-http-urls)"));
  }
  if (options.screen) {
    std::optional<HttpResponse> answer = options.screen(request, &exchange->response_headers);
    if (answer.has_value()) return exchange->Send(*std::move(answer));
  }
  // As etcd, and not served at once: a proxy in front may have rules for the path that is meant.
  if (std::string meant = WithoutEmptySteps(target);
      !meant.empty() && options.DataBodyBytesOf(request) == 0) {
    // 308 keeps a POST what it is.
    const bool reads = request.method == "GET" || request.method == "HEAD";
    HttpResponse response = PlainError(reads ? 301 : 308, meant);
    response.headers.emplace_back("Location", std::move(meant));
    return exchange->Send(std::move(response));
  }
  options.handler(std::move(request), std::move(exchange));
}

void HttpShared::With(uint64_t id, absl::FunctionRef<bool(HttpConnection&)> stays) {
  const auto it = connections.find(id);
  if (it == connections.end() || stays(*it->second)) return;
  connections.erase(it);
  connection_count = connections.size();
}

bool HttpShared::CloseIdlest() {
  auto idlest = connections.end();
  for (auto it = connections.begin(); it != connections.end(); ++it) {
    if (!it->second->Idle()) continue;
    if (idlest == connections.end() || it->second->idle_since() < idlest->second->idle_since()) {
      idlest = it;
    }
  }
  if (idlest == connections.end()) return false;
  connections.erase(idlest);
  connection_count = connections.size();
  return true;
}

HttpServer::HttpServer(const Options& options) : shared_(std::make_shared<HttpShared>(options)) {}

absl::StatusOr<std::unique_ptr<HttpServer>> HttpServer::Start(const Options& options) {
  std::unique_ptr<HttpServer> server(new HttpServer(options));
  // Raw: the loop is a member of what it would keep alive.
  HttpShared* shared = server->shared_.get();
  auto sweep = [shared] {
    const EventLoop::Clock::time_point now = shared->loop->now();
    std::erase_if(shared->connections,
                  [now](const auto& entry) { return entry.second->Expired(now); });
    shared->connection_count = shared->connections.size();
  };
  server->shared_->loop = options.start_loop("http", std::move(sweep));
  if (server->shared_->loop == nullptr) {
    return absl::ResourceExhaustedError("no file descriptors are left");
  }
  return server;
}

HttpServer::~HttpServer() { Stop(std::chrono::milliseconds(0)); }

void HttpServer::Take(Socket socket, bool brief) {
  shared_->loop->Post([shared = shared_, socket = std::move(socket), brief]() mutable {
    auto& connections = shared->connections;
    const HttpServer::Options& limits = shared->options;
    // The one that has waited longest between two requests makes room.
    const bool full = connections.size() >= limits.max_connections && !shared->CloseIdlest();
    if (full && connections.size() >= limits.max_connections + limits.max_brief_connections) return;
    const uint64_t id = shared->next_number++;
    auto connection =
        std::make_unique<HttpConnection>(shared, id, std::move(socket), brief || full);
    if (shared->stopping || !connection->Start()) return;
    connections.emplace(id, std::move(connection));
    shared->connection_count = connections.size();
  });
}

bool HttpServer::CloseIdlest() {
  return shared_->idle_count > 0 &&
         shared_->loop->Post([shared = shared_] { shared->CloseIdlest(); });
}

size_t HttpServer::connections() const { return shared_->connection_count.load(); }

void HttpServer::CloseAll() {
  shared_->loop->Post([shared = shared_] {
    shared->connections.clear();
    shared->connection_count = 0;
  });
}

void HttpServer::Drain() {
  shared_->loop->Post([shared = shared_] {
    shared->stopping = true;
    std::erase_if(shared->connections, [](const auto& entry) {
      return entry.second->Idle() || entry.second->Streaming();
    });
    shared->connection_count = shared->connections.size();
  });
}

void HttpServer::AwaitEnd(std::chrono::milliseconds at_most) {
  struct Wait {
    std::mutex mutex;
    std::condition_variable changed;
    bool closed = false;
  };
  const auto deadline = EventLoop::Clock::now() + at_most;
  const auto poll =
      std::min<std::chrono::milliseconds>(EventLoop::kSweepInterval / 10, std::max(at_most, {}));
  auto wait = std::make_shared<Wait>();
  while (EventLoop::Clock::now() < deadline) {
    const bool posted = shared_->loop->Post([shared = shared_, wait] {
      std::lock_guard lock(wait->mutex);
      wait->closed = shared->connections.empty();
      wait->changed.notify_one();
    });
    std::unique_lock lock(wait->mutex);
    if (!posted || wait->closed) break;
    wait->changed.wait_for(lock, poll, [&wait] { return wait->closed; });
  }
}

void HttpServer::Stop(std::chrono::milliseconds grace) {
  Drain();
  AwaitEnd(grace);
  CloseAll();
  shared_->loop->Stop();
}

}  // namespace holdfast::server
