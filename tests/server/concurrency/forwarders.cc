// Services that forward calls to a store in another process. They let the Election and Lock
// services, which make in-process calls, run on top of that store.
#include <grpcpp/client_context.h>
#include <grpcpp/generic/generic_stub.h>

#include <memory>
#include <mutex>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "concurrency_test_util.h"
#include "tests/grpc_deadline.h"
#include "wire/grpc/service.h"

namespace holdfast::server::testing {
namespace {

using Bytes = grpc::ByteBuffer;

// The outgoing call to the store. It keeps its gRPC hold (AddHold) until a read fails, and starts
// no operation after that.
class Upstream final : public grpc::ClientBidiReactor<Bytes, Bytes> {
 public:
  explicit Upstream(BidiReactor<Bytes, Bytes>* caller) : caller_(caller) {}

  void Start(const std::shared_ptr<grpc::Channel>& store, const std::string& path,
             const CallContext& incoming) {
    incoming.ForEachMetadata([this](std::string_view key, std::string_view value) {
      context_.AddMetadata(std::string(key), std::string(value));
    });
    context_.set_deadline(GrpcDeadline(incoming.TimeLeft()));
    grpc::GenericStub(store).PrepareBidiStreamingCall(&context_, path, {}, this);
    AddHold();
    caller_->StartRead(&request_);
    ReadResponse();
    StartCall();
  }
  void PassRequest(bool has_request) {
    const std::lock_guard lock(mutex_);
    if (held_) has_request ? StartWrite(&request_) : StartWritesDone();
  }
  void ReadResponse() { StartRead(&response_); }
  void Cancel() { context_.TryCancel(); }

 private:
  void OnWriteDone(bool ok) override {
    if (ok) caller_->StartRead(&request_);
  }
  void OnReadDone(bool ok) override {
    if (ok) return caller_->StartWrite(&response_);
    {
      const std::lock_guard lock(mutex_);
      held_ = false;
    }
    RemoveHold();
  }
  void OnDone(const grpc::Status& status) override { caller_->Finish(status); }

  BidiReactor<Bytes, Bytes>* const caller_;
  grpc::ClientContext context_;
  Bytes request_;
  Bytes response_;
  std::mutex mutex_;
  bool held_ = true;
};

struct ForwardedCall final : BidiReactor<Bytes, Bytes> {
  void OnReadDone(bool ok) override { upstream.PassRequest(ok); }
  void OnWriteDone(bool /*ok*/) override { upstream.ReadResponse(); }
  void OnCancel() override { upstream.Cancel(); }
  void OnDone() override { delete this; }

  Upstream upstream{this};
};

class Forwarder final : public RpcService {
 public:
  Forwarder(const std::string& service, std::string_view method,
            std::shared_ptr<grpc::Channel> store)
      : RpcService("etcdserverpb." + service), store_(std::move(store)) {
    Serve(method, &Forwarder::Forward);
  }

 private:
  BidiReactor<Bytes, Bytes>* Forward(CallContext* context) {
    auto* const call = new ForwardedCall;
    call->upstream.Start(store_, methods().front().path, *context);
    return call;
  }

  const std::shared_ptr<grpc::Channel> store_;
};

}  // namespace

std::vector<std::unique_ptr<RpcService>> ForwardersTo(const std::shared_ptr<grpc::Channel>& store) {
  std::vector<std::unique_ptr<RpcService>> forwarders;
  for (const char* method : {"Range", "DeleteRange", "Txn"}) {
    forwarders.push_back(std::make_unique<Forwarder>("KV", method, store));
  }
  for (const char* method : {"LeaseGrant", "LeaseRevoke", "LeaseKeepAlive"}) {
    forwarders.push_back(std::make_unique<Forwarder>("Lease", method, store));
  }
  forwarders.push_back(std::make_unique<Forwarder>("Watch", "Watch", store));
  return forwarders;
}

}  // namespace holdfast::server::testing
