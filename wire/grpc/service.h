// The base class of gRPC services for clients. A service registers its methods once, and both the
// client port and calls from inside the process (local_call.h) can reach them (Wire W1):
//
//   LockService() : RpcService("v3lockpb.Lock") { Serve("Lock", &LockService::Lock); }
//   UnaryReactor* Lock(CallContext*, const LockRequest*, LockResponse*);
//
// Methods and reactor callbacks run on an event loop that serves many connections, so they must not
// block.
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

// Decides whether a call may reach one method, for both network and local calls. The service gets
// only the calls that its interceptor has allowed. `request` is null if the method takes a stream
// of requests. Neither function may block.
class CallInterceptor {
 public:
  virtual ~CallInterceptor() = default;
  // Returns true if the call is allowed without waiting. Otherwise the caller must use CheckAsync.
  virtual bool AllowsImmediately(CallContext* context,
                                 const google::protobuf::Message* request) const = 0;
  // CheckAsync decides the calls that AllowsImmediately did not allow. It calls `done` once, on any
  // thread, with OK or with the status that ends the call.
  using DoneCallback = std::function<void(grpc::Status)>;
  virtual void CheckAsync(CallContext* context, const google::protobuf::Message* request,
                          DoneCallback done) const = 0;
};

// One method of a service, as RpcService::Serve registers it.
struct RpcMethod {
  std::string path;  // /package.Service/Method
  bool streams_requests = false;
  // Creates the object that parses the requests of one call and passes them to the service.
  std::function<std::unique_ptr<Binding>(BoundCall*)> bind;
  const CallInterceptor* interceptor = nullptr;  // If null, every call is allowed.
};

class RpcService {
 public:
  virtual ~RpcService() = default;

  const std::deque<RpcMethod>& methods() const { return methods_; }
  // Sets the interceptor of the method at this index in methods(). Call it before the first call
  // arrives. The interceptor is not owned, and must outlive the calls.
  void SetInterceptor(size_t method, const CallInterceptor* interceptor) {
    methods_[method].interceptor = interceptor;
  }

 protected:
  // `name` is the service's name with its package, as in the .proto file.
  explicit RpcService(std::string_view name) : name_(name) {}

  // Registers `method` under `name`, its name in the .proto file. Call it in the constructor. The
  // three overloads are for unary, server-streaming and bidirectional methods. For each call,
  // `method` returns the reactor (reactor.h) through which the service finishes that call.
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
  // Either message type may be grpc::ByteBuffer, for a service that encodes and decodes its
  // messages itself.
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
