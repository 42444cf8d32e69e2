// The seam (Wire W1): gRPC's reactors, which services are written against, bound to calls of ours.
//
// A reactor talks to one of gRPC's abstract classes, ServerCallbackUnary and its kin. A binding is
// such a class for one kind of method: it holds the typed messages, so that the call knows only
// bytes. It has no state of the call, and no lock.
#pragma once

#include <google/protobuf/message.h>
#include <grpcpp/support/byte_buffer.h>
#include <grpcpp/support/server_callback.h>

#include <functional>
#include <string_view>
#include <utility>

#include "absl/status/statusor.h"
#include "wire/grpc/call_context.h"
#include "wire/grpc/field_count.h"

namespace holdfast::server {

// A call as its binding sees it. Threads: all, with one read and one write at a time. No reaction
// is called from inside any of these, so they are safe under a lock.
class BoundCall : public CallContext {
 public:
  virtual void SendHead() = 0;
  virtual void Read() = 0;
  // Takes the message that the next Write or Finish sends; it is not looked at afterwards.
  virtual void Stage(const google::protobuf::MessageLite& message) = 0;
  virtual void Stage(const grpc::ByteBuffer& message) = 0;
  virtual void Write() = 0;
  virtual void Finish(grpc::Status status, bool with_message) = 0;

 protected:
  ~BoundCall() = default;
};

// Threads: the call's loop.
class Binding {
 public:
  virtual ~Binding() = default;
  // The one request, or what a read waits for. Returns the memory that it takes then, which can be
  // thirty times its size, or the error for the client.
  virtual absl::StatusOr<size_t> Parse(std::string_view message, size_t max_fields) = 0;
  // The one request; null if they come as a stream.
  virtual const google::protobuf::Message* request() const { return nullptr; }
  // Calls the service, and returns its reactor.
  virtual grpc::internal::ServerReactor* Start() = 0;
  virtual void OnHeadSent(bool ok) = 0;
  virtual void OnRead(bool /*ok*/) {}
  virtual void OnWritten(bool /*ok*/) {}

 protected:
  static absl::StatusOr<size_t> ParseInto(std::string_view bytes, size_t max_fields,
                                          google::protobuf::Message* message) {
    constexpr size_t kFieldBytes = 80;  // about what an empty nested message takes
    const absl::StatusOr<size_t> fields = CountFields(*message->GetDescriptor(), bytes, max_fields);
    if (!fields.ok()) return fields.status();
    if (!message->ParseFromArray(bytes.data(), static_cast<int>(bytes.size()))) {
      return absl::InternalError("grpc: error unmarshalling request");
    }
    return bytes.size() + *fields * kFieldBytes;
  }
  static absl::StatusOr<size_t> ParseInto(std::string_view bytes, size_t /*max_fields*/,
                                          grpc::ByteBuffer* message) {
    const grpc::Slice slice(bytes.data(), bytes.size());
    grpc::ByteBuffer(&slice, 1).Swap(message);
    return bytes.size();
  }
};

// `Arguments`: what the service's method takes after its context.
template <class Abstract, class Reactor, class... Arguments>
class BindingOf : public Binding, public Abstract {
 public:
  using Handler = std::function<Reactor*(CallContext*, Arguments...)>;
  BindingOf(const Handler* handler, BoundCall* call) : call_(call), handler_(handler) {}

  void OnHeadSent(bool ok) override { reactor_->OnSendInitialMetadataDone(ok); }
  void SendInitialMetadata() override { call_->SendHead(); }

 protected:
  Reactor* Bind(Arguments... arguments) {
    reactor_ = (*handler_)(call_, arguments...);
    this->BindReactor(reactor_);
    return reactor_;
  }

  BoundCall* const call_;
  Reactor* reactor_ = nullptr;

 private:
  // For gRPC's own count of what is outstanding, which would end calls on its threads: unused.
  grpc::internal::ServerReactor* reactor() override { return reactor_; }
  void CallOnDone() override {}

  const Handler* const handler_;
};

template <class Request, class Response>
class UnaryBinding final : public BindingOf<grpc::ServerCallbackUnary, grpc::ServerUnaryReactor,
                                            const Request*, Response*> {
 public:
  using UnaryBinding::BindingOf::BindingOf;

  absl::StatusOr<size_t> Parse(std::string_view message, size_t max_fields) override {
    return this->ParseInto(message, max_fields, &request_);
  }
  const google::protobuf::Message* request() const override { return &request_; }
  grpc::internal::ServerReactor* Start() override { return this->Bind(&request_, &response_); }
  void Finish(grpc::Status status) override {
    const bool ok = status.ok();
    if (ok) this->call_->Stage(response_);
    Response().Swap(&response_);  // a slow reader holds its answer once, not twice
    this->call_->Finish(std::move(status), ok);
  }

 private:
  Request request_;
  Response response_;
};

template <class Response, class Base>
class Writing : public Base {
 public:
  using Base::Base;

  void OnWritten(bool ok) override { this->reactor_->OnWriteDone(ok); }
  void Write(const Response* message, grpc::WriteOptions /*options*/) override {
    this->call_->Stage(*message);
    this->call_->Write();
  }
  void WriteAndFinish(const Response* message, grpc::WriteOptions /*options*/,
                      grpc::Status status) override {
    this->call_->Stage(*message);
    this->call_->Finish(std::move(status), /*with_message=*/true);
  }
  void Finish(grpc::Status status) override {
    this->call_->Finish(std::move(status), /*with_message=*/false);
  }
};

template <class Request, class Response>
class WriterBinding final
    : public Writing<Response, BindingOf<grpc::ServerCallbackWriter<Response>,
                                         grpc::ServerWriteReactor<Response>, const Request*>> {
 public:
  using WriterBinding::Writing::Writing;

  absl::StatusOr<size_t> Parse(std::string_view message, size_t max_fields) override {
    return this->ParseInto(message, max_fields, &request_);
  }
  const google::protobuf::Message* request() const override { return &request_; }
  grpc::internal::ServerReactor* Start() override { return this->Bind(&request_); }

 private:
  Request request_;
};

template <class Request, class Response>
class BidiBinding final
    : public Writing<Response, BindingOf<grpc::ServerCallbackReaderWriter<Request, Response>,
                                         grpc::ServerBidiReactor<Request, Response>>> {
 public:
  using BidiBinding::Writing::Writing;

  absl::StatusOr<size_t> Parse(std::string_view message, size_t max_fields) override {
    return this->ParseInto(message, max_fields, wanted_);
  }
  grpc::internal::ServerReactor* Start() override { return this->Bind(); }
  void OnRead(bool ok) override { this->reactor_->OnReadDone(ok); }
  void Read(Request* message) override {
    Request().Swap(message);  // the one before is no longer charged
    wanted_ = message;
    this->call_->Read();
  }

 private:
  Request* wanted_ = nullptr;
};

}  // namespace holdfast::server
