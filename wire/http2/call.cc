#include "wire/http2/call.h"

#include <fmt/format.h>

#include <algorithm>
#include <atomic>
#include <climits>
#include <optional>
#include <string>
#include <utility>

#include "base/strings.h"
#include "wire/grpc/framing.h"
#include "wire/grpc/service.h"
#include "wire/http2/connection.h"
#include "wire/http2/outgoing.h"
#include "wire/net/steady_time.h"

namespace holdfast::server {
namespace {

constexpr std::string_view kBinarySuffix = "-bin";
// Decompressing a message up to the size limit costs about as much as this many calls.
constexpr uint32_t kDecompressionCostInResets = 1000;
// How often a call's share of a shared message is recomputed. The share grows as other calls finish
// sending it.
constexpr std::chrono::seconds kShareUpdateInterval{1};

// This is etcd's message, which tells clients that nothing was done and that they can retry later.
absl::Status NoMemoryForCall() {
  return absl::ResourceExhaustedError("etcdserver: too many requests");
}

// Once the service has the call, its outcome is unknown, which UNAVAILABLE tells the client.
absl::Status NoMemoryToContinue() {
  return absl::UnavailableError(
      "too many bytes are in flight on this connection: the call was cut off, and may have taken "
      "effect");
}

class GrpcCall final : public Http2Stream,
                       public BoundCall,
                       public std::enable_shared_from_this<GrpcCall> {
 public:
  GrpcCall(const CallRoute& route, Http2Connection* connection, int32_t id, Http2Head head)
      : route_(route),
        worker_(connection->worker()),
        id_(id),
        account_(connection->account()),
        shared_state_(connection->shared_state()),
        head_(std::move(head)),
        staged_charge_(account_.get()),
        connection_(connection),
        charge_(account_.get()),
        since_(worker_->loop->now()) {
    set_caller({.certificates = account_->certificates()});
  }

  // Overrides of Http2Stream.
  void OnHead() override;
  void OnData(std::string_view bytes) override;
  void OnRequestEnd() override;
  Produced Produce(std::span<char> into) override;
  Time CheckDeadlines(Time now) override;
  void OnClosed(bool response_sent) override;

  // Overrides of CallContext.
  std::optional<std::string_view> MetadataAt(std::string_view key, size_t index) const override {
    return head_.Find(key, index);
  }
  void ForEachMetadata(MetadataVisitor visit) const override {
    for (size_t i = 0; i < head_.size(); ++i) visit(head_[i].name, head_[i].value);
  }
  absl::Duration TimeLeft() const override;
  bool IsCancelled() const override { return cancelled_; }
  std::string peer() const override { return account_->remote().ToString(); }
  std::string_view certificate_name() const override { return account_->certificate_name(); }
  void AddTrailingMetadata(std::string_view key, std::string_view value) override;
  bool HasSendCapacity() const override { return shared_state_->response_budget.HasCapacity(); }
  void WaitForSendCapacity(EventLoop::Task then) override;
  uint64_t SendProgress() const override { return progress_.load(std::memory_order_relaxed); }
  void TryCancel() override { PostReset(NGHTTP2_CANCEL); }
  // etcd's client resumes its watches after this code, but not after CANCEL.
  void CutOff(const grpc::Status& /*why*/) override { PostReset(NGHTTP2_INTERNAL_ERROR); }

  // Overrides of BoundCall.
  void SendHead() override { PostStep<&GrpcCall::OnHeadWanted>(); }
  void Read() override { PostStep<&GrpcCall::OnReadWanted>(); }
  void Stage(const google::protobuf::MessageLite& message) override;
  void Stage(const grpc::ByteBuffer& message) override { staged_ = OutgoingMessages(message); }
  void Stage(absl::Cord message) override {
    if (ChargeForStaging(message.size())) staged_.emplace(std::move(message));
  }
  void Write() override { PostStep<&GrpcCall::OnWriteWanted>(); }
  void Finish(grpc::Status status, bool with_message) override;

 private:
  // Posts `kStep` to the event loop. Any thread may call it.
  template <void (GrpcCall::*kStep)()>
  void PostStep() {
    ++posted_steps_;
    worker_->loop->Post([this] {
      (this->*kStep)();
      --posted_steps_;
      EndIfDone();
    });
  }
  // Runs work that the client has requested, within its connection's share of the loop's time.
  void RunFairly(EventLoop::Task task) {
    worker_->scheduler->Run({shared_state_, &shared_state_->work}, std::move(task));
  }
  void PostReset(uint32_t error);
  void OnHeadWanted();
  void OnReadWanted();
  void OnWriteWanted();
  void OnFinishWanted();

  absl::Status ReadHead();
  absl::Status DecodeBinaryMetadata();
  absl::Status ParseNext();
  void RunInterceptor();
  void StartService();
  void Deliver();
  void DeliverMessage();
  bool ChargeForStaging(size_t length);
  void QueueStaged();
  void SendWhatIsQueued();
  void End(grpc::Status status);
  void SendStatus();
  // Ends the call without waiting for its service.
  void Abort(const absl::Status& why);
  void RejectForMemory();
  void NotifyReactorOfEnd(bool cancelled);
  void EndIfDone();
  void StopSharing();
  void UpdateCharge();
  // Returns whether messages can still be sent and received.
  bool open() const { return connection_ != nullptr && !status_.has_value(); }

  // These are constant once the service has the call.
  const CallRoute route_;
  Http2Worker* const worker_;
  const int32_t id_;
  const std::shared_ptr<ConnectionTracker::Account> account_;
  const std::shared_ptr<SharedCallState> shared_state_;
  Http2Head head_;
  Time deadline_ = Time::max();

  // The service owns these until it posts the step that consumes them.
  std::optional<OutgoingMessages> staged_;  // nullopt if there was no memory for the message.
  ConnectionTracker::Charge staged_charge_;
  Http2Head trailers_;
  grpc::Status service_status_;
  bool finishes_with_message_ = false;
  size_t budget_taken_ = 0;

  std::atomic<int> posted_steps_ = 0;  // Steps that are posted but have not run yet.
  std::atomic<bool> cancelled_ = false;
  std::atomic<uint64_t> progress_ = 0;  // Only the event loop changes it.

  // Only the event loop uses the rest.
  Http2Connection* connection_;  // Null once the stream is closed.
  ConnectionTracker::Charge charge_;
  Time since_;  // When the request began, and later when the client last read part of the response.
  std::unique_ptr<Binding> binding_;
  ServerReactor* reactor_ = nullptr;  // Null until the service has the call.
  // Keeps the call alive while the service or the interceptor has it.
  std::shared_ptr<GrpcCall> self_;
  bool reading_ = false;
  bool writing_ = false;
  bool finished_ = false;
  bool delivering_ = false;  // Whether the delivery of the next message is queued.
  std::optional<ResponseBudget::Waiter> budget_waiter_;

  std::optional<MessageReader> in_;  // Set while the call is open.
  size_t unconsumed_ = 0;  // Received bytes for which the flow-control window was not reopened yet.
  size_t request_bytes_ = 0;  // The memory of the request that the service has.
  bool request_ended_ = false;
  const SteadyTime begun_ = SteadyNow();

  OutgoingMessages out_;
  bool head_sent_ = false;
  const void* shared_key_ = nullptr;  // This call's key in Http2Worker::sharers.
  size_t share_bytes_ = 0;
  std::optional<grpc::Status> status_;  // It is sent after out_.
};

absl::Status GrpcCall::ReadHead() {
  const Http2Limits& limits = worker_->limits;
  if (head_.too_large) {
    return absl::ResourceExhaustedError(
        fmt::format("holdfast: the metadata has more than {} bytes or {} entries",
                    limits.max_head_bytes, limits.max_headers));
  }
  if (route_.method == nullptr) {
    return absl::UnimplementedError("unknown method " +
                                    base::Printable(head_.Find(":path").value_or("")));
  }
  if (const auto text = head_.Find("grpc-timeout")) {
    const auto timeout = ParseGrpcTimeout(*text);
    if (!timeout.has_value()) {
      return absl::InternalError("malformed grpc-timeout: " + base::Printable(*text));
    }
    deadline_ = since_ + *timeout;
    connection_->ScheduleCheck(deadline_);
  }
  const std::string_view encoding = head_.Find("grpc-encoding").value_or("identity");
  const bool compressed = encoding == "gzip" || encoding == "deflate";
  if (!compressed && encoding != "identity") {
    return absl::UnimplementedError(fmt::format(
        "grpc: Decompressor is not installed for grpc-encoding \"{}\"", base::Printable(encoding)));
  }
  in_.emplace(limits.max_message_bytes, compressed);
  for (size_t i = 0; i < head_.size(); ++i) {
    if (head_[i].name.ends_with(kBinarySuffix)) return DecodeBinaryMetadata();
  }
  return absl::OkStatus();
}

absl::Status GrpcCall::DecodeBinaryMetadata() {
  Http2Head decoded;
  for (size_t i = 0; i < head_.size(); ++i) {
    const auto [name, value] = head_[i];
    if (!name.ends_with(kBinarySuffix)) {
      decoded.Add(name, value);
      continue;
    }
    // A proxy may have joined several values.
    const std::optional<std::string> bytes = DecodeBinaryValue(value.substr(0, value.find(',')));
    if (!bytes.has_value()) {
      return absl::InternalError("malformed binary metadata " + base::Printable(name));
    }
    decoded.Add(name, *bytes);
  }
  head_ = std::move(decoded);
  return absl::OkStatus();
}

void GrpcCall::OnHead() {
  route_.counts->started.Add();
  if (const absl::Status status = ReadHead(); !status.ok()) return Abort(status);
  if (account_->Full()) return RejectForMemory();
  UpdateCharge();
  binding_ = route_.method->bind(this);
  if (route_.method->streams_requests) RunInterceptor();
}

void GrpcCall::OnData(std::string_view bytes) {
  if (!open()) return;
  in_->Add(bytes);
  UpdateCharge();
  if (route_.method->streams_requests) {
    unconsumed_ += bytes.size();
    Deliver();
    // A stream whose service keeps up buffers nothing, so a lease's keepalive stream survives when
    // other calls exceed the memory limit.
    if (open() && in_->pending_bytes() > kSmallResponseBytes && account_->Full()) RejectForMemory();
    return;
  }
  if (account_->Full()) return RejectForMemory();
  connection_->Consume(id_, bytes.size());
  const absl::StatusOr<size_t> message_bytes = in_->NextMessageBytes();
  if (!message_bytes.ok()) return Abort(message_bytes.status());
  if (*message_bytes > 0 && *message_bytes < in_->pending_bytes()) {
    Abort(absl::InternalError("grpc: the request goes on behind its one message"));
  }
}

// A single request is executed only here, at the end of the stream, when a wrong length prefix has
// been detected.
void GrpcCall::OnRequestEnd() {
  request_ended_ = true;
  if (!open()) return;
  if (route_.method->streams_requests) return Deliver();
  RunFairly([this, self = shared_from_this()] {
    if (!open()) return;
    if (const absl::Status status = ParseNext(); !status.ok()) return Abort(status);
    RunInterceptor();
  });
}

// REQUIRES: a message is complete, or no more data will arrive.
absl::Status GrpcCall::ParseNext() {
  if (in_->NextMessageBytes().value_or(0) == 0) {
    return absl::InternalError("grpc: the request ends before its message does");
  }
  const absl::StatusOr<std::string_view> message = in_->Take();
  if (!message.ok()) {
    connection_->CountWaste(kDecompressionCostInResets);
    return message.status();
  }
  const absl::StatusOr<size_t> parsed_bytes =
      binding_->Parse(*message, worker_->limits.max_request_fields);
  if (!parsed_bytes.ok()) return parsed_bytes.status();
  route_.counts->CountReceived(message->size());
  request_bytes_ = *parsed_bytes;
  in_->Shrink();
  UpdateCharge();
  return absl::OkStatus();
}

void GrpcCall::RunInterceptor() {
  const CallInterceptor* const interceptor = route_.method->interceptor;
  if (interceptor == nullptr || interceptor->AllowsImmediately(this, binding_->request()))
    return StartService();
  self_ = shared_from_this();
  interceptor->CheckAsync(this, binding_->request(), [this](grpc::Status decision) {
    worker_->loop->Post([this, decision = std::move(decision)] {
      RunFairly([this, self = std::move(self_), decision] {
        if (open()) decision.ok() ? StartService() : End(decision);
      });
    });
  });
}

void GrpcCall::StartService() {
  self_ = shared_from_this();
  reactor_ = binding_->Start();
}

void GrpcCall::OnReadWanted() {
  if (!open()) return binding_->OnRead(false);
  reading_ = true;
  request_bytes_ = 0;
  UpdateCharge();
  Deliver();
}

// Opens the flow-control window for the bytes that the service has read, and for the message that
// it waits for (Wire W5).
void GrpcCall::Deliver() {
  if (!reading_ || delivering_) return;
  const absl::StatusOr<size_t> message_bytes = in_->NextMessageBytes();
  if (!message_bytes.ok()) return Abort(message_bytes.status());
  const size_t withheld =
      *message_bytes == 0 ? 0 : std::min(unconsumed_, in_->pending_bytes() - *message_bytes);
  connection_->Consume(id_, std::exchange(unconsumed_, withheld) - withheld);
  if (*message_bytes == 0 && !request_ended_) return;
  delivering_ = true;
  RunFairly([this, self = shared_from_this()] { DeliverMessage(); });
}

void GrpcCall::DeliverMessage() {
  delivering_ = false;
  if (!reading_) return;  // It was cancelled meanwhile.
  if (!open()) {
    reading_ = false;
    return binding_->OnRead(false);
  }
  const bool has_message = in_->pending_bytes() > 0;
  if (has_message) {
    if (const absl::Status status = ParseNext(); !status.ok()) return Abort(status);
  }
  reading_ = false;
  binding_->OnRead(has_message);
}

absl::Duration GrpcCall::TimeLeft() const {
  if (deadline_ == Time::max()) return absl::InfiniteDuration();
  return absl::FromChrono(deadline_ - Time::clock::now());
}

void GrpcCall::AddTrailingMetadata(std::string_view key, std::string_view value) {
  if (key.ends_with(kBinarySuffix)) return trailers_.Add(key, EncodeBinaryValue(value));
  trailers_.Add(key, value);
}

// The service has not finished the call, so it is alive until `then` has run.
void GrpcCall::WaitForSendCapacity(EventLoop::Task then) {
  worker_->loop->Post([this, then = std::move(then)]() mutable {
    if (cancelled_) return std::move(then)();
    budget_waiter_ = shared_state_->response_budget.Wait([this, then = std::move(then)]() mutable {
      budget_waiter_.reset();
      RunFairly(std::move(then));
    });
    shared_state_->response_budget.ResumeSome();
  });
}

// This does not use PostStep, because it may be called while OnDone runs.
void GrpcCall::PostReset(uint32_t error) {
  worker_->loop->Post([weak = weak_from_this(), error] {
    const auto self = weak.lock();
    if (self != nullptr && self->connection_ != nullptr) self->connection_->Reset(self->id_, error);
  });
}

// The memory is charged here instead of on the loop, because thousands of responses may be created
// before the loop runs. Returns false if the message must not be sent.
bool GrpcCall::ChargeForStaging(size_t length) {
  if (length <= kSmallResponseBytes) return true;
  if (cancelled_ || account_->Full() || length > INT_MAX) return false;
  staged_charge_.Set(length);
  return true;
}

void GrpcCall::Stage(const google::protobuf::MessageLite& message) {
  const size_t length = message.ByteSizeLong();
  if (ChargeForStaging(length)) staged_.emplace(message, length);
}

void GrpcCall::Finish(grpc::Status status, bool with_message) {
  NotifyAuditHookOfEnd(status);
  service_status_ = std::move(status);
  finishes_with_message_ = with_message;
  if (with_message && staged_.has_value() && staged_->size() > kSmallResponseBytes) {
    budget_taken_ = shared_state_->response_budget.Acquire(staged_->size());
  }
  PostStep<&GrpcCall::OnFinishWanted>();
}

void GrpcCall::OnHeadWanted() {
  if (open()) SendWhatIsQueued();
}

void GrpcCall::OnWriteWanted() {
  QueueStaged();
  writing_ = open() && !out_.CanAppend();
  if (!writing_) binding_->OnWritten(open());
}

void GrpcCall::OnFinishWanted() {
  if (finishes_with_message_) QueueStaged();
  finished_ = true;
  if (open()) End(service_status_);
}

void GrpcCall::QueueStaged() {
  std::optional<OutgoingMessages> message = std::exchange(staged_, std::nullopt);
  staged_charge_.Set(0);
  if (!open()) return;
  if (!message.has_value()) return RejectForMemory();
  if (out_.size() == 0) since_ = worker_->loop->now();
  route_.counts->CountSent(message->size());
  out_.Append(*std::move(message));
  shared_key_ = out_.shared_key();
  if (shared_key_ != nullptr) ++worker_->sharers[shared_key_];
  UpdateCharge();
  SendWhatIsQueued();
}

void GrpcCall::SendWhatIsQueued() {
  if (std::exchange(head_sent_, true)) return connection_->Resume(id_);
  connection_->SendHead(id_, {{":status", "200"}, {"content-type", "application/grpc"}},
                        /*has_body=*/true);
}

Http2Stream::Produced GrpcCall::Produce(std::span<char> into) {
  const size_t bytes = out_.Take(into);
  since_ = worker_->loop->now();
  progress_.store(SendProgress() + bytes, std::memory_order_relaxed);
  if (out_.size() > 0) return {bytes};
  StopSharing();
  UpdateCharge();
  if (std::exchange(writing_, false)) binding_->OnWritten(true);
  if (!status_.has_value()) return {bytes};
  SendStatus();
  return {bytes, Produced::kTrailers};
}

void GrpcCall::End(grpc::Status status) {
  status_ = std::move(status);
  since_ = worker_->loop->now();
  in_.reset();
  UpdateCharge();
  head_sent_ ? connection_->Resume(id_) : SendStatus();
}

// If nothing was sent before, the status goes out in a single frame, which gRPC calls
// trailers-only.
void GrpcCall::SendStatus() {
  Http2Fields fields;
  if (!head_sent_) fields = {{":status", "200"}, {"content-type", "application/grpc"}};
  const std::string code = std::to_string(status_->error_code());
  const std::string text = EscapeStatusText(status_->error_message());
  fields.push_back({"grpc-status", code});
  if (!text.empty()) fields.push_back({"grpc-message", text});
  if (status_->error_code() == grpc::StatusCode::UNIMPLEMENTED) {
    fields.push_back({"grpc-accept-encoding", "identity,deflate,gzip"});
  }
  // Skip the trailers of an aborted call, because the service may still be adding to them.
  for (size_t i = 0; !cancelled_ && i < trailers_.size(); ++i) fields.push_back(trailers_[i]);
  if (head_sent_) return connection_->SendTrailers(id_, fields);
  connection_->SendHead(id_, fields, /*has_body=*/false);
}

// Queued messages are still sent, because a status cannot follow half a message.
void GrpcCall::Abort(const absl::Status& why) {
  NotifyReactorOfEnd(/*cancelled=*/true);
  End({static_cast<grpc::StatusCode>(why.code()), std::string(why.message())});
}

void GrpcCall::RejectForMemory() {
  worker_->rejections->Record(Rejections::kBytes, account_->remote(),
                              "a call, because its connection has too many bytes in flight");
  Abort(reactor_ == nullptr ? NoMemoryForCall() : NoMemoryToContinue());
}

Http2Stream::Time GrpcCall::CheckDeadlines(Time now) {
  const Http2Limits& limits = worker_->limits;
  Time until = deadline_;
  // The stall timeout applies only to finished calls, so a slow watcher loses nothing.
  if (!open()) until = since_ + limits.stall_max;
  if (open() && reactor_ == nullptr) until = std::min(until, since_ + limits.request_max);
  if (now >= until) {
    if (open() && out_.size() == 0) {
      Abort(absl::DeadlineExceededError(until == deadline_
                                            ? "context deadline exceeded"
                                            : "timed out while receiving the request"));
    } else {
      connection_->Reset(id_);
    }
    return Time::max();
  }
  if (shared_key_ == nullptr) return until;
  share_bytes_ = out_.shared_bytes() / worker_->sharers[shared_key_];
  UpdateCharge();
  return std::min(until, now + kShareUpdateInterval);
}

void GrpcCall::OnClosed(bool response_sent) {
  connection_ = nullptr;
  const absl::Duration took = absl::FromChrono(SteadyNow() - begun_);
  route_.counts->CountEnd(response_sent ? status_->error_code() : grpc::StatusCode::CANCELLED,
                          took);
  // Another thread may still be identifying the caller of a call that was cancelled.
  if (took > route_.counts->slow_after)
    route_.counts->on_slow(status_.has_value() ? caller() : Caller(), peer(), took);
  in_.reset();
  out_.Clear();
  StopSharing();
  UpdateCharge();
  NotifyReactorOfEnd(/*cancelled=*/!response_sent);
  EndIfDone();
}

void GrpcCall::NotifyReactorOfEnd(bool cancelled) {
  if (cancelled && !cancelled_.exchange(true) && reactor_ != nullptr) reactor_->OnCancel();
  if (budget_waiter_.has_value()) shared_state_->response_budget.Remove (*budget_waiter_)();
  if (std::exchange(reading_, false)) binding_->OnRead(false);
  if (std::exchange(writing_, false)) binding_->OnWritten(false);
}

void GrpcCall::EndIfDone() {
  if (!finished_ || connection_ != nullptr || posted_steps_ > 0) return;
  const std::shared_ptr<GrpcCall> last = std::move(self_);
  reactor_->OnDone();
  shared_state_->response_budget.Release(std::exchange(budget_taken_, 0));
  shared_state_->response_budget.ResumeSome();
}

void GrpcCall::StopSharing() {
  const void* const key = std::exchange(shared_key_, nullptr);
  if (key != nullptr && --worker_->sharers[key] == 0) worker_->sharers.erase(key);
  share_bytes_ = 0;
}

void GrpcCall::UpdateCharge() {
  charge_.Set(kOverheadBytes + head_.bytes() + (in_.has_value() ? in_->held_bytes() : 0) +
              request_bytes_ + out_.own_bytes() + share_bytes_);
}

}  // namespace

std::shared_ptr<Http2Stream> NewGrpcCall(const CallRoute& route, Http2Connection* connection,
                                         int32_t id, Http2Head head) {
  return std::make_shared<GrpcCall>(route, connection, id, std::move(head));
}

}  // namespace holdfast::server
