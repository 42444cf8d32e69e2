#include "wire/http2/http2_server.h"

#include <sched.h>

#include <algorithm>
#include <functional>
#include <utility>

#include "base/check.h"
#include "base/log.h"
#include "wire/grpc/framing.h"
#include "wire/http2/connection.h"

namespace holdfast::server {
namespace {

// A gRPC call that fails with UNAVAILABLE before any service sees it.
class UnavailableCall final : public Http2Stream {
 public:
  UnavailableCall(Http2Connection* connection, int32_t id, std::string_view why)
      : connection_(connection), id_(id), why_(why) {}

  void OnHead() override {
    connection_->SendHead(id_,
                          {{":status", "200"},
                           {"content-type", "application/grpc"},
                           {"grpc-status", "14"},
                           {"grpc-message", why_}},
                          /*has_body=*/false);
  }
  void OnData(std::string_view /*bytes*/) override {}
  void OnRequestEnd() override {}
  Produced Produce(std::span<char> /*into*/) override { return {.then = Produced::kEnd}; }
  Time CheckDeadlines(Time /*now*/) override { return Time::max(); }
  void OnClosed(bool /*response_sent*/) override {}

 private:
  Http2Connection* const connection_;
  const int32_t id_;
  const std::string_view why_;
};

}  // namespace

Http2Server::Http2Server(const Options& options)
    : routes_(options.services, options.counts_of, options.other_methods),
      tracker_(options.limits.max_connection_bytes, options.limits.max_bytes) {
  CHECK(options.rejections != nullptr && options.loops > 0);
  http_.options = options.http;
}

size_t Http2Server::LoopsForThisMachine() {
  // More loops find less to do at once, and the rest of the process needs cores too.
  constexpr size_t kCoresPerLoop = 2;
  constexpr size_t kLoopsMax = 8;
  cpu_set_t cores;
  if (sched_getaffinity(0, sizeof(cores), &cores) != 0) return kLoopsMax;
  return std::clamp<size_t>(CPU_COUNT(&cores) / kCoresPerLoop, 1, kLoopsMax);
}

absl::StatusOr<std::unique_ptr<Http2Server>> Http2Server::Start(const Options& options) {
  const absl::Status no_loop = absl::ResourceExhaustedError("no file descriptors are left");
  std::unique_ptr<Http2Server> server(new Http2Server(options));
  server->http_.loop = options.start_loop("http2", nullptr);
  if (server->http_.loop == nullptr) return no_loop;
  for (size_t i = 0; i < options.loops; ++i) {
    auto worker = std::make_unique<Http2Worker>();
    worker->limits = options.limits;
    worker->tracker = &server->tracker_;
    worker->rejections = options.rejections;
    worker->turn_away = options.turn_away;
    worker->new_stream = std::bind_front(&Http2Server::NewStream, server.get());
    worker->loop = options.start_loop("hf-wire", [raw = worker.get()] { raw->Sweep(); });
    if (worker->loop == nullptr) return no_loop;
    EventLoop* const loop = worker->loop.get();
    worker->scheduler.emplace(loop, [loop] { return loop->ReadClock(); });
    server->workers_.push_back(std::move(worker));
  }
  return server;
}

Http2Server::~Http2Server() { Stop(); }

void Http2Server::Stop() {
  CloseAll();
  while (!AwaitAllClosed(std::chrono::seconds(10)))
    LOG_WARN("still waiting for cancelled client requests to finish");
  if (http_.loop != nullptr) http_.loop->Stop();
  for (const auto& worker : workers_) worker->loop->Stop();
}

void Http2Server::AddConnection(Socket socket) {
  Http2Connection::Open(workers_[connections_added_++ % workers_.size()].get(), std::move(socket));
}

std::shared_ptr<Http2Stream> Http2Server::NewStream(Http2Connection* connection, int32_t id,
                                                    Http2Head head) {
  if (connection->socket().port_kind() == PortKind::kHttp || head.Find(":method") != "POST" ||
      !IsGrpcContentType(head.Find("content-type").value_or(""))) {
    return NewHttpStream(&http_, connection, id, std::move(head));
  }
  if (const TurnAway* const turn_away = connection->worker()->turn_away;
      turn_away != nullptr && turn_away->is_active)
    return std::make_shared<UnavailableCall>(connection, id, turn_away->why);
  const CallRoute& route = routes_.Find(head.Find(":path").value_or(""));
  return NewGrpcCall(route, connection, id, std::move(head));
}

}  // namespace holdfast::server
