#include "wire/etcd/gateway.h"

#include <fmt/format.h>

#include <algorithm>
#include <map>
#include <utility>

#include "base/check.h"
#include "base/proto_buffer.h"
#include "base/strings.h"
#include "etcd/auth.pb.h"
#include "etcd/election.pb.h"
#include "etcd/lock.pb.h"
#include "etcd/rpc.pb.h"
#include "holdfast/access.pb.h"
#include "holdfast/changes.pb.h"
#include "holdfast/overview.pb.h"
#include "holdfast/rollouts.pb.h"
#include "wire/etcd/etcd_errors.h"
#include "wire/etcd/gateway_codec.h"
#include "wire/etcd/gateway_stream.h"
#include "wire/etcd/shorten_range.h"
#include "wire/grpc/grpc_status.h"

namespace holdfast::server {
namespace {

// Descriptors are found by name, which alone would not link their files in.
void LinkDescriptors() {
  static_cast<void>(etcdserverpb::RangeRequest::descriptor());
  static_cast<void>(etcdserverpb::AuthStatusRequest::descriptor());
  static_cast<void>(v3electionpb::LeaderRequest::descriptor());
  static_cast<void>(v3lockpb::LockRequest::descriptor());
  static_cast<void>(v1::HistoryRequest::descriptor());
  static_cast<void>(v1::OverviewRequest::descriptor());
  static_cast<void>(v1::SteerRequest::descriptor());
  static_cast<void>(v1::WhoAmIRequest::descriptor());
}

bool HasLimit(grpc::ByteBuffer range) {
  etcdserverpb::RangeRequest request;
  return base::ParseFromBuffer(range, &request) && request.limit() > 0;
}

HttpResponse UnaryResponse(const google::protobuf::Descriptor* type, const LocalReply& reply) {
  HttpResponse response;
  if (reply.status.ok()) {
    absl::StatusOr<std::string> json = GrpcToJson(type, reply.response);
    if (!json.ok()) return ErrorResponse(ToGrpc(json.status()));
    response = {.content_type = "application/json", .body = *std::move(json)};
  } else {
    response = ErrorResponse(reply.status);
  }
  // What Holdfast's services add to their responses, such as the age of the data, sorted by name.
  const std::multimap<std::string, std::string> trailers(reply.trailers.begin(),
                                                         reply.trailers.end());
  for (const auto& [name, value] : trailers) {
    if (name.starts_with("holdfast-"))
      response.headers.emplace_back("Grpc-Metadata-" + name, value);
  }
  return response;
}

}  // namespace

Gateway::Gateway(const Options& options, const std::vector<GatewayRoute>& routes,
                 std::shared_ptr<LocalChannel> channel)
    : options_(options), channel_(std::move(channel)) {
  LinkDescriptors();
  for (const GatewayRoute& route : routes) {
    const google::protobuf::MethodDescriptor* method =
        google::protobuf::DescriptorPool::generated_pool()->FindMethodByName(
            std::string(route.method));
    CHECK_MSG(method != nullptr, std::string(route.method));
    targets_[std::string(route.path)] = {
        method, fmt::format("/{}/{}", method->service()->full_name(), method->name()),
        route.outlives_body};
  }
}

const Gateway::Target* Gateway::Find(std::string_view path) const {
  const auto it = targets_.find(base::ToAbsl(path));
  return it == targets_.end() ? nullptr : &it->second;
}

bool Gateway::StreamsBody(const HttpRequest& request) const {
  const Target* target = Find(request.path);
  return target != nullptr && request.method == "POST" && target->method->client_streaming();
}

void Gateway::Handle(const HttpRequest& request, const std::shared_ptr<HttpExchange>& exchange) {
  const Target* target = Find(request.path);
  if (target == nullptr) return exchange->Send(PlainError(404, "Not Found"));
  if (request.method != "POST") {
    HttpResponse response = PlainError(405, "Method Not Allowed");
    response.headers.emplace_back("Allow", "POST");
    return exchange->Send(std::move(response));
  }
  if (!target->method->server_streaming()) return CallUnary(*target, request, exchange);
  StartGatewayStream({.method = target->method,
                      .rpc = target->rpc,
                      .outlives_body = target->outlives_body,
                      .max_request_bytes = options_.max_request_bytes},
                     channel_.get(), request, exchange);
}

void Gateway::CallUnary(const Target& target, const HttpRequest& request,
                        const std::shared_ptr<HttpExchange>& exchange) {
  absl::StatusOr<grpc::ByteBuffer> message =
      JsonToGrpc(target.method->input_type(), request.body, options_.max_request_fields);
  if (!message.ok()) return exchange->Send(ErrorResponse(ToGrpc(message.status())));
  LocalCallOptions terms = TermsOfRequest(request);
  size_t shorten_to = SIZE_MAX;
  if (target.method->output_type() == etcdserverpb::RangeResponse::descriptor()) {
    terms.max_response_bytes = std::min(terms.max_response_bytes, options_.max_range_bytes);
    if (HasLimit(*message)) std::swap(shorten_to, terms.max_response_bytes);
  }
  const std::shared_ptr<LocalCall> call =
      channel_->Call(target.rpc, std::move(terms), *std::move(message),
                     [exchange, type = target.method->output_type(), shorten_to](LocalReply reply) {
                       if (reply.response.Valid())
                         reply.response = ShortenRangeResponse(reply.response, shorten_to);
                       exchange->Send(UnaryResponse(type, reply));
                     });
  if (call == nullptr) return exchange->Send(ErrorResponse(ToGrpc(ErrStopped())));
  // A client that leaves ends what waits for it: a lock must not be taken for nobody.
  exchange->callbacks.on_closed = [call] { call->Cancel(); };
}

}  // namespace holdfast::server
