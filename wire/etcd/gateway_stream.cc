#include "wire/etcd/gateway_stream.h"

#include <functional>
#include <string_view>
#include <utility>
#include <vector>

#include "wire/etcd/etcd_errors.h"
#include "wire/etcd/gateway_codec.h"
#include "wire/grpc/grpc_status.h"

namespace holdfast::server {
namespace {

// Turns the responses of a call into lines. Threads: the call's callbacks.
class ResponseLines {
 public:
  ResponseLines(const google::protobuf::Descriptor* type, std::shared_ptr<HttpExchange> exchange)
      : type_(type), exchange_(std::move(exchange)) {}

  void OnResponse(LocalCall& call, const grpc::ByteBuffer& response) {
    const absl::StatusOr<std::string> json = GrpcToJson(type_, response);
    if (!json.ok()) return call.Cancel(ToGrpc(json.status()));
    Begin();
    // Otherwise on_drained asks for the next response.
    if (exchange_->Write("{\"result\":" + *json + "}\n")) call.Next();
  }

  void OnEnd(const LocalReply& reply) {
    if (!reply.status.ok() && !began_) {
      HttpResponse response = ErrorResponse(reply.status);
      // A request that cannot be read is reported as in a unary call, as grpc-gateway does.
      if (!reply.cancelled) response.body = StreamErrorLine(reply.status);
      return exchange_->Send(std::move(response));
    }
    Begin();
    if (!reply.status.ok()) exchange_->Write(StreamErrorLine(reply.status));
    exchange_->End();
  }

 private:
  void Begin() {
    if (std::exchange(began_, true)) return;
    exchange_->Begin({.content_type = "application/json", .body = {}});
  }

  const google::protobuf::Descriptor* const type_;
  const std::shared_ptr<HttpExchange> exchange_;
  bool began_ = false;
};

// Sends all of the objects, or none.
absl::Status SendObjects(const GatewayStreamOptions& options,
                         const std::vector<std::string>& objects, bool last, LocalCall* call) {
  std::vector<grpc::ByteBuffer> requests;
  size_t waiting_bytes = call->unread_bytes();
  for (const std::string& json : objects) {
    const absl::StatusOr<grpc::ByteBuffer> request = JsonToGrpc(options.method->input_type(), json);
    if (!request.ok()) return request.status();
    waiting_bytes += request->Length() + sizeof(grpc::ByteBuffer);
    if (waiting_bytes > options.max_request_bytes) {
      return absl::ResourceExhaustedError("the request arrives faster than it can be handled");
    }
    requests.push_back(*request);
  }
  for (const grpc::ByteBuffer& request : requests) call->Send(request);
  if (last && !options.outlives_body) call->CloseRequests();
  return absl::OkStatus();
}

}  // namespace

void StartGatewayStream(const GatewayStreamOptions& options, LocalChannel* channel,
                        const HttpRequest& request, const std::shared_ptr<HttpExchange>& exchange) {
  const auto lines = std::make_shared<ResponseLines>(options.method->output_type(), exchange);
  const std::shared_ptr<LocalCall> call = channel->Open(
      options.rpc, TermsOfRequest(request), std::bind_front(&ResponseLines::OnResponse, lines),
      std::bind_front(&ResponseLines::OnEnd, lines));
  if (call == nullptr) return exchange->Send(ErrorResponse(ToGrpc(ErrStopped())));
  exchange->callbacks.on_closed = [call] { call->Cancel(); };
  exchange->callbacks.on_drained = [call] { call->Next(); };
  if (!options.method->client_streaming()) {
    const absl::Status status = SendObjects(options, {request.body}, /*last=*/true, call.get());
    if (!status.ok()) call->Cancel(ToGrpc(status));
    return;
  }
  exchange->callbacks.on_body = [call, options, splitter = JsonSplitter(options.max_request_bytes)](
                                    std::string_view piece, bool last) mutable {
    std::vector<std::string> objects;
    absl::Status status = splitter.Add(piece, &objects);
    if (status.ok() && last) status = splitter.End();
    if (status.ok()) status = SendObjects(options, objects, last, call.get());
    if (!status.ok()) call->Cancel(ToGrpc(status));
    return status.ok();
  };
}

}  // namespace holdfast::server
