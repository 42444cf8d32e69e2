#include "wire/etcd/gateway_stream.h"

#include <atomic>
#include <functional>
#include <optional>
#include <string_view>
#include <utility>
#include <vector>

#include "wire/etcd/etcd_errors.h"
#include "wire/etcd/gateway_codec.h"
#include "wire/etcd/json_pieces.h"
#include "wire/grpc/grpc_status.h"

namespace holdfast::server {
namespace {

// Turns the responses of a call into lines. Threads: the call's callbacks.
class ResponseLines {
 public:
  ResponseLines(const google::protobuf::Descriptor* type, std::shared_ptr<HttpExchange> exchange)
      : type_(type), exchange_(std::move(exchange)) {}

  void OnResponse(LocalCall& call, const grpc::ByteBuffer& response) {
    pieces_.emplace(type_, response);
    WriteOn(call);
  }

  // Writes until the client's buffer is full. on_drained then calls this again.
  void WriteOn(LocalCall& call) {
    while (pieces_.has_value()) {
      const absl::StatusOr<bool> has_room = WritePiece();
      if (!has_room.ok()) return call.Cancel(ToGrpc(has_room.status()));
      if (!*has_room) return;
    }
    call.Next();
  }

  void OnEnd(const LocalReply& reply) {
    // An error follows a whole line, unless the call was ended to free its memory or has no client.
    const grpc::StatusCode code = reply.status.error_code();
    if (code != grpc::StatusCode::UNAVAILABLE && code != grpc::StatusCode::CANCELLED) {
      while (pieces_.has_value()) WritePiece().IgnoreError();
    }
    pieces_.reset();
    if (is_inside_line_) return exchange_->Abort();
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

  const std::shared_ptr<std::atomic<uint64_t>>& sent_bytes() const { return sent_bytes_; }

 private:
  // Returns whether the client's buffer has room for another.
  absl::StatusOr<bool> WritePiece() {
    std::string chunk = is_inside_line_ ? "" : "{\"result\":";
    const absl::Status status = pieces_->AppendNext(&chunk);
    if (!status.ok() || pieces_->done()) pieces_.reset();
    if (!status.ok()) return status;
    is_inside_line_ = pieces_.has_value();
    if (!is_inside_line_) chunk += "}\n";
    Begin();
    return exchange_->Write(std::move(chunk));
  }

  void Begin() {
    if (std::exchange(began_, true)) return;
    exchange_->Begin({.content_type = "application/json", .body = {}, .sent_bytes = sent_bytes_});
  }

  const google::protobuf::Descriptor* const type_;
  const std::shared_ptr<HttpExchange> exchange_;
  const std::shared_ptr<std::atomic<uint64_t>> sent_bytes_ =
      std::make_shared<std::atomic<uint64_t>>();
  std::optional<JsonPieces> pieces_;  // What is left of the current response.
  bool is_inside_line_ = false;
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
  LocalCallOptions terms = TermsOfRequest(request);
  terms.sent_bytes = lines->sent_bytes();
  const std::shared_ptr<LocalCall> call = channel->Open(
      options.rpc, std::move(terms), std::bind_front(&ResponseLines::OnResponse, lines),
      std::bind_front(&ResponseLines::OnEnd, lines));
  if (call == nullptr) return exchange->Send(ErrorResponse(ToGrpc(ErrStopped())));
  exchange->callbacks.on_closed = [call] { call->Cancel(); };
  exchange->callbacks.on_drained = [call, weak = std::weak_ptr(lines)] {
    call->Continue([call = call.get(), weak] {
      if (const auto strong = weak.lock()) strong->WriteOn(*call);
    });
  };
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
