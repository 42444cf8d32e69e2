#include "wire/grpc/local_call.h"

#include <fmt/format.h>
#include <grpcpp/support/slice.h>

#include <atomic>
#include <deque>
#include <optional>

#include "base/proto_buffer.h"
#include "wire/grpc/binding.h"
#include "wire/grpc/grpc_status.h"
#include "wire/grpc/service.h"

namespace holdfast::server {
namespace {

constexpr char kLocalThreadName[] = "hf-local";
// More than one, so that a large response that is turned into JSON does not delay other calls.
constexpr int kLocalThreads = 4;
// As on the network, the write of a larger response ends only when the caller is done with it, so
// that the service can account for its memory (Wire W5).
constexpr size_t kBufferedResponseBytesMax = size_t{16} << 10;

// These two use the same messages that a client of the gRPC library would report.
grpc::Status LocalTimeout() { return {grpc::StatusCode::DEADLINE_EXCEEDED, "Deadline Exceeded"}; }
grpc::Status MessageTooLarge(size_t bytes, size_t limit) {
  return {grpc::StatusCode::RESOURCE_EXHAUSTED,
          fmt::format("Received message larger than max ({} vs. {})", bytes, limit)};
}

size_t MemoryOfRequest(const grpc::ByteBuffer& request) {
  return request.Length() + sizeof(request);
}

}  // namespace

// Whatever the caller or the service starts is posted as a step. The pool runs the steps of a call
// in order and one at a time, so they need no lock.
class LocalChannel::ActiveCall final : public LocalCall,
                                       public BoundCall,
                                       public std::enable_shared_from_this<ActiveCall> {
 public:
  ActiveCall(std::shared_ptr<LocalChannel> channel, std::string_view path, LocalCallOptions options,
             OnResponse on_response, OnEnd on_end)
      : channel_(std::move(channel)),
        route_(channel_->routes_.Find(path)),
        options_(std::move(options)),
        begun_(channel_->runtime_->Now()),
        on_response_(std::move(on_response)),
        on_end_(std::move(on_end)) {
    set_caller(options_.caller);
  }

  // Overrides of LocalCall.
  void Send(grpc::ByteBuffer request) override {
    unread_bytes_ += MemoryOfRequest(request);
    Post([this, request] {
      if (!ended()) requests_.push_back(request);
    });
  }
  size_t unread_bytes() const override { return unread_bytes_; }
  void CloseRequests() override {
    Post([this] { requests_closed_ = true; });
  }
  void Next() override {
    Post([this] { caller_reads_ = true; });
  }
  void Continue(base::Runtime::Task step) override {
    Post([this, step = std::move(step)]() mutable {
      if (!ended()) std::move(step)();
    });
  }
  void Cancel(grpc::Status why) override {
    Post([this, why = std::move(why)] { Abort(why, /*by_caller=*/true); });
  }

  // Overrides of CallContext.
  std::optional<std::string_view> MetadataAt(std::string_view key, size_t index) const override {
    for (const auto& [name, value] : options_.metadata) {
      if (name == key && index-- == 0) return value;
    }
    return std::nullopt;
  }
  void ForEachMetadata(MetadataVisitor visit) const override {
    for (const auto& [name, value] : options_.metadata) visit(name, value);
  }
  absl::Duration TimeLeft() const override { return options_.timeout - elapsed(); }
  bool IsCancelled() const override { return cancelled_; }
  std::string peer() const override { return options_.peer; }
  std::string_view certificate_name() const override { return options_.certificate_name; }
  void AddTrailingMetadata(std::string_view key, std::string_view value) override {
    reply_.trailers.emplace_back(key, value);
  }
  void TryCancel() override {
    Post([this] { Abort({grpc::StatusCode::CANCELLED, "Cancelled on the server side"}); });
  }
  void CutOff(const grpc::Status& why) override {
    Post([this, why] { Abort(why); });
  }
  bool IsLocal() const override { return true; }
  uint64_t SendProgress() const override {
    return options_.sent_bytes != nullptr ? options_.sent_bytes->load() : 0;
  }

  // Overrides of BoundCall.
  void SendHead() override {}
  void Read() override {
    Post([this] { reading_ = true; });
  }
  void Stage(const google::protobuf::MessageLite& message) override {
    staged_ = base::SerializeToBuffer(message);
  }
  void Stage(const grpc::ByteBuffer& message) override { staged_ = message; }
  void Stage(absl::Cord message) override {
    auto* const owner = new absl::Cord(std::move(message));
    const absl::string_view bytes = owner->Flatten();
    const grpc::Slice slice(
        const_cast<char*>(bytes.data()), bytes.size(),
        [](void* cord) { delete static_cast<absl::Cord*>(cord); }, owner);
    staged_ = grpc::ByteBuffer(&slice, 1);
  }
  void Write() override {
    Post([this] {
      writing_ = true;
      TakeStaged();
    });
  }
  void Finish(grpc::Status status, bool with_message) override {
    NotifyAuditHookOfEnd(status);
    Post([this, status = std::move(status), with_message] {
      if (with_message) TakeStaged();
      Conclude(status);
    });
  }

 private:
  friend class LocalChannel;

  void Post(base::Runtime::Task step);
  void Begin();
  void Advance();
  void PassRequest();
  grpc::Status Parse(const grpc::ByteBuffer& request);
  void RunInterceptor();
  void StartService();
  void TakeStaged();
  void PassResponse();
  void Conclude(const grpc::Status& status);
  void Abort(const grpc::Status& why, bool by_caller = false);
  void NotifyCaller(LocalReply reply);
  void Release();
  absl::Duration elapsed() const { return channel_->runtime_->Now() - begun_; }
  // Returns whether the caller has received its status.
  bool ended() const { return on_end_ == nullptr; }

  // These are constant once the call has started.
  const std::shared_ptr<LocalChannel> channel_;
  const CallRoute route_;
  const LocalCallOptions options_;
  const absl::Duration begun_;
  uint64_t number_ = 0;

  std::atomic<int> posted_ = 0;  // Steps that have not run yet.
  std::atomic<bool> cancelled_ = false;
  std::atomic<size_t> unread_bytes_ = 0;
  grpc::ByteBuffer staged_;  // The service owns it until it posts the step that consumes it.
  LocalReply reply_;         // The same holds for its trailers.

  // Only steps use the rest.
  OnResponse on_response_;
  OnEnd on_end_;
  std::optional<base::Runtime::Alarm> alarm_;
  std::deque<grpc::ByteBuffer> requests_;
  std::optional<grpc::ByteBuffer> response_;  // The response that waits for the caller.
  std::unique_ptr<Binding> binding_;
  ServerReactor* reactor_ = nullptr;
  bool requests_closed_ = false;
  bool caller_reads_ = true;
  // Whether the interceptor or the service has the call, and will conclude it.
  bool dispatched_ = false;
  bool reading_ = false;
  bool writing_ = false;
  bool concluded_ = false;
  bool released_ = false;
};

void LocalChannel::ActiveCall::Post(base::Runtime::Task step) {
  ++posted_;
  auto job = [self = shared_from_this(), step = std::move(step)]() mutable {
    if (self->released_) return;
    std::move(step)();
    self->Advance();
    if (--self->posted_ == 0 && self->concluded_ && self->ended()) self->Release();
  };
  // The pool rejects a job only after Stop, when every call has been released.
  static_cast<void>(channel_->pool_.TryPost(std::move(job), std::to_string(number_)));
}

void LocalChannel::ActiveCall::Begin() {
  route_.counts->started.Add();
  if (route_.method == nullptr) return Abort({grpc::StatusCode::UNIMPLEMENTED, ""});
  const absl::Duration left = TimeLeft();
  if (left <= absl::ZeroDuration()) return Abort(LocalTimeout());
  if (left != absl::InfiniteDuration()) {
    alarm_ = channel_->runtime_->RunAfter(left, [weak = weak_from_this()] {
      if (const auto self = weak.lock())
        self->Post([raw = self.get()] { raw->Abort(LocalTimeout()); });
    });
  }
  binding_ = route_.method->bind(this);
  if (route_.method->streams_requests) return RunInterceptor();
  reading_ = true;
}

// Does whatever the last step has made possible.
void LocalChannel::ActiveCall::Advance() {
  if (!ended() && reading_ && (requests_closed_ || !requests_.empty())) PassRequest();
  if (!ended() && caller_reads_ && response_.has_value()) PassResponse();
  if (!ended() && caller_reads_ && std::exchange(writing_, false)) binding_->OnWritten(true);
  if (!ended() && caller_reads_ && concluded_) NotifyCaller(std::move(reply_));
  if (!ended() || reactor_ == nullptr) return;
  if (std::exchange(reading_, false)) binding_->OnRead(false);
  if (std::exchange(writing_, false)) binding_->OnWritten(false);
}

void LocalChannel::ActiveCall::PassRequest() {
  const bool has_request = !requests_.empty();
  if (has_request) {
    const grpc::Status parsed = Parse(requests_.front());
    unread_bytes_ -= MemoryOfRequest(requests_.front());
    requests_.pop_front();
    if (!parsed.ok()) return Abort(parsed);
  }
  reading_ = false;
  if (route_.method->streams_requests) return binding_->OnRead(has_request);
  if (has_request) return RunInterceptor();
  Abort({grpc::StatusCode::INTERNAL, "grpc: the request ends before its message does"});
}

grpc::Status LocalChannel::ActiveCall::Parse(const grpc::ByteBuffer& request) {
  const size_t limit = channel_->max_request_bytes_;
  if (request.Length() > limit) return MessageTooLarge(request.Length(), limit);
  grpc::Slice bytes;
  if (!request.TrySingleSlice(&bytes).ok()) {
    if (grpc::Status status = request.DumpToSingleSlice(&bytes); !status.ok()) return status;
  }
  // A caller that takes requests from outside has limited their fields already.
  const absl::StatusOr<size_t> parsed =
      binding_->Parse({reinterpret_cast<const char*>(bytes.begin()), bytes.size()}, SIZE_MAX);
  if (parsed.ok()) route_.counts->CountReceived(bytes.size());
  return ToGrpc(parsed.status());
}

void LocalChannel::ActiveCall::RunInterceptor() {
  dispatched_ = true;
  const CallInterceptor* const interceptor = route_.method->interceptor;
  if (interceptor == nullptr || interceptor->AllowsImmediately(this, binding_->request()))
    return StartService();
  interceptor->CheckAsync(this, binding_->request(), [this](grpc::Status decision) {
    Post([this, decision = std::move(decision)] {
      decision.ok() ? StartService() : Conclude(decision);
    });
  });
}

// The service also gets a call that was cancelled meanwhile, so that the audit hook sees its end.
void LocalChannel::ActiveCall::StartService() {
  reactor_ = binding_->Start();
  if (cancelled_) reactor_->OnCancel();
}

void LocalChannel::ActiveCall::TakeStaged() {
  grpc::ByteBuffer message;
  message.Swap(&staged_);
  if (!message.Valid()) return Abort({grpc::StatusCode::INTERNAL, "the response is too large"});
  route_.counts->CountSent(message.Length());
  if (message.Length() > options_.max_response_bytes) {
    return Abort(MessageTooLarge(message.Length(), options_.max_response_bytes));
  }
  if (!ended()) response_ = message;
}

void LocalChannel::ActiveCall::PassResponse() {
  if (on_response_ != nullptr) {
    caller_reads_ = false;
    on_response_(*this, *response_);
  } else {
    reply_.response = *response_;
  }
  const bool is_small = response_->Length() <= kBufferedResponseBytesMax;
  response_.reset();
  if (is_small && std::exchange(writing_, false)) binding_->OnWritten(true);
}

void LocalChannel::ActiveCall::Conclude(const grpc::Status& status) {
  concluded_ = true;
  reply_.status = status;
  const absl::Duration took = elapsed();
  route_.counts->CountEnd(status.error_code(), took);
  if (took > route_.counts->slow_after)
    route_.counts->on_slow(cancelled_ ? Caller() : caller(), peer(), took);
}

// The caller gets no trailers, because the service may still be adding to them.
void LocalChannel::ActiveCall::Abort(const grpc::Status& why, bool by_caller) {
  if (ended()) return;
  cancelled_ = true;
  if (!dispatched_) Conclude(why);
  if (reactor_ != nullptr) reactor_->OnCancel();
  NotifyCaller({.status = why, .cancelled = by_caller});
}

// The callbacks are destroyed here, so they may own the caller's end of the call.
void LocalChannel::ActiveCall::NotifyCaller(LocalReply reply) {
  if (alarm_.has_value()) channel_->runtime_->Cancel(*alarm_);
  requests_.clear();
  response_.reset();
  on_response_ = nullptr;
  std::exchange(on_end_, nullptr)(std::move(reply));
}

// The caller's handle may outlive the services, so this drops everything that belongs to them.
void LocalChannel::ActiveCall::Release() {
  released_ = true;
  if (reactor_ != nullptr) reactor_->OnDone();
  set_audit_hook(nullptr);
  binding_.reset();
  reply_.response.Clear();
  const std::lock_guard lock(channel_->mutex_);
  channel_->calls_.erase(number_);
  if (channel_->calls_.empty()) channel_->no_calls_.SignalAll();
}

LocalChannel::LocalChannel(base::Runtime* runtime, const std::vector<RpcService*>& services,
                           size_t max_request_bytes, const CallRoutes::CountsOf& counts_of)
    : runtime_(runtime),
      routes_(services, counts_of),
      max_request_bytes_(max_request_bytes),
      pool_(runtime, kLocalThreadName, kLocalThreads, SIZE_MAX, /*threads_per_caller=*/1) {}

std::shared_ptr<LocalCall> LocalChannel::Call(std::string_view path, LocalCallOptions options,
                                              grpc::ByteBuffer request, OnEnd on_end) {
  auto call = std::make_shared<ActiveCall>(shared_from_this(), path, std::move(options), nullptr,
                                           std::move(on_end));
  call->unread_bytes_ = MemoryOfRequest(request);
  call->requests_.emplace_back().Swap(&request);
  call->requests_closed_ = true;
  return Start(std::move(call));
}

std::shared_ptr<LocalCall> LocalChannel::Open(std::string_view path, LocalCallOptions options,
                                              OnResponse on_response, OnEnd on_end) {
  return Start(std::make_shared<ActiveCall>(shared_from_this(), path, std::move(options),
                                            std::move(on_response), std::move(on_end)));
}

// Posts under the lock, so that Begin runs before the step that Stop posts.
std::shared_ptr<LocalCall> LocalChannel::Start(std::shared_ptr<ActiveCall> call) {
  const std::lock_guard lock(mutex_);
  if (stopped_) return nullptr;
  call->number_ = ++last_number_;
  calls_.emplace(call->number_, call);
  call->Post([raw = call.get()] { raw->Begin(); });
  return call;
}

void LocalChannel::Stop() {
  std::unique_lock lock(mutex_);
  stopped_ = true;
  for (const auto& [number, call] : calls_) {
    call->Post([raw = call.get()] {
      raw->Abort({grpc::StatusCode::UNAVAILABLE,
                  "the server is stopping: the call was cut off, and may have taken effect"});
    });
  }
  no_calls_.Wait(&lock, [this] { return calls_.empty(); });
  lock.unlock();
  pool_.Stop();
}

}  // namespace holdfast::server
