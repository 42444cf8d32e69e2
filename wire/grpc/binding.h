// Connects a service's reactor, the object that handles one gRPC call, to the transport of that
// call (W1 in docs/internals/wire.md).
//
// A binding knows the message types of one method and owns the messages, so that the transport
// handles only bytes. It has no call state and no lock.
#pragma once

#include <google/protobuf/message.h>
#include <grpcpp/support/byte_buffer.h>

#include <functional>
#include <optional>
#include <string_view>
#include <utility>

#include "absl/status/statusor.h"
#include "wire/grpc/call_context.h"
#include "wire/grpc/field_count.h"
#include "wire/grpc/reactor.h"

namespace holdfast::server {

// The transport's side of a call, as the binding uses it. It is thread-safe, but allows only one
// read and one write at a time. No reactor callback runs inside these methods, so they are safe to
// call under a lock.
class BoundCall : public CallContext {
 public:
  // Sends the response headers, which gRPC calls initial metadata.
  virtual void SendHead() = 0;
  // Asks for the next request of a stream. The transport passes it to Binding::Parse, and then
  // calls Binding::OnRead.
  virtual void Read() = 0;
  // Sets the message that the next Write or Finish sends. `message` is not accessed after Stage
  // returns.
  virtual void Stage(const google::protobuf::MessageLite& message) = 0;
  virtual void Stage(const grpc::ByteBuffer& message) = 0;
  virtual void Stage(absl::Cord message) = 0;
  // Sends the staged message. The transport calls Binding::OnWritten when the next may be staged.
  virtual void Write() = 0;
  // Ends the call with `status`. If `with_message` is set, the staged message is sent first.
  virtual void Finish(grpc::Status status, bool with_message) = 0;

 protected:
  ~BoundCall() = default;
};

// The service's side of a call, as the transport uses it. RpcMethod::bind creates one for each
// call. The transport parses a single request before Start, and the requests of a stream after it.
class Binding {
 public:
  virtual ~Binding() = default;
  // Parses the call's single request, or the message that a read waits for. Returns an estimate of
  // the bytes of memory that the parsed message takes, which can be thirty times its encoded size,
  // or the error for the client. A message with more than `max_fields` fields, as
  // CountRequestFields counts them, is rejected before it is parsed.
  virtual absl::StatusOr<size_t> Parse(std::string_view message, size_t max_fields) = 0;
  // Returns the call's single request, or null if the method takes a stream of requests.
  virtual const google::protobuf::Message* request() const { return nullptr; }
  // Calls the service, and returns its reactor.
  virtual ServerReactor* Start() = 0;
  // The transport calls these when a read or write completes, possibly before Start has returned.
  // `ok` is false if the call has ended or, for a read, if the client has sent its last request.
  void OnRead(bool ok) { reactor_->OnReadDone(ok); }
  void OnWritten(bool ok) { reactor_->OnWriteDone(ok); }

 protected:
  static absl::StatusOr<size_t> ParseInto(std::string_view bytes, size_t max_fields,
                                          google::protobuf::Message* message) {
    constexpr size_t kFieldBytes = 80;  // Roughly the size of an empty nested message.
    // Keeps the estimate for the densest transaction below Http2Limits::max_connection_bytes.
    constexpr size_t kChargedFieldsMax = 2'000'000;
    const absl::StatusOr<size_t> fields =
        CountRequestFields(*message->GetDescriptor(), bytes, max_fields);
    if (!fields.ok()) return fields.status();
    if (!message->ParseFromArray(bytes.data(), static_cast<int>(bytes.size()))) {
      return absl::InternalError("grpc: error unmarshalling request");
    }
    return bytes.size() + (*fields < kChargedFieldsMax ? *fields : kChargedFieldsMax) * kFieldBytes;
  }
  static absl::StatusOr<size_t> ParseInto(std::string_view bytes, size_t /*max_fields*/,
                                          grpc::ByteBuffer* message) {
    const grpc::Slice slice(bytes.data(), bytes.size());
    grpc::ByteBuffer(&slice, 1).Swap(message);
    return bytes.size();
  }

  ServerReactor* reactor_ = nullptr;
};

// The common base of the bindings below, which serve unary, server-streaming and bidirectional
// methods. `Arguments` are the parameters of the service's method after its context.
template <class Request, class Response, class Reactor, class... Arguments>
class BindingOf : public Binding, private ServerReactor::Operations {
 public:
  using Handler = std::function<Reactor*(CallContext*, Arguments...)>;
  // `handler` is the service's method. Both pointers must outlive the binding.
  BindingOf(const Handler* handler, BoundCall* call) : call_(call), handler_(handler) {}

  absl::StatusOr<size_t> Parse(std::string_view message, size_t max_fields) final {
    return ParseInto(message, max_fields, wanted_);
  }

 protected:
  // Calls the service's method, and connects the reactor that it returns to this binding.
  Reactor* Bind(Arguments... arguments) {
    Reactor* const reactor = (*handler_)(call_, arguments...);
    reactor_ = reactor;
    reactor->Bind(this);
    return reactor;
  }

  BoundCall* const call_;
  Request* wanted_ = nullptr;  // The message that the next request is parsed into.

 private:
  void SendHead() final { call_->SendHead(); }
  void Read(void* request) final {
    wanted_ = static_cast<Request*>(request);
    Request().Swap(wanted_);  // Free the previous request, whose memory is no longer counted.
    call_->Read();
  }
  void Write(const void* response) final {
    call_->Stage(*static_cast<const Response*>(response));
    call_->Write();
  }
  void Finish(const void* last_response, grpc::Status status) override {
    if (last_response != nullptr) call_->Stage(*static_cast<const Response*>(last_response));
    call_->Finish(std::move(status), /*with_message=*/last_response != nullptr);
  }

  const Handler* const handler_;
};

template <class Request, class Response>
class UnaryBinding final
    : public BindingOf<Request, Response, UnaryReactor, const Request*, Response*> {
 public:
  UnaryBinding(const typename UnaryBinding::Handler* handler, BoundCall* call)
      : UnaryBinding::BindingOf(handler, call) {
    this->wanted_ = &request_;
  }

  const google::protobuf::Message* request() const override { return &request_; }
  ServerReactor* Start() override { return this->Bind(&request_, &response_); }

 private:
  void Finish(const void* /*last_response*/, grpc::Status status) override {
    const bool ok = status.ok();
    if (std::optional<absl::Cord> encoded = this->call_->TakeEncodedResponse(); ok)
      encoded.has_value() ? this->call_->Stage(*std::move(encoded)) : this->call_->Stage(response_);
    // Free the response, so that it is not held twice while a slow client reads it.
    Response().Swap(&response_);
    this->call_->Finish(std::move(status), ok);
  }

  Request request_;
  Response response_;
};

template <class Request, class Response>
class WriterBinding final
    : public BindingOf<Request, Response, WriteReactor<Response>, const Request*> {
 public:
  WriterBinding(const typename WriterBinding::Handler* handler, BoundCall* call)
      : WriterBinding::BindingOf(handler, call) {
    this->wanted_ = &request_;
  }

  const google::protobuf::Message* request() const override { return &request_; }
  ServerReactor* Start() override { return this->Bind(&request_); }

 private:
  Request request_;
};

template <class Request, class Response>
class BidiBinding final : public BindingOf<Request, Response, BidiReactor<Request, Response>> {
 public:
  using BidiBinding::BindingOf::BindingOf;

  ServerReactor* Start() override { return this->Bind(); }
};

}  // namespace holdfast::server
