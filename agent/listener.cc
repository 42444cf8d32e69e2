#include "agent/listener.h"

#include <arpa/inet.h>
#include <sys/socket.h>

#include <algorithm>
#include <deque>
#include <set>
#include <string>
#include <utility>

#include "absl/strings/match.h"
#include "agent/accounts/accounts_api.h"
#include "agent/accounts/login_checks.h"
#include "agent/common/messages.h"
#include "agent/config/accounts_config.h"
#include "agent/serve/routes.h"
#include "agent/serve/site_routes.h"
#include "agent/serve/workers_kv_backend.h"
#include "base/log.h"
#include "base/strings.h"
#include "wire/etcd/etcd_errors.h"
#include "wire/etcd/gateway.h"
#include "wire/etcd/gateway_codec.h"
#include "wire/etcd/grpc_health.h"
#include "wire/grpc/local_call.h"
#include "wire/grpc/service.h"
#include "wire/http2/http2_server.h"
#include "workers_kv/handler.h"
#include "workers_kv/route.h"

namespace holdfast::agent {
namespace {

using server::HttpRequest;
using server::HttpResponse;

constexpr absl::Duration kReloadTlsEvery = absl::Seconds(10);
// The largest request to a site agent is a report of many prefixes.
constexpr size_t kSiteRequestBytesMax = size_t{4} << 20;
constexpr int kForbidden = 403;
constexpr int kNotFound = 404;
constexpr int kNotAllowed = 405;

// A service with one method, which treats its messages as a bidirectional stream of bytes. On the
// wire, every gRPC method has that form.
class AnyMethod final : public server::RpcService {
 public:
  using CallHandler = std::function<void(const std::shared_ptr<Call>&)>;
  // `method` is a full name as in protobuf descriptors. If it is empty, the service handles
  // whichever method an HTTP/2 call names.
  AnyMethod(std::string_view method, const ListenerConfig* listener, CallHandler on_call)
      : RpcService(method.substr(0, method.rfind('.'))),
        named_(!method.empty()),
        listener_(listener),
        on_call_(std::move(on_call)) {
    Serve(method.substr(method.rfind('.') + 1), &AnyMethod::Begin);
  }

 private:
  server::BidiReactor<grpc::ByteBuffer, grpc::ByteBuffer>* Begin(server::CallContext* context) {
    std::string path(named_ ? methods().front().path : context->Metadata(":path").value_or(""));
    const std::shared_ptr<Call> call = Call::Make(context, std::move(path), listener_);
    on_call_(call);
    return call.get();
  }

  const bool named_;
  const ListenerConfig* const listener_;
  const CallHandler on_call_;
};

bool IsProbe(const HttpRequest& request) {
  if (workers_kv::Handler::Serves(request)) return false;
  return request.path == "/livez" || request.path == "/readyz" || request.path == "/metrics" ||
         request.path == "/version";
}

// Returns true if the request may come from a web page (Agent A3). A browser names the page in the
// Origin header. A page whose own host name resolves to loopback is revealed by the Host header.
bool IsFromWebPage(const HttpRequest& request, const ListenerConfig& listener) {
  if (IsProbe(request)) return false;
  if (!request.Header("Origin").empty()) return true;
  if (workers_kv::IsFromWorkerd(request)) return false;
  const std::string_view authority = request.Header("Host");
  if (listener.is_unix() || authority.empty() || authority.starts_with('[')) return false;
  const std::string name(authority.substr(0, authority.find(':')));
  in_addr address{};
  return !absl::EqualsIgnoreCase(name, "localhost") &&
         inet_pton(AF_INET, name.c_str(), &address) != 1;
}

}  // namespace

// The HTTP/1.1 and HTTP/2 servers of a listener. If `allowed` is false, they reject every request.
class Listener::Servers {
 public:
  Servers(const Options& options, bool allowed)
      : options_(options),
        allowed_(allowed),
        on_call_([this](const std::shared_ptr<Call>& call) { HandleCall(call); }),
        any_method_("", &options.config, on_call_) {}
  ~Servers() {
    if (local_ != nullptr) local_->Stop();
  }

