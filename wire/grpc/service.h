// A service for clients. It names its methods once, and both our port and a server of gRPC's (the
// way from inside the process) can call them (Wire W1):
//
//   LockService() : RpcService("v3lockpb.Lock") { Serve("Lock", &LockService::Lock); }
//   grpc::ServerUnaryReactor* Lock(CallContext*, const LockRequest*, LockResponse*);
//
// Methods and reactions run on a loop that serves many connections: they must not block.
#pragma once

#include <grpcpp/impl/codegen/proto_utils.h>
#include <grpcpp/impl/codegen/server_callback_handlers.h>
#include <grpcpp/impl/service_type.h>

#include <deque>
#include <functional>
#include <memory>
#include <string>
#include <string_view>

#include "wire/grpc/binding.h"
#include "wire/grpc/call_context.h"
#include "wire/grpc/refused_stream.h"

namespace holdfast::server {

// Stands before one method, on both ways to it: the service gets no call that this has not let in.
// `request`: null if the method takes a stream. Neither function blocks.
class Doorkeeper {
 public:
  virtual ~Doorkeeper() = default;
  virtual bool LetsInAtOnce(CallContext* context,
                            const google::protobuf::Message* request) const = 0;
  // For the other calls. `done` once, on any thread: OK, or the status that the call ends with.
  using Verdict = std::function<void(grpc::Status)>;
  virtual void Consider(CallContext* context, const google::protobuf::Message* request,
                        Verdict done) const = 0;
};

struct RpcMethod {
  std::string path;  // /package.Service/Method
  bool streams_requests = false;
  std::function<std::unique_ptr<Binding>(BoundCall*)> bind;
  const Doorkeeper* doorkeeper = nullptr;  // null: every call comes in
};

class RpcService : public grpc::Service {
 public:
  const std::deque<RpcMethod>& methods() const { return methods_; }
  // Before the first call.
  void SetDoorkeeper(size_t method, const Doorkeeper* keeper) {
    methods_[method].doorkeeper = keeper;
  }

 protected:
  // `name`: with its package, as the .proto file has it.
  explicit RpcService(std::string_view name) : name_(name) {}

  template <class Self, class Request, class Response>
  void Serve(std::string_view name,
             grpc::ServerUnaryReactor* (Self::*method)(CallContext*, const Request*, Response*)) {
    Bind<UnaryBinding<Request, Response>, grpc::internal::CallbackUnaryHandler<Request, Response>>(
        name, RpcType::NORMAL_RPC, method);
  }
  template <class Self, class Request, class Response>
  void Serve(std::string_view name,
             grpc::ServerWriteReactor<Response>* (Self::*method)(CallContext*, const Request*)) {
    Bind<WriterBinding<Request, Response>,
         grpc::internal::CallbackServerStreamingHandler<Request, Response>>(
        name, RpcType::SERVER_STREAMING, method);
  }
  // Either type may be grpc::ByteBuffer, for a service that codes its messages itself.
  template <class Self, class Request, class Response>
  void Serve(std::string_view name,
             grpc::ServerBidiReactor<Request, Response>* (Self::*method)(CallContext*)) {
    Bind<BidiBinding<Request, Response>, grpc::internal::CallbackBidiHandler<Request, Response>>(
        name, RpcType::BIDI_STREAMING, method);
  }

 private:
  using RpcType = grpc::internal::RpcMethod::RpcType;
  class KeptHandler;
  // The call that a KeptHandler hands to gRPC's own handler, which passes no argument through.
  struct Arrival {
    CallContext* context = nullptr;
    grpc::Status verdict;
  };
  static Arrival& Arriving();  // of this thread

  template <class Ours, class Grpcs, class Self, class Reactor, class... Arguments>
  void Bind(std::string_view name, RpcType kind,
            Reactor* (Self::*method)(CallContext*, Arguments...)) {
    const typename Ours::Handler handler = std::bind_front(method, static_cast<Self*>(this));
    AddBoth(
        name, kind,
        [handler](BoundCall* call) { return std::unique_ptr<Binding>(new Ours(&handler, call)); },
        new Grpcs([handler](grpc::CallbackServerContext*, Arguments... arguments) -> Reactor* {
          const Arrival& call = Arriving();
          if (!call.verdict.ok()) return new RefusedStream<Reactor>(call.verdict);
          return handler(call.context, arguments...);
        }));
  }
  // Takes `grpcs`.
  void AddBoth(std::string_view name, RpcType kind, decltype(RpcMethod::bind) ours,
               grpc::internal::MethodHandler* grpcs);

  const std::string name_;
  std::deque<RpcMethod> methods_;  // gRPC keeps pointers to the paths
};

}  // namespace holdfast::server
