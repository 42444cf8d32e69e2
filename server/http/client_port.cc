#include "server/http/client_port.h"

#include <fmt/format.h>

#include <algorithm>
#include <chrono>
#include <utility>

#include "base/check.h"
#include "base/log.h"
#include "base/memory_limit.h"
#include "protocol/member_probes.h"
#include "protocol/reasons.h"
#include "wire/etcd/api_version.h"

namespace holdfast::server {
namespace {

constexpr size_t kMetricsConnectionsMax = 64;

// As JSON, a response is larger, and it has to fit into the buffers beside others.
constexpr size_t kMemoryPerJsonRange = 3;
// So many streams may have a full buffer within `memory_bytes`.
constexpr size_t kFullStreamBuffers = 1024;
// For up to this long after a pause has begun, calls still arrive and fail.
constexpr absl::Duration kPausePollInterval = absl::Milliseconds(100);

// For HTTP/1.1, and for who is still silent: gRPC's clients keep at least half of the descriptors.
size_t QuarterOf(int descriptors) { return static_cast<size_t>(descriptors) / 4; }

CallRoutes::CountsOf CountsOf(RpcMetrics* metrics) {
  if (metrics == nullptr) return nullptr;
  return std::bind_front(&RpcMetrics::Find, metrics);
}

HttpResponse Version() { return {.content_type = "application/json", .body = VersionJson()}; }

// It has the form of the gateway's errors.
HttpResponse TurnedAwayResponse(const TurnAway& turn_away) {
  return {.status = 503,
          .content_type = "application/json",
          .body = fmt::format(R"({{"error":"{0}","code":14,"message":"{0}"}})", turn_away.why),
          .ends_connection = true};
}

// A member that turns its clients away is live, but not ready.
HealthSources UnreadyWhileTurningAway(HealthSources sources, const TurnAway* turn_away) {
  sources.read = [read = std::move(sources.read), turn_away](bool serializable,
                                                             HealthSources::ReadDone done) {
    if (serializable || !turn_away->is_active) return read(serializable, std::move(done));
    std::move(done)(absl::UnavailableError(turn_away->why));
  };
  return sources;
}

}  // namespace

ClientPort::ClientPort(const Options& options)
    : runtime_(options.runtime),
      metrics_(options.metrics),
      files_(options.files),
      counts_(options.connection_counts != nullptr ? options.connection_counts : &unread_counts_),
      turn_away_{.asks_why_table_bytes = protocol::kAsksWhyTableBytes,
                 .why = fmt::format("{} for lack of disk space: use another member",
                                    protocol::PhraseOf(protocol::Reason::kMemberPaused))},
      health_(UnreadyWhileTurningAway(options.health, &turn_away_)),
      grpc_health_(options.member_id) {
  if (metrics_ != nullptr) health_.Register(metrics_);
}

ClientPort::~ClientPort() { Shutdown(absl::ZeroDuration()); }

absl::StatusOr<std::unique_ptr<ClientPort>> ClientPort::Open(const Options& options) {
  std::unique_ptr<ClientPort> port(new ClientPort(options));
  if (absl::Status status = port->StartAll(options); !status.ok()) return status;
  return port;
}

absl::StatusOr<std::vector<ClientAcceptor::Port>> ClientPort::OpenSockets(const Options& options) {
  std::vector<ClientAcceptor::Port> ports;
  const auto open = [&](std::string_view flag, std::vector<Url> urls, std::vector<Url>* bound,
                        PortKind serves) {
    for (Url& url : urls) {
      absl::StatusOr<ListenSockets> sockets = ListenSockets::Open(flag, &url);
      if (!sockets.ok()) return sockets.status();
      CHECK(!url.tls || options.tls != nullptr);
      ports.push_back({*std::move(sockets), serves, url.tls ? options.tls : nullptr});
      bound->push_back(url);
    }
    return absl::OkStatus();
  };
  absl::Status status = open(options.flag, options.urls, &bound_,
                             options.http_urls.empty() ? PortKind::kAll : PortKind::kGrpc);
  if (status.ok())
    status = open(options.http_flag, options.http_urls, &http_bound_, PortKind::kHttp);
  if (status.ok()) {
    status = open(options.metrics_flag, options.metrics_urls, &metrics_bound_, PortKind::kMetrics);
  }
  if (!status.ok()) return status;
  return ports;
}

std::vector<RpcService*> ClientPort::AllServices(const Options& options) {
  std::vector<RpcService*> services = options.services;
  services.push_back(&grpc_health_);
  return services;
}

absl::Status ClientPort::StartAll(const Options& options) {
  if (options.guard) {
    absl::Status guarded;
    for (RpcService* service : AllServices(options)) guarded.Update(options.guard(service));
    if (!guarded.ok()) return guarded;
  }
  absl::StatusOr<std::vector<ClientAcceptor::Port>> ports = OpenSockets(options);
  if (!ports.ok()) return ports.status();
  if (absl::Status status = StartHttp(options); !status.ok()) return status;
  if (metrics_ != nullptr) RegisterMetrics();
  if (options.pause_state != nullptr) FollowPause(options);
  return StartAccepting(options, *std::move(ports));
}

void ClientPort::FollowPause(const Options& options) {
  auto update = [this, state = options.pause_state,
                 rule = TurnAwayRule(options.election_timeout, runtime_->Now())]() mutable {
    SetTurningAway(rule.Update(state(), runtime_->Now()));
  };
  update();  // Before the first client is accepted.
  pause_ticker_ = std::make_unique<base::Ticker>(runtime_, kPausePollInterval, std::move(update));
}

void ClientPort::SetTurningAway(bool turns_away) {
  if (turn_away_.is_active.exchange(turns_away) == turns_away) return;
  if (!turns_away) {
    LOG_INFO("serving clients again");
    return;
  }
  LOG_WARN(
      "turning clients away, so that they use the other members. That ends when this member has "
      "disk space and has caught up, or when it finds no leader");
  http2_->CloseAll();
  http_->CloseAll();
}

absl::Status ClientPort::StartHttp(const Options& options) {
  const size_t max_body_bytes = options.max_request_bytes + kMessageOverheadBytes;
  local_ = std::make_shared<LocalChannel>(runtime_, AllServices(options), max_body_bytes,
                                          CountsOf(options.rpc_metrics));
  gateway_ = std::make_unique<Gateway>(
      Gateway::Options{.max_request_bytes = max_body_bytes,
                       .max_request_fields = options.max_request_fields,
                       .max_range_bytes = options.memory_bytes / kMemoryPerJsonRange},
      GatewayRoutes(), local_);
  workers_kv_ = std::make_unique<workers_kv::Handler>(workers_kv::Handler::Options{
      .runtime = runtime_,
      .backend = workers_kv::ChannelBackend(local_),
      .memory = std::make_shared<workers_kv::MemoryBudget>(runtime_, base::MemoryLimit())});

  const auto handler = [this](bool metrics_only) {
    return [this, metrics_only](HttpRequest request, std::shared_ptr<HttpExchange> exchange) {
      Handle(std::move(request), std::move(exchange), metrics_only);
    };
  };
  HttpServer::Options http;
  http.handler = handler(false);
  http.screen = options.screen;
  http.max_body_bytes = max_body_bytes;
  http.max_buffered_bytes = std::min(http.max_buffered_bytes, options.memory_bytes);
  http.max_arriving_bytes = std::min(http.max_arriving_bytes, options.memory_bytes);
  http.stream_buffer_bytes =
      std::min(http.stream_buffer_bytes, options.memory_bytes / kFullStreamBuffers);
  http.max_connections = std::min(http.max_connections, QuarterOf(options.fds_end));
  http.streams_body = [this](const HttpRequest& request) {
    return !workers_kv::Handler::Serves(request) && gateway_->StreamsBody(request);
  };
  http.data_body_bytes = workers_kv::Handler::BodyBytesMax;
  absl::StatusOr<std::unique_ptr<HttpServer>> started = HttpServer::Start(http);
  if (!started.ok()) return started.status();
  http_ = *std::move(started);
  if (!metrics_bound_.empty()) {
    HttpServer::Options only;
    only.handler = handler(true);
    only.max_body_bytes = 0;
    only.max_connections = kMetricsConnectionsMax;
    started = HttpServer::Start(only);
    if (!started.ok()) return started.status();
    metrics_http_ = *std::move(started);
  }
  return StartHttp2(options, http);
}

absl::Status ClientPort::StartHttp2(const Options& options, const HttpServer::Options& http) {
  Http2Server::Options http2;
  http2.services = AllServices(options);
  http2.counts_of = CountsOf(options.rpc_metrics);
  http2.http = http;
  http2.limits.max_message_bytes = http.max_body_bytes;
  http2.limits.max_request_fields = options.max_request_fields;
  http2.limits.max_bytes = std::min(http2.limits.max_bytes, options.memory_bytes);
  http2.rejections = &counts_->rejections;
  http2.turn_away = &turn_away_;
  http2.loops = Http2Server::LoopsForThisMachine();
  absl::StatusOr<std::unique_ptr<Http2Server>> started = Http2Server::Start(http2);
  if (!started.ok()) return started.status();
  http2_ = *std::move(started);
  return absl::OkStatus();
}

void ClientPort::RegisterMetrics() {
  metrics_->AddGauge("holdfast_turning_clients_away",
                     "1 while this member serves no clients, because of a pause.",
                     [this] { return turn_away_.is_active ? 1.0 : 0.0; });
  metrics_->AddGauge("holdfast_wire_connections", "Open HTTP/2 client connections.",
                     [this] { return static_cast<double>(http2_->tracker().Count()); });
  metrics_->AddGauge(
      "holdfast_wire_bytes",
      "Memory used by in-flight requests and responses on HTTP/2 client connections.",
      [this] { return static_cast<double>(http2_->tracker().bytes()); });
  metrics_->AddSamples(
      "holdfast_wire_refusals_total", "Connections and requests that the client port has rejected.",
      MetricKind::kCounter, [this] {
        std::vector<MetricSample> samples;
        for (int reason = 0; reason < Rejections::kReasonCount; ++reason) {
          const uint64_t count = counts_->rejections.count(static_cast<Rejections::Reason>(reason));
          samples.push_back(
              {{{"reason", std::string(Rejections::kNames[reason])}}, static_cast<double>(count)});
        }
        return samples;
      });
}

absl::Status ClientPort::StartAccepting(const Options& options,
                                        std::vector<ClientAcceptor::Port> ports) {
  ClientAcceptor::Options acceptor;
  acceptor.on_http2 = [this](Socket socket) { http2_->AddConnection(std::move(socket)); };
  acceptor.http2_connections = &http2_->tracker();
  acceptor.on_http1 = [this](Socket socket) { http_->Take(std::move(socket)); };
  acceptor.on_brief_http1 = [this](Socket socket) {
    http_->Take(std::move(socket), /*brief=*/true);
  };
  acceptor.on_metrics = [this](Socket socket) { metrics_http_->Take(std::move(socket)); };
  acceptor.max_undecided = std::min(acceptor.max_undecided, QuarterOf(options.fds_end));
  acceptor.fds_end = options.fds_end;
  acceptor.close_idle_http1 = [this] { return http_->CloseIdlest(); };
  acceptor.counts = counts_;
  absl::StatusOr<std::unique_ptr<ClientAcceptor>> accepting =
      ClientAcceptor::Start(acceptor, std::move(ports));
  if (!accepting.ok()) return accepting.status();
  acceptor_ = *std::move(accepting);
  return absl::OkStatus();
}

void ClientPort::Handle(HttpRequest request, std::shared_ptr<HttpExchange> exchange,
                        bool metrics_only) {
  if (request.method == "OPTIONS") return exchange->Send(OptionsResponse());
  if (!metrics_only && turn_away_.is_active &&
      (workers_kv::Handler::Serves(request) || Gateway::Serves(request.path)))
    return exchange->Send(TurnedAwayResponse(turn_away_));
  if (!metrics_only && workers_kv::Handler::Serves(request)) {
    return workers_kv_->Handle(std::move(request),
                               std::bind_front(&HttpExchange::Send, std::move(exchange)));
  }
  if (Health::Serves(request.path)) return health_.Handle(request, std::move(exchange));
  const bool reads = request.method == "GET" || request.method == "HEAD";
  const bool is_metrics = request.path == "/metrics" && metrics_ != nullptr;
  if (!reads && (is_metrics || request.path == "/version")) {
    HttpResponse response = PlainError(405, "Method Not Allowed");
    response.headers.emplace_back("Allow", "GET, HEAD");
    return exchange->Send(std::move(response));
  }
  if (request.path == "/version") return exchange->Send(Version());
  if (is_metrics) {
    return exchange->Send(
        {.content_type = std::string(kMetricsContentType), .body = metrics_->Scrape()});
  }
  if (!metrics_only && Gateway::Serves(request.path)) {
    return gateway_->Handle(request, exchange);
  }
  if (!metrics_only && files_ != nullptr) {
    if (std::optional<HttpResponse> file = files_(request)) return exchange->Send(*std::move(file));
  }
  exchange->Send(PlainError(404, "404 page not found"));
}

std::vector<HttpServer*> ClientPort::Http1Servers() const {
  std::vector<HttpServer*> servers = {http_.get(), metrics_http_.get()};
  std::erase(servers, nullptr);
  return servers;
}

void ClientPort::Drain(absl::Duration at_most) {
  const auto left = [this, deadline = runtime_->Now() + at_most] {
    return absl::ToChronoMilliseconds(deadline - runtime_->Now());
  };
  if (!draining_.exchange(true)) {
    if (pause_ticker_ != nullptr) pause_ticker_->Stop();
    if (acceptor_ != nullptr) acceptor_->Stop();
    grpc_health_.Stop();
    if (http2_ != nullptr) http2_->Drain();
    for (HttpServer* http : Http1Servers()) http->Drain();
  }
  for (HttpServer* http : Http1Servers()) http->AwaitEnd(left());
  if (http2_ != nullptr) http2_->AwaitAllClosed(left());
}

// From the outside to the inside: whoever is stopped has no callers left.
void ClientPort::Shutdown(absl::Duration grace) {
  Drain(grace);
  for (HttpServer* http : Http1Servers()) http->Stop(std::chrono::milliseconds(0));
  if (http2_ != nullptr) http2_->CloseAll();
  // A call on HTTP/2 may be waiting for a local one, so Http2Server::Stop comes last.
  if (local_ != nullptr) local_->Stop();
  if (http2_ != nullptr) http2_->Stop();
}

}  // namespace holdfast::server