  absl::Status Start(server::Rejections* rejections) {
    if (serves_store()) StartGateway();
    if (allowed_ && !options_.config.accounts.empty()) {
      const absl::StatusOr<std::string> token = ReadCallerToken(options_.config);
      if (!token.ok()) return token.status();
      accounts_ = std::make_unique<AccountsApi>(options_.agent, options_.config, *token);
    }
    server::HttpServer::Options http;
    http.handler = std::bind_front(&Servers::Handle, this);
    http.screen = [this](const HttpRequest& request, server::HttpHeaders*) {
      return RejectionFor(request);
    };
    http.streams_body = [this](const HttpRequest& request) {
      return gateway_ != nullptr && !workers_kv::Handler::Serves(request) &&
             gateway_->StreamsBody(request);
    };
    if (serves_store()) http.data_body_bytes = workers_kv::Handler::BodyBytesMax;
    http.max_body_bytes = serves_store() ? kRequestBytesMax : http.max_body_bytes;
    http.max_connections = std::min<size_t>(http.max_connections, options_.fds_end / 2);
    http.max_arriving_bytes = options_.agent.workers_kv_memory->bytes_max();
    auto http1 = server::HttpServer::Start(http);
    if (!http1.ok()) return http1.status();
    http1_ = *std::move(http1);

    server::Http2Server::Options http2;
    if (allowed_) http2.services = {&health_};
    http2.other_methods = &any_method_.methods().front();
    http2.http = http;
    http2.limits.max_message_bytes = http.max_body_bytes;
    if (options_.config.is_site) {
      http2.limits.max_message_bytes = kSiteRequestBytesMax;
      http2.loops = server::Http2Server::LoopsForThisMachine();
    }
    http2.rejections = rejections;
    auto started = server::Http2Server::Start(http2);
    if (!started.ok()) return started.status();
    http2_ = *std::move(started);
    return absl::OkStatus();
  }

  server::HttpServer& http1() const { return *http1_; }
  server::Http2Server& http2() const { return *http2_; }
  server::GrpcHealth& health() { return health_; }

 private:
  bool serves_store() const { return allowed_ && !options_.config.health_only; }

  // A proxy passes on its client's headers, and takes any 200 on this path as a granted access. So
  // no header can turn the request into one for the key of that name in Workers KV.
  bool ChecksLogin(const HttpRequest& request) const {
    return accounts_ != nullptr && request.raw_path == kLoginCheckPath;
  }

  void StartGateway() {
    std::set<std::string_view> names;
    for (const server::GatewayRoute& route : server::GatewayRoutes()) names.insert(route.method);
    std::vector<server::RpcService*> services;
    services.reserve(names.size());
    for (const std::string_view name : names) {
      services.push_back(&gateway_methods_.emplace_back(name, &options_.config, on_call_));
    }
    base::Runtime* const runtime = &options_.agent.runtime;
    local_ = std::make_shared<server::LocalChannel>(runtime, services, kRequestBytesMax);
    workers_kv_ = std::make_unique<workers_kv::Handler>(workers_kv::Handler::Options{
        .runtime = runtime,
        .backend = WorkersKvBackend(options_.agent, options_.config, local_),
        .memory = options_.agent.workers_kv_memory,
        .clock = options_.agent.time.clock()});
    gateway_ = std::make_unique<server::Gateway>(
        server::Gateway::Options{.max_request_bytes = kRequestBytesMax,
                                 .max_request_fields = kAgentRequestFieldsMax},
        server::GatewayRoutes(), local_);
  }

  void HandleCall(const std::shared_ptr<Call>& call) const {
    if (serves_store()) return Route(options_.agent, call);
    if (options_.config.is_site) return RouteSiteCall(options_.agent, call);
    call->Reject(allowed_
                     ? absl::UnimplementedError("holdfast: this listener serves only health checks")
                     : server::ErrPermissionDenied());
  }

  std::optional<HttpResponse> RejectionFor(const HttpRequest& request) const {
    if (!allowed_) return server::ErrorResponse(server::ToGrpc(server::ErrPermissionDenied()));
    // A proxy passes on the headers of a browser.
    if (ChecksLogin(request)) return std::nullopt;
    if (auto refusal = workers_kv::RejectWithoutNamespace(request)) return refusal;
    if (!IsFromWebPage(request, options_.config)) return std::nullopt;
    return server::PlainError(kForbidden,
                              "holdfast: the agent rejects requests from web pages: send no Origin "
                              "header, and connect by IP address or as localhost");
  }

  void Handle(HttpRequest request, const std::shared_ptr<server::HttpExchange>& exchange) {
    if (ChecksLogin(request) || AccountsApi::Serves(request)) {
      if (accounts_ == nullptr) return exchange->Send(AccountsApi::NotOffered());
      return accounts_->Handle(request, std::bind_front(&server::HttpExchange::Send, exchange));
    }
    // A proxy takes any 200 on the path of the login check as a granted access.
    if (request.method == "OPTIONS" && request.path != kLoginCheckPath)
      return exchange->Send(server::OptionsResponse());
    if (workers_kv_ != nullptr && workers_kv::Handler::Serves(request)) {
      return workers_kv_->Handle(std::move(request),
                                 std::bind_front(&server::HttpExchange::Send, exchange));
    }
    if (gateway_ != nullptr && server::Gateway::Serves(request.path)) {
      return gateway_->Handle(request, exchange);
    }
    std::optional<HttpResponse> page =
        ServeHttpPage(options_.agent, options_.config, request.path, options_.all_callers());
    if (!page.has_value())
      return exchange->Send(server::PlainError(kNotFound, "404 page not found"));
    if (request.method != "GET" && request.method != "HEAD") {
      page = server::PlainError(kNotAllowed, "Method Not Allowed");
      page->headers.emplace_back("Allow", "GET, HEAD");
    }
    exchange->Send(*std::move(page));
  }

