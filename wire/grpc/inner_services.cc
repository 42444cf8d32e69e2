#include "wire/grpc/inner_services.h"

#include <atomic>
#include <cstdint>
#include <memory>
#include <optional>
#include <utility>

#include "absl/strings/str_replace.h"
#include "base/proto_buffer.h"
#include "wire/grpc/deadline.h"
#include "wire/grpc/relay.h"

namespace holdfast::server {
namespace {

// One call. To gRPC, every kind of method is a stream of bytes in both directions. Deletes itself.
//
// The doorkeeper may let the call in later and on another thread. So passing on a cancellation and
// finishing each wait for two events, one of which is that the service's reactor is bound.
class InnerCall final : public grpc::ServerGenericBidiReactor, private BoundCall {
 public:
  InnerCall(grpc::CallbackServerContext* context, const RpcMethod* method, CallCounts* counts)
      : context_(context),
        method_(method),
        counts_(counts),
        relay_(Relay::Decode(MetadataAt(kRelayKey, 0).value_or(""))),
        binding_(method->bind(this)) {
    if (relay_.has_value()) set_caller(relay_->caller);
    counts_->started.Add();
    method_->streams_requests ? AskDoorkeeper() : StartRead(&in_);
  }

 private:
  // gRPC's reactions.
  void OnReadDone(bool ok) override {
    // The gateway always sends a message, so a call that lacks one was cancelled.
    const grpc::Status parsed = ok ? Parse() : grpc::Status::CANCELLED;
    if (method_->streams_requests) return binding_->OnRead(parsed.ok());
    parsed.ok() ? AskDoorkeeper() : End(parsed);
  }
  void OnWriteDone(bool ok) override {
    out_.Clear();
    binding_->OnWritten(ok);
  }
  void OnCancel() override { CancelWhenBound(); }
  void OnDone() override {
    if (reactor_ != nullptr) reactor_->OnDone();
    delete this;
  }

  // CallContext.
  std::optional<std::string_view> MetadataAt(std::string_view key, size_t index) const override {
    auto [first, end] = context_->client_metadata().equal_range({key.data(), key.size()});
    for (; index > 0 && first != end; --index) ++first;
    if (first == end) return std::nullopt;
    return std::string_view(first->second.data(), first->second.size());
  }
  void ForEachMetadata(MetadataVisitor visit) const override {
    for (const auto& [key, value] : context_->client_metadata()) {
      visit({key.data(), key.size()}, {value.data(), value.size()});
    }
  }
  absl::Duration TimeLeft() const override { return TimeUntil(context_->raw_deadline()); }
  bool IsCancelled() const override { return context_->IsCancelled(); }
  std::string peer() const override {
    if (relay_.has_value()) return std::string(relay_->peer);
    return absl::StrReplaceAll(context_->peer(),
                               {{"ipv4:", ""}, {"ipv6:", ""}, {"%5B", "["}, {"%5D", "]"}});
  }
  std::string_view certificate_name() const override {
    return relay_.value_or(Relay()).certificate_name;
  }
  void AddTrailingMetadata(std::string_view key, std::string_view value) override {
    context_->AddTrailingMetadata(std::string(key), std::string(value));
  }
  void TryCancel() override { context_->TryCancel(); }

  // BoundCall.
  void SendHead() override { StartSendInitialMetadata(); }
  void Read() override { StartRead(&in_); }
  void Stage(const google::protobuf::MessageLite& message) override {
    out_ = base::SerializeToBuffer(message);
  }
  void Stage(const grpc::ByteBuffer& message) override { out_ = message; }
  void Write() override {
    counts_->CountSent(out_.Length());
    if (!out_.Valid()) {
      const grpc::Slice nothing;
      out_ = grpc::ByteBuffer(&nothing, 1);
      TryCancel();  // The message is too large, so its write has to fail.
    }
    StartWrite(&out_);
  }
  void Finish(grpc::Status status, bool with_message) override {
    TellWitnessOfEnd(status);
    status_ = std::move(status);
    finishes_with_message_ = with_message;
    FinishWhenBound();
  }

  grpc::Status Parse() {
    grpc::Slice bytes;
    if (!in_.TrySingleSlice(&bytes).ok()) {
      if (grpc::Status status = in_.DumpToSingleSlice(&bytes); !status.ok()) return status;
    }
    in_.Clear();
    // The gateway has limited the number of fields already.
    const absl::Status status =
        binding_->Parse({reinterpret_cast<const char*>(bytes.begin()), bytes.size()}, SIZE_MAX)
            .status();
    if (status.ok()) counts_->CountReceived(bytes.size());
    return {static_cast<grpc::StatusCode>(status.code()), std::string(status.message())};
  }

  void AskDoorkeeper() {
    const Doorkeeper* const keeper = method_->doorkeeper;
    if (keeper == nullptr || keeper->LetsInAtOnce(this, binding_->request())) return StartService();
    keeper->Consider(this, binding_->request(), [this](const grpc::Status& verdict) {
      verdict.ok() ? StartService() : End(verdict);
    });
  }

  void StartService() {
    reactor_ = binding_->Start();
    CancelWhenBound();
    FinishWhenBound();
  }
  void CancelWhenBound() {
    if (--events_until_cancel_ == 0) reactor_->OnCancel();
  }
  void FinishWhenBound() {
    if (--events_until_finish_ > 0) return;
    if (!finishes_with_message_) return End(status_);
    if (!out_.Valid()) return End({grpc::StatusCode::INTERNAL, "the response is too large"});
    counts_->CountSent(out_.Length());
    counts_->CountEnd(status_.error_code(), begun_);
    StartWriteAndFinish(&out_, {}, status_);
  }
  void End(const grpc::Status& status) {
    counts_->CountEnd(status.error_code(), begun_);
    grpc::ServerGenericBidiReactor::Finish(status);
  }

  grpc::CallbackServerContext* const context_;
  const RpcMethod* const method_;
  CallCounts* const counts_;
  const SteadyTime begun_ = SteadyNow();
  const std::optional<Relay> relay_;
  const std::unique_ptr<Binding> binding_;
  server::ServerReactor* reactor_ = nullptr;  // null: the service does not have the call
  std::atomic<int> events_until_cancel_ = 2;
  std::atomic<int> events_until_finish_ = 2;
  grpc::ByteBuffer in_;
  grpc::ByteBuffer out_;
  grpc::Status status_;
  bool finishes_with_message_ = false;
};

}  // namespace

void InnerServices::Register(grpc::ServerBuilder* builder, const std::vector<RpcService*>& services,
                             const CountsOf& counts_of) {
  routes_.clear();
  for (const RpcService* service : services) {
    for (const RpcMethod& method : service->methods()) {
      CallCounts* const counts = counts_of != nullptr ? counts_of(method.path) : nullptr;
      routes_[method.path] = {&method, counts != nullptr ? counts : &unread_counts_};
    }
  }
  builder->RegisterCallbackGenericService(this);
}

grpc::ServerGenericBidiReactor* InnerServices::CreateReactor(
    grpc::GenericCallbackServerContext* context) {
  const auto route = routes_.find(context->method());
  // gRPC's default answers UNIMPLEMENTED.
  if (route == routes_.end()) return CallbackGenericService::CreateReactor(context);
  return new InnerCall(context, route->second.method, route->second.counts);
}

}  // namespace holdfast::server
