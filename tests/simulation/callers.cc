#include "tests/simulation/callers.h"

#include <arpa/inet.h>
#include <fmt/format.h>
#include <grpcpp/create_channel.h>
#include <netinet/in.h>
#include <poll.h>
#include <sys/socket.h>

#include <array>
#include <sstream>
#include <utility>

#include "absl/strings/ascii.h"
#include "absl/strings/str_split.h"
#include "base/file.h"
#include "ctl/command_line/run.h"
#include "etcd/auth.grpc.pb.h"
#include "etcd/rpc.grpc.pb.h"
#include "holdfast/client.grpc.pb.h"
#include "tests/simulation/kernel/kernel.h"

namespace holdfast::simulation {
namespace {

namespace pb = etcdserverpb;

constexpr absl::Duration kCallTimeout = absl::Seconds(5);
constexpr int kReconnectMilliseconds = 500;

absl::Status StatusOf(const grpc::Status& status) {
  return {static_cast<absl::StatusCode>(status.error_code()), status.error_message()};
}

std::shared_ptr<grpc::Channel> ChannelTo(const std::string& address) {
  grpc::ChannelArguments arguments;
  arguments.SetInt(GRPC_ARG_INITIAL_RECONNECT_BACKOFF_MS, kReconnectMilliseconds);
  arguments.SetInt(GRPC_ARG_MAX_RECONNECT_BACKOFF_MS, kReconnectMilliseconds);
  arguments.SetInt(GRPC_ARG_USE_LOCAL_SUBCHANNEL_POOL, 1);
  arguments.SetInt(GRPC_ARG_ENABLE_RETRIES, 0);
  arguments.SetInt(GRPC_ARG_HTTP2_BDP_PROBE, 0);
  arguments.SetMaxReceiveMessageSize(-1);
  return grpc::CreateCustomChannel("ipv4:" + address, grpc::InsecureChannelCredentials(),
                                   arguments);
}

class GrpcWatch final : public WatchStream {
 public:
  ~GrpcWatch() override {
    context.TryCancel();
    for (pb::WatchResponse unread; !finished_ && Read(&unread);) {
    }
    if (!finished_) Finish().IgnoreError();
  }
  bool Read(pb::WatchResponse* response) override { return stream->Read(response); }
  void RequestProgress() override {
    pb::WatchRequest request;
    request.mutable_progress_request();
    stream->Write(request);
  }
  absl::Status Finish() final {
    finished_ = true;
    return StatusOf(stream->Finish());
  }

  grpc::ClientContext context;
  std::unique_ptr<grpc::ClientReaderWriter<pb::WatchRequest, pb::WatchResponse>> stream;

 private:
  bool finished_ = false;
};

bool AwaitSocket(int fd, short events) {
  pollfd wanted = {fd, events, 0};
  return poll(&wanted, 1, static_cast<int>(absl::ToInt64Milliseconds(kCallTimeout))) == 1;
}

// Sends `request`, and returns everything that the server sends before it closes the connection.
// Returns an empty string if sending fails or a wait times out.
std::string ExchangeBytes(const std::string& address, std::string_view request) {
  const size_t colon = address.find(':');
  sockaddr_in target = {AF_INET, htons(std::stoi(address.substr(colon + 1))), {}, {}};
  inet_pton(AF_INET, address.substr(0, colon).c_str(), &target.sin_addr);
  const base::OwnedFd fd(socket(AF_INET, SOCK_STREAM | SOCK_NONBLOCK, 0));
  (void)connect(fd.get(), reinterpret_cast<const sockaddr*>(&target), sizeof(target));
  while (!request.empty()) {
    if (!AwaitSocket(fd.get(), POLLOUT)) return "";
    const ssize_t sent = send(fd.get(), request.data(), request.size(), 0);
    if (sent < 0) return "";
    request.remove_prefix(sent);
  }
  std::string response;
  for (std::array<char, 16384> buffer; AwaitSocket(fd.get(), POLLIN);) {
    const ssize_t size = recv(fd.get(), buffer.data(), buffer.size(), 0);
    if (size <= 0) return response;
    response.append(buffer.data(), size);
  }
  return "";
}

}  // namespace

class EtcdClient::Impl {
 public:
  Impl(const std::string& address, std::string user)
      : channel(ChannelTo(address)), user_(std::move(user)) {}

