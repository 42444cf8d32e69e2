#include "server/concurrency/inner_client.h"

#include <grpcpp/channel.h>
#include <grpcpp/generic/generic_stub.h>

#include <utility>

#include "base/check.h"
#include "base/proto_buffer.h"
#include "wire/grpc/grpc_status.h"

namespace holdfast::server {
namespace {

absl::Status Unreadable() { return absl::InternalError("holdfast: cannot parse a response"); }

// Lives from StartCall to OnDone, by itself.
class KeepAliveCall : public grpc::ClientBidiReactor<grpc::ByteBuffer, grpc::ByteBuffer> {
 public:
  using Done = InnerClient::Done<etcdserverpb::LeaseKeepAliveResponse>;

  KeepAliveCall(std::shared_ptr<InnerChannel> channel, InnerChannel::Ticket ticket,
                std::shared_ptr<grpc::ClientContext> context, int64_t lease, Done done)
      : ticket_(std::move(ticket)),
        channel_(std::move(channel)),
        context_(std::move(context)),
        done_(std::move(done)) {
    etcdserverpb::LeaseKeepAliveRequest request;
    request.set_id(lease);
    request_ = base::SerializeToBuffer(request);
  }
  void Start() {
    grpc::GenericStub(channel_->channel())
        .PrepareBidiStreamingCall(context_.get(), "/etcdserverpb.Lease/LeaseKeepAlive", {}, this);
    StartWriteLast(&request_, grpc::WriteOptions());
    StartRead(&response_);
    StartCall();
  }

  void OnReadDone(bool ok) override {
    answered_ = answered_ || ok;
    // The end of the stream is of no interest, but it has to be read before its status comes.
    if (ok) context_->TryCancel();
  }
  void OnDone(const grpc::Status& status) override {
    absl::Status result = answered_ ? absl::OkStatus() : FromGrpc(status);
    if (!answered_ && result.ok()) result = absl::UnavailableError("the stream ended early");
    etcdserverpb::LeaseKeepAliveResponse response;
    if (answered_ && !base::ParseFromBuffer(response_, &response)) result = Unreadable();
    done_(result, &response);
    delete this;
  }

 private:
  const InnerChannel::Ticket ticket_;
  const std::shared_ptr<InnerChannel> channel_;
  const std::shared_ptr<grpc::ClientContext> context_;
  const Done done_;
  grpc::ByteBuffer request_;
  grpc::ByteBuffer response_;
  bool answered_ = false;
};

}  // namespace

void InnerClient::SetChannel(std::shared_ptr<InnerChannel> channel) {
  absl::MutexLock lock(&mutex_);
  CHECK(channel_ == nullptr);
  channel_ = std::move(channel);
}

std::shared_ptr<InnerChannel> InnerClient::channel() const {
  absl::MutexLock lock(&mutex_);
  return channel_;
}

absl::Status InnerClient::NotReady() {
  return absl::UnavailableError("holdfast: the member is starting");
}

absl::Status InnerClient::Stopped() {
  return absl::FailedPreconditionError("holdfast: the member has stopped");
}

template <class Response>
InnerClient::Call InnerClient::Start(const char* path, const CallerTerms& terms,
                                     const google::protobuf::MessageLite& request,
                                     Done<Response> done) {
  struct Messages {
    InnerChannel::Ticket ticket;
    std::shared_ptr<InnerChannel> channel;
    Call context;
    grpc::ByteBuffer request;
    grpc::ByteBuffer response_bytes;
    Response response;
  };
  auto call = std::make_shared<Messages>();
  call->channel = channel();
  call->context = terms.NewContext(kCallMax);
  if (call->channel == nullptr) {
    done(NotReady(), &call->response);
    return call->context;
  }
  const InnerChannel::Entry entry = call->channel->Enter();
  if (!entry) {
    done(Stopped(), &call->response);
    return call->context;
  }
  call->ticket = entry.ticket();
  call->request = base::SerializeToBuffer(request);
  const auto finish = [call, done](const grpc::Status& status) {
    const bool unreadable =
        status.ok() && !base::ParseFromBuffer(call->response_bytes, &call->response);
    done(unreadable ? Unreadable() : FromGrpc(status), &call->response);
  };
  grpc::GenericStub(entry.channel())
      .UnaryCall(call->context.get(), path, {}, &call->request, &call->response_bytes, finish);
  return call->context;
}

InnerClient::Call InnerClient::Range(const CallerTerms& terms,
                                     const etcdserverpb::RangeRequest& request,
                                     Done<etcdserverpb::RangeResponse> done) {
  return Start("/etcdserverpb.KV/Range", terms, request, std::move(done));
}
InnerClient::Call InnerClient::DeleteRange(const CallerTerms& terms,
                                           const etcdserverpb::DeleteRangeRequest& request,
                                           Done<etcdserverpb::DeleteRangeResponse> done) {
  return Start("/etcdserverpb.KV/DeleteRange", terms, request, std::move(done));
}
InnerClient::Call InnerClient::Txn(const CallerTerms& terms,
                                   const etcdserverpb::TxnRequest& request,
                                   Done<etcdserverpb::TxnResponse> done) {
  return Start("/etcdserverpb.KV/Txn", terms, request, std::move(done));
}
InnerClient::Call InnerClient::Grant(const CallerTerms& terms,
                                     const etcdserverpb::LeaseGrantRequest& request,
                                     Done<etcdserverpb::LeaseGrantResponse> done) {
  return Start("/etcdserverpb.Lease/LeaseGrant", terms, request, std::move(done));
}
InnerClient::Call InnerClient::Revoke(const CallerTerms& terms,
                                      const etcdserverpb::LeaseRevokeRequest& request,
                                      Done<etcdserverpb::LeaseRevokeResponse> done) {
  return Start("/etcdserverpb.Lease/LeaseRevoke", terms, request, std::move(done));
}

InnerClient::Call InnerClient::KeepAliveOnce(const CallerTerms& terms, int64_t lease,
                                             Done<etcdserverpb::LeaseKeepAliveResponse> done) {
  std::shared_ptr<InnerChannel> open = channel();
  Call context = terms.NewContext(kCallMax);
  if (open == nullptr) {
    etcdserverpb::LeaseKeepAliveResponse none;
    done(NotReady(), &none);
    return context;
  }
  const InnerChannel::Entry entry = open->Enter();
  if (!entry) {
    etcdserverpb::LeaseKeepAliveResponse none;
    done(Stopped(), &none);
    return context;
  }
  (new KeepAliveCall(open, entry.ticket(), context, lease, std::move(done)))->Start();
  return context;
}

}  // namespace holdfast::server
