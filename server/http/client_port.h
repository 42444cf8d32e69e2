// Where clients come in: gRPC and HTTP on one port, plain or under TLS, and the ports that serve
// only HTTP or only metrics. docs/internals/wire.md has the rules.
//
//   accept ──► handshake ──► HTTP/2 ──► gRPC ──► services ◄── local calls ◄──────────┐
//                      │            └──┐                                             │
//                      └──► HTTP/1.1 ──┴──► /health /livez /readyz /version /metrics /v3/ /ui/
// Threads: all.
#pragma once

#include <atomic>
#include <climits>
#include <functional>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "absl/status/status.h"
#include "absl/status/statusor.h"
#include "absl/time/time.h"
#include "base/runtime.h"
#include "base/timer.h"
#include "server/config/config.h"
#include "server/http/health.h"
#include "server/http/turn_away_rule.h"
#include "server/metrics/metrics.h"
#include "server/metrics/rpc_metrics.h"
#include "wire/etcd/gateway.h"
#include "wire/etcd/grpc_health.h"
#include "wire/grpc/local_call.h"
#include "wire/http/client_acceptor.h"
#include "wire/http/http_server.h"
#include "wire/http2/http2_server.h"
#include "wire/net/url.h"
#include "workers_kv/handler.h"

namespace holdfast::server {

// What a request may be larger than --max-request-bytes, as etcd's: so that one a little too large
// gets etcd's own refusal.
inline constexpr size_t kMessageOverheadBytes = 512 * 1024;

class ClientPort {
 public:
  struct Options {
    base::Runtime* runtime = nullptr;  // required
    std::string_view flag;             // where `urls` come from, for errors
    std::vector<Url> urls;
    std::string_view metrics_flag;
    std::vector<Url> metrics_urls;  // may be empty
    std::string_view http_flag;
    std::vector<Url> http_urls;  // not empty: HTTP is served there, and gRPC alone on `urls`
    std::shared_ptr<const TlsContext> tls;  // for every https:// URL
    std::vector<RpcService*> services;      // outlive the port
    // Gives each service its doorkeepers, the port's own too. An error keeps the port shut.
    std::function<absl::Status(RpcService*)> guard = nullptr;
    decltype(HttpServer::Options::screen) screen;
    // Answers for further paths, wherever the gateway is served; nullopt: not one of them. May be
    // null. Does not block.
    std::function<std::optional<HttpResponse>(const HttpRequest&)> files = nullptr;
    size_t max_request_bytes = 0;
    size_t max_request_fields = kRequestFieldsMax;
    size_t memory_bytes = SIZE_MAX;  // Lowers the limits on the memory of all connections.
    HealthSources health;
    RpcMetrics* rpc_metrics = nullptr;  // null: calls are not counted; outlives the port
    // The page of /metrics; null: there is none. Outlives the port.
    MetricsRegistry* metrics = nullptr;
    // Descriptors with this number or a higher one are not for clients
    // (server/http/descriptor_plan.h).
    int fds_end = INT_MAX;
    ConnectionCounts* connection_counts = nullptr;  // may be null; outlives the port
    uint64_t member_id = 0;
    // The input of TurnAwayRule. It must not block. If it is null, clients are never turned away.
    std::function<TurnAwayRule::State()> pause_state = nullptr;
    absl::Duration election_timeout = absl::Seconds(1);
  };
  // Errors as ListenSockets::Open.
  static absl::StatusOr<std::unique_ptr<ClientPort>> Open(const Options& options);
  ~ClientPort();

  const std::vector<Url>& bound() const { return bound_; }  // port 0 replaced
  const std::vector<Url>& metrics_bound() const { return metrics_bound_; }
  const std::vector<Url>& http_bound() const { return http_bound_; }
  // From this process to the services. Shutdown stops it.
  const std::shared_ptr<LocalChannel>& local_channel() const { return local_; }

  // Accepts no more connections, and tells clients to begin no more calls. Returns when the calls
  // in progress are over, or after `at_most`.
  void Drain(absl::Duration at_most);
  // Drains for `grace`, cuts what is left, and blocks until it is gone. Idempotent.
  void Shutdown(absl::Duration grace);

 private:
  explicit ClientPort(const Options& options);
  absl::Status StartAll(const Options& options);
  absl::StatusOr<std::vector<ClientAcceptor::Port>> OpenSockets(const Options& options);
  std::vector<RpcService*> AllServices(const Options& options);
  absl::Status StartHttp(const Options& options);
  absl::Status StartHttp2(const Options& options, const HttpServer::Options& http);
  absl::Status StartAccepting(const Options& options, std::vector<ClientAcceptor::Port> ports);
  void RegisterMetrics();
  void FollowPause(const Options& options);
  void SetTurningAway(bool turns_away);
  void Handle(HttpRequest request, std::shared_ptr<HttpExchange> exchange, bool metrics_only);
  std::vector<HttpServer*> Http1Servers() const;

  base::Runtime* const runtime_;
  MetricsRegistry* const metrics_;
  const decltype(Options::files) files_;
  ConnectionCounts unread_counts_;
  ConnectionCounts* const counts_;
  TurnAway turn_away_;
  Health health_;
  GrpcHealth grpc_health_;
  std::vector<Url> bound_;
  std::vector<Url> metrics_bound_;
  std::vector<Url> http_bound_;
  std::atomic<bool> draining_ = false;
  std::shared_ptr<LocalChannel> local_;
  std::unique_ptr<Gateway> gateway_;
  std::unique_ptr<workers_kv::Handler> workers_kv_;
  // Metrics ports have a server of their own, so that clients cannot take its connections away.
  std::unique_ptr<HttpServer> http_;
  std::unique_ptr<HttpServer> metrics_http_;
  std::unique_ptr<Http2Server> http2_;
  std::unique_ptr<ClientAcceptor> acceptor_;
  std::unique_ptr<base::Ticker> pause_ticker_;
};

}  // namespace holdfast::server
