// A service for clients. It names its methods once, and both the client port and calls from inside
// the process (local_call.h) can reach them (Wire W1):
//
//   LockService() : RpcService("v3lockpb.Lock") { Serve("Lock", &LockService::Lock); }
//   UnaryReactor* Lock(CallContext*, const LockRequest*, LockResponse*);
//
// Methods and reactions run on a loop that serves many connections: they must not block.
#pragma once

#include <deque>
#include <functional>
#include <memory>
#include <string>
#include <string_view>
#include <utility>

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

class RpcService {
 public:
  virtual ~RpcService() = default;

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
             UnaryReactor* (Self::*method)(CallContext*, const Request*, Response*)) {
    Add<UnaryBinding<Request, Response>>(name, /*streams_requests=*/false, method);
  }
  template <class Self, class Request, class Response>
  void Serve(std::string_view name,
             WriteReactor<Response>* (Self::*method)(CallContext*, const Request*)) {
    Add<WriterBinding<Request, Response>>(name, /*streams_requests=*/false, method);
  }
  // Either type may be grpc::ByteBuffer, for a service that codes its messages itself.
  template <class Self, class Request, class Response>
  void Serve(std::string_view name, BidiReactor<Request, Response>* (Self::*method)(CallContext*)) {
    Add<BidiBinding<Request, Response>>(name, /*streams_requests=*/true, method);
  }

 private:
  template <class MethodBinding, class Self, class Reactor, class... Arguments>
  void Add(std::string_view name, bool streams_requests,
           Reactor* (Self::*method)(CallContext*, Arguments...)) {
    typename MethodBinding::Handler handler = std::bind_front(method, static_cast<Self*>(this));
    auto bind = [handler = std::move(handler)](BoundCall* call) {
      return std::unique_ptr<Binding>(new MethodBinding(&handler, call));
    };
    methods_.push_back({.path = "/" + name_ + "/" + std::string(name),
                        .streams_requests = streams_requests,
                        .bind = std::move(bind)});
  }

  const std::string name_;
  std::deque<RpcMethod> methods_;
};

}  // namespace holdfast::server