  const Options& options_;
  const bool allowed_;
  const AnyMethod::CallHandler on_call_;
  AnyMethod any_method_;
  server::GrpcHealth health_;
  std::deque<AnyMethod> gateway_methods_;
  std::shared_ptr<server::LocalChannel> local_;
  std::unique_ptr<server::Gateway> gateway_;
  std::unique_ptr<workers_kv::Handler> workers_kv_;
  std::unique_ptr<AccountsApi> accounts_;
  std::unique_ptr<server::HttpServer> http1_;
  std::unique_ptr<server::Http2Server> http2_;
};

Listener::Listener(Options options) : options_(std::move(options)) {}
Listener::~Listener() = default;

absl::StatusOr<std::unique_ptr<Listener>> Listener::Make(const Options& options) {
  std::unique_ptr<Listener> listener(new Listener(options));
  auto tls = OpenTls(options.config);
  if (!tls.ok()) return tls.status();
  listener->tls_ = *std::move(tls);
  listener->servers_ = std::make_unique<Servers>(listener->options_, /*allowed=*/true);
  absl::Status status = listener->servers_->Start(&listener->counts_.rejections);
  if (status.ok() && options.config.allow_users.has_value()) {
    listener->rejecting_servers_ = std::make_unique<Servers>(listener->options_, /*allowed=*/false);
    status = listener->rejecting_servers_->Start(&listener->counts_.rejections);
  }
  if (!status.ok()) return status;
  return listener;
}

void Listener::ReloadTlsLater() {
  options_.agent.timers.After(kReloadTlsEvery, [this] {
    const absl::Status status = tls_->Reload();
    if (const auto left_out = status.ok() ? std::nullopt : tls_warnings_.Allow()) {
      LOG_WARN("the listener {} keeps using its previous certificates: {}{}",
               options_.config.Address(), WithConfigFieldNames(status),
               base::SuppressedSuffix(*left_out));
    }
    ReloadTlsLater();
  });
}

Listener::Servers& Listener::ServersFor(const server::Socket& socket) const {
  const auto& allowed_users = options_.config.allow_users;
  if (!allowed_users.has_value()) return *servers_;
  ucred who{};
  socklen_t size = sizeof(who);
  const bool known = getsockopt(socket.fd(), SOL_SOCKET, SO_PEERCRED, &who, &size) == 0;
  return known && std::ranges::count(*allowed_users, who.uid) > 0 ? *servers_ : *rejecting_servers_;
}

absl::Status Listener::Accept(server::ListenSockets sockets) {
  server::ClientAcceptor::Options options;
  options.on_http2 = [this](server::Socket socket) {
    server::Http2Server& server = ServersFor(socket).http2();
    server.AddConnection(std::move(socket));
  };
  const auto to_http1 = [this](bool brief, server::Socket socket) {
    server::HttpServer& server = ServersFor(socket).http1();
    server.Take(std::move(socket), brief);
  };
  options.on_http1 = std::bind_front(to_http1, /*brief=*/false);
  options.on_brief_http1 = std::bind_front(to_http1, /*brief=*/true);
  options.http2_connections = &servers_->http2().tracker();
  options.close_idle_http1 = [this] {
    // Close connections of rejected users first, so that they take no capacity from allowed users.
    if (rejecting_servers_ != nullptr && rejecting_servers_->http2().tracker().CloseIdlest())
      return true;
    return servers_->http1().CloseIdlest();
  };
  options.who = "callers";
  options.fds_end = options_.fds_end;
  options.counts = &counts_;
  std::vector<server::ClientAcceptor::Port> ports;
  ports.push_back({.sockets = std::move(sockets), .tls = tls_});
  if (tls_ != nullptr) ReloadTlsLater();
  auto acceptor = server::ClientAcceptor::Start(options, std::move(ports));
  if (!acceptor.ok()) return acceptor.status();
  acceptor_ = *std::move(acceptor);
  return absl::OkStatus();
}

uint32_t Listener::callers() const {
  if (options_.config.health_only && !options_.config.is_site) return 0;
  return static_cast<uint32_t>(servers_->http2().tracker().Count() +
                               servers_->http1().connections());
}

void Listener::StopAccepting() { acceptor_->StopListening(); }

void Listener::Drain() {
  acceptor_->Stop();
  servers_->health().Stop();
  servers_->http2().Drain();
}

void Listener::DrainHttp1() { servers_->http1().Drain(); }

void Listener::AwaitCalls(absl::Duration deadline) {
  const base::Runtime& runtime = options_.agent.runtime;
  servers_->http1().Stop(absl::ToChronoMilliseconds(deadline - runtime.Now()));
  servers_->http2().AwaitAllClosed(absl::ToChronoMilliseconds(deadline - runtime.Now()));
}

}  // namespace holdfast::agent
