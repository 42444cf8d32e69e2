#include "server/concurrency/inner_watch.h"

#include <grpcpp/channel.h>
#include <grpcpp/generic/generic_stub.h>

#include <string_view>
#include <utility>

#include "absl/base/thread_annotations.h"
#include "absl/synchronization/mutex.h"
#include "base/proto_buffer.h"
#include "base/strings.h"
#include "wire/etcd/etcd_errors.h"
#include "wire/grpc/grpc_status.h"

namespace holdfast::server {
namespace {

class InnerWatchCall : public InnerWatch,
                       public grpc::ClientBidiReactor<grpc::ByteBuffer, grpc::ByteBuffer> {
 public:
  InnerWatchCall(std::shared_ptr<InnerChannel> channel, InnerChannel::Ticket ticket,
                 std::shared_ptr<grpc::ClientContext> context,
                 std::vector<etcdserverpb::WatchCreateRequest> watches, OnResponse on_response,
                 OnEnd on_end)
      : ticket_(std::move(ticket)),
        channel_(std::move(channel)),
        context_(std::move(context)),
        watches_(std::move(watches)),
        on_response_(std::move(on_response)),
        on_end_(std::move(on_end)) {}

  void Open(const std::shared_ptr<InnerWatchCall>& self) {
    self_ = self;
    grpc::GenericStub(channel_->channel())
        .PrepareBidiStreamingCall(context_.get(), "/etcdserverpb.Watch/Watch", {}, this);
    // For the reads that are started outside of reactions.
    AddHold();
    WriteNext();
    StartRead(&response_);
    StartCall();
  }

  void Next() override {
    {
      absl::MutexLock lock(&mutex_);
      if (released_) return;
      reading_ = true;
    }
    StartRead(&response_);
  }

  void Cancel() override {
    context_->TryCancel();
    bool release = false;
    {
      absl::MutexLock lock(&mutex_);
      cancelled_ = true;
      // A read that is under way ends by itself.
      release = !reading_ && !released_;
      released_ = released_ || release;
    }
    if (release) RemoveHold();
  }

 private:
  void WriteNext() {
    if (written_ == watches_.size()) return;
    etcdserverpb::WatchRequest request;
    *request.mutable_create_request() = watches_[written_++];
    request_ = base::SerializeToBuffer(request);
    StartWrite(&request_);
  }
  void OnWriteDone(bool ok) override {
    if (ok) WriteNext();
  }
  void OnReadDone(bool ok) override {
    etcdserverpb::WatchResponse response;
    if (ok && !base::ParseFromBuffer(response_, &response)) {
      context_->TryCancel();
      ok = false;
    }
    response_.Clear();
    bool release = false;
    {
      absl::MutexLock lock(&mutex_);
      reading_ = false;
      release = (!ok || cancelled_) && !released_;
      released_ = released_ || release;
    }
    if (release) {
      RemoveHold();
    } else {
      on_response_(std::move(response));
    }
  }
  void OnDone(const grpc::Status& status) override {
    absl::Status end = FromGrpc(status);
    if (end.ok()) end = absl::UnavailableError("the watch stream ended");
    on_end_(end);
    self_.reset();
  }

  const InnerChannel::Ticket ticket_;
  const std::shared_ptr<InnerChannel> channel_;
  const std::shared_ptr<grpc::ClientContext> context_;
  const std::vector<etcdserverpb::WatchCreateRequest> watches_;
  const OnResponse on_response_;
  const OnEnd on_end_;
  std::shared_ptr<InnerWatchCall> self_;
  size_t written_ = 0;
  grpc::ByteBuffer request_;   // the write under way
  grpc::ByteBuffer response_;  // the read under way
  absl::Mutex mutex_;
  bool reading_ ABSL_GUARDED_BY(mutex_) = true;  // from Open on
  bool cancelled_ ABSL_GUARDED_BY(mutex_) = false;
  bool released_ ABSL_GUARDED_BY(mutex_) = false;  // the hold
};

// Where there is no channel yet, or none any more.
class NoStream : public InnerWatch {
 public:
  void Next() override {}
  void Cancel() override {}
};

}  // namespace

std::shared_ptr<InnerWatch> InnerWatch::Start(const InnerClient& client, const CallerTerms& terms,
                                              std::vector<etcdserverpb::WatchCreateRequest> watches,
                                              OnResponse on_response, OnEnd on_end) {
  std::shared_ptr<InnerChannel> channel = client.channel();
  if (channel == nullptr) {
    on_end(InnerClient::NotReady());
    return std::make_shared<NoStream>();
  }
  const InnerChannel::Entry entry = channel->Enter();
  if (!entry) {
    on_end(InnerClient::Stopped());
    return std::make_shared<NoStream>();
  }
  auto call = std::make_shared<InnerWatchCall>(
      channel, entry.ticket(), terms.NewContext(std::chrono::milliseconds::zero()),
      std::move(watches), std::move(on_response), std::move(on_end));
  call->Open(call);
  return call;
}

absl::Status CancelStatus(const etcdserverpb::WatchResponse& response) {
  // Some reasons are written as a whole gRPC status.
  static constexpr std::string_view kText = " desc = ";
  std::string_view reason = response.cancel_reason();
  const size_t at = reason.find(kText);
  if (at != std::string_view::npos) reason.remove_prefix(at + kText.size());
  for (const absl::Status& known : {ErrPermissionDenied(), ErrInvalidAuthToken(), ErrUserEmpty()}) {
    if (reason == base::Message(known)) return known;
  }
  if (reason.empty()) reason = "the server cancelled the watch";
  return absl::FailedPreconditionError(base::ToAbsl(reason));
}

}  // namespace holdfast::server
