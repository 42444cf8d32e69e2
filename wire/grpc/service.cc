#include "wire/grpc/service.h"

#include <fmt/format.h>
#include <grpc/grpc.h>

#include <type_traits>
#include <utility>

#include "absl/strings/str_replace.h"
#include "wire/grpc/deadline.h"

namespace holdfast::server {
namespace {

// Of a call that a server of gRPC's carries.
class GrpcsContext final : public CallContext {
 public:
  explicit GrpcsContext(grpc::CallbackServerContext* context) : context_(context) {}

  std::optional<std::string_view> MetadataAt(std::string_view key, size_t index) const override {
    auto [first, end] = context_->client_metadata().equal_range({key.data(), key.size()});
    for (; index > 0 && first != end; --index) ++first;
    if (first == end) return std::nullopt;
    return std::string_view(first->second.data(), first->second.size());
  }
  absl::Duration TimeLeft() const override { return TimeUntil(context_->raw_deadline()); }
  bool IsCancelled() const override { return context_->IsCancelled(); }
  std::string peer() const override {
    return absl::StrReplaceAll(context_->peer(),
                               {{"ipv4:", ""}, {"ipv6:", ""}, {"%5B", "["}, {"%5D", "]"}});
  }
  std::string_view certificate_name() const override { return {}; }

  void AddTrailingMetadata(std::string_view key, std::string_view value) override {
    context_->AddTrailingMetadata(std::string(key), std::string(value));
  }
  void TryCancel() override { context_->TryCancel(); }
  grpc::ServerUnaryReactor* DefaultReactor() override { return context_->DefaultReactor(); }

 private:
  grpc::CallbackServerContext* const context_;
};

}  // namespace

// In the call's own memory, which gRPC frees after OnDone and runs no destructor on.
CallContext* RpcService::ContextOf(grpc::CallbackServerContext* context) {
  static_assert(std::is_trivially_destructible_v<GrpcsContext>);
  return new (grpc_call_arena_alloc(context->c_call(), sizeof(GrpcsContext))) GrpcsContext(context);
}

void RpcService::AddBoth(std::string_view name, RpcType kind, decltype(RpcMethod::bind) ours,
                         grpc::internal::MethodHandler* grpcs) {
  methods_.push_back({.path = fmt::format("/{}/{}", name_, name),
                      .streams_requests = kind == RpcType::BIDI_STREAMING,
                      .bind = std::move(ours)});
  // What the code that protoc generates for a CallbackService does.
  AddMethod(new grpc::internal::RpcServiceMethod(methods_.back().path.c_str(), kind, nullptr));
  MarkMethodCallback(static_cast<int>(methods_.size()) - 1, grpcs);
}

}  // namespace holdfast::server