  void Prepare(grpc::ClientContext* context, absl::Duration timeout) {
    if (!user_.empty() && token.empty()) LogIn(kPassword);
    if (!token.empty()) context->AddMetadata("token", token);
    if (timeout != absl::InfiniteDuration())
      context->set_deadline(absl::ToChronoTime(absl::Now() + timeout));
  }

  template <class Response, class Send>
  RpcResult<Response> Call(Send send) {
    grpc::ClientContext context;
    Prepare(&context, kCallTimeout);
    RpcResult<Response> result;
    result.status = StatusOf(send(&context, &result.response));
    if (absl::IsUnauthenticated(result.status)) token.clear();
    for (const auto& [name, value] : context.GetServerTrailingMetadata()) {
      result.trailers.emplace(std::string(name.begin(), name.end()),
                              std::string(value.begin(), value.end()));
    }
    return result;
  }

  template <class Stub, class Request, class Response>
  RpcResult<Response> Call(Stub& stub,
                           grpc::Status (Stub::*method)(grpc::ClientContext*, const Request&,
                                                        Response*),
                           const Request& request) {
    return Call<Response>([&](grpc::ClientContext* context, Response* response) {
      return (stub.*method)(context, request, response);
    });
  }

  const std::shared_ptr<grpc::Channel> channel;
  pb::KV::Stub kv{channel};
  pb::Lease::Stub leases{channel};
  pb::Watch::Stub watches{channel};
  pb::Maintenance::Stub maintenance{channel};
  v1::Sessions::Stub sessions{channel};
  std::string token;
  Moment logged_in_at;

  bool LogIn(const std::string& password) {
    const Moment began = Now();
    pb::AuthenticateRequest request;
    request.set_name(user_);
    request.set_password(password);
    pb::AuthenticateResponse response;
    grpc::ClientContext context;
    context.set_deadline(absl::ToChronoTime(absl::Now() + kCallTimeout));
    if (!pb::Auth::Stub(channel).Authenticate(&context, request, &response).ok()) return false;
    token = response.token();
    logged_in_at = began;
    return true;
  }

