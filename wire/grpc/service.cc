#include "wire/grpc/service.h"

#include <fmt/format.h>
#include <grpc/grpc.h>

#include <type_traits>
#include <utility>

#include "absl/strings/str_replace.h"
#include "wire/grpc/deadline.h"
#include "wire/grpc/relay.h"

namespace holdfast::server {
namespace {

// Of a call that a server of gRPC's carries.
class GrpcsContext final : public CallContext {
 public:
  explicit GrpcsContext(grpc::CallbackServerContext* context) : context_(context) {
    witness_seat_ = WitnessSeatOf(context);
    relay_ = Relay::Decode(MetadataAt(kRelayKey, 0).value_or(""));
    if (relay_.has_value()) set_caller(relay_->caller);
  }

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
  grpc::ServerUnaryReactor* DefaultReactor() override { return context_->DefaultReactor(); }

 private:
  grpc::CallbackServerContext* const context_;
  std::optional<Relay> relay_;
};

// In the call's own memory, which gRPC frees after OnDone and runs no destructor on.
CallContext* ContextOf(grpc::CallbackServerContext* context) {
  static_assert(std::is_trivially_destructible_v<GrpcsContext>);
  return new (grpc_call_arena_alloc(context->c_call(), sizeof(GrpcsContext))) GrpcsContext(context);
}

}  // namespace

// Runs gRPC's handler once the doorkeeper has decided. That may be later and on another thread, as
// it may behind one of gRPC's interceptors.
class RpcService::KeptHandler final : public grpc::internal::MethodHandler {
 public:
  KeptHandler(const RpcMethod* method, MethodHandler* grpcs) : method_(method), grpcs_(grpcs) {}

  void* Deserialize(grpc_call* call, grpc_byte_buffer* bytes, grpc::Status* status,
                    void** data) override {
    return grpcs_->Deserialize(call, bytes, status, data);
  }

  void RunHandler(const HandlerParameter& call) override {
    CallContext* const context =
        ContextOf(static_cast<grpc::CallbackServerContext*>(call.server_context));
    const auto* const request = static_cast<const google::protobuf::Message*>(call.request);
    const Doorkeeper* const keeper = method_->doorkeeper;
    if (!call.status.ok() || keeper == nullptr || keeper->LetsInAtOnce(context, request)) {
      return Run(call, {context, call.status});
    }
    keeper->Consider(context, request, [this, call, context](grpc::Status verdict) {
      Run(call, {context, std::move(verdict)});
    });
  }

 private:
  void Run(const HandlerParameter& call, Arrival arrival) {
    // Puts back what was there: gRPC may begin another call on this thread in between.
    std::swap(Arriving(), arrival);
    grpcs_->RunHandler(call);
    std::swap(Arriving(), arrival);
  }

  const RpcMethod* const method_;
  const std::unique_ptr<MethodHandler> grpcs_;
};

RpcService::Arrival& RpcService::Arriving() {
  thread_local Arrival arrival;
  return arrival;
}

void RpcService::AddBoth(std::string_view name, RpcType kind, decltype(RpcMethod::bind) ours,
                         grpc::internal::MethodHandler* grpcs) {
  methods_.push_back({.path = fmt::format("/{}/{}", name_, name),
                      .streams_requests = kind == RpcType::BIDI_STREAMING,
                      .bind = std::move(ours)});
  // What the code that protoc generates for a CallbackService does.
  AddMethod(new grpc::internal::RpcServiceMethod(methods_.back().path.c_str(), kind, nullptr));
  MarkMethodCallback(static_cast<int>(methods_.size()) - 1,
                     new KeptHandler(&methods_.back(), grpcs));
}

}  // namespace holdfast::server