 private:
  const std::string user_;
};

EtcdClient::EtcdClient(const std::string& address, std::string user)
    : impl_(std::make_unique<Impl>(address, std::move(user))) {}
EtcdClient::~EtcdClient() = default;

void EtcdClient::ForgetToken() { impl_->token.clear(); }
absl::Duration EtcdClient::logged_in_at() const { return impl_->logged_in_at; }

RpcResult<pb::RangeResponse> EtcdClient::Range(const pb::RangeRequest& request) {
  return impl_->Call(impl_->kv, &pb::KV::Stub::Range, request);
}

RpcResult<pb::PutResponse> EtcdClient::Put(const pb::PutRequest& request,
                                           const std::string& request_id) {
  return impl_->Call<pb::PutResponse>([&](grpc::ClientContext* context, pb::PutResponse* response) {
    if (!request_id.empty()) context->AddMetadata("holdfast-session", request_id);
    return impl_->kv.Put(context, request, response);
  });
}

uint64_t EtcdClient::OpenSession() {
  return impl_->Call(impl_->sessions, &v1::Sessions::Stub::Open, v1::SessionOpenRequest())
      ->session();
}

void EtcdClient::CloseSession(uint64_t session) {
  v1::SessionCloseRequest request;
  request.set_session(session);
  impl_->Call(impl_->sessions, &v1::Sessions::Stub::Close, request);
}

bool EtcdClient::LogIn(const std::string& password) { return impl_->LogIn(password); }

RpcResult<pb::TxnResponse> EtcdClient::Txn(const pb::TxnRequest& request) {
  return impl_->Call(impl_->kv, &pb::KV::Stub::Txn, request);
}

RpcResult<pb::LeaseGrantResponse> EtcdClient::GrantLease(int64_t seconds, int64_t id) {
  pb::LeaseGrantRequest request;
  request.set_id(id);
  request.set_ttl(seconds);
  return impl_->Call(impl_->leases, &pb::Lease::Stub::LeaseGrant, request);
}

RpcResult<pb::LeaseRevokeResponse> EtcdClient::RevokeLease(int64_t lease) {
  pb::LeaseRevokeRequest request;
  request.set_id(lease);
  return impl_->Call(impl_->leases, &pb::Lease::Stub::LeaseRevoke, request);
}

RpcResult<pb::LeaseKeepAliveResponse> EtcdClient::KeepAlive(int64_t lease) {
  return impl_->Call<pb::LeaseKeepAliveResponse>([&](grpc::ClientContext* context, auto* response) {
    pb::LeaseKeepAliveRequest request;
    request.set_id(lease);
    const auto stream = impl_->leases.LeaseKeepAlive(context);
    const bool has_response = stream->Write(request) && stream->Read(response);
    context->TryCancel();
    const grpc::Status end = stream->Finish();
    return has_response ? grpc::Status::OK : end.ok() ? grpc::Status::CANCELLED : end;
  });
}

RpcResult<pb::HashKVResponse> EtcdClient::Hash(int64_t revision) {
  pb::HashKVRequest request;
  request.set_revision(revision);
  return impl_->Call(impl_->maintenance, &pb::Maintenance::Stub::HashKV, request);
}

std::unique_ptr<WatchStream> EtcdClient::Watch(const pb::WatchCreateRequest& request,
                                               absl::Duration lifetime) {
  auto watch = std::make_unique<GrpcWatch>();
  impl_->Prepare(&watch->context, lifetime);
  watch->stream = impl_->watches.Watch(&watch->context);
  pb::WatchRequest create;
  *create.mutable_create_request() = request;
  watch->stream->Write(create);
  return watch;
}

HttpResult CallHttp(const std::string& address, const std::string& request,
                    const std::string& headers, const std::string& body) {
  const std::string response = ExchangeBytes(
      address,
      fmt::format(
          "{} HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\nContent-Length: {}\r\n{}\r\n{}",
          request, body.size(), headers, body));
  const size_t head_end = response.find("\r\n\r\n");
  if (head_end == std::string::npos) return {};
  HttpResult result;
  result.body = response.substr(head_end + 4);
  const std::vector<std::string> lines = absl::StrSplit(response.substr(0, head_end), "\r\n");
  for (const std::string& line : lines) {
    const size_t colon = line.find(": ");
    if (colon == std::string::npos) continue;
    result.headers[absl::AsciiStrToLower(line.substr(0, colon))] = line.substr(colon + 2);
  }
  if (result.headers["content-length"] != std::to_string(result.body.size())) return {};
  result.status = std::stoi(lines.front().substr(std::string_view("HTTP/1.1 ").size()));
  return result;
}

CommandResult RunHoldfastctl(std::vector<std::string> arguments) {
  arguments.insert(arguments.begin(), "holdfastctl");
  std::vector<char*> argv;
  argv.reserve(arguments.size());
  for (std::string& argument : arguments) argv.push_back(argument.data());
  std::istringstream input;
  std::ostringstream output;
  std::ostringstream errors;
  const int code =
      ctl::RunCommandLine(static_cast<int>(argv.size()), argv.data(),
                          {input, output, errors, /*terminal=*/false, /*out_is_terminal=*/false});
  return {code, output.str(), errors.str()};
}

}  // namespace holdfast::simulation
