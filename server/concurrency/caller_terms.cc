#include "server/concurrency/caller_terms.h"

#include <algorithm>
#include <string_view>

#include "absl/strings/ascii.h"
#include "absl/time/time.h"
#include "wire/grpc/deadline.h"
#include "wire/grpc/relay.h"

namespace holdfast::server {
namespace {

constexpr std::string_view kHasLeader = "hasleader";
constexpr std::string_view kPassedOn[] = {kHasLeader, "token", "authorization",
                                          "client-api-version"};

}  // namespace

CallerTerms CallerTerms::Of(const CallContext& context) {
  CallerTerms terms;
  terms.deadline = GrpcDeadline(context.TimeLeft());
  terms.metadata.emplace_back(
      kRelayKey, Relay{context.caller(), context.peer(), context.certificate_name()}.Encode());
  for (const std::string_view key : kPassedOn) {
    const std::optional<std::string_view> value = context.Metadata(key);
    // HTTP/2 carries more than gRPC's client takes, which ends the process over it.
    if (value.has_value() && std::all_of(value->begin(), value->end(), absl::ascii_isprint)) {
      terms.metadata.emplace_back(key, *value);
    }
  }
  return terms;
}

bool CallerTerms::wants_leader() const {
  return std::any_of(metadata.begin(), metadata.end(), [](const auto& entry) {
    return entry.first == kHasLeader && entry.second == "true";
  });
}

CallerTerms CallerTerms::Detached() const {
  CallerTerms terms;
  for (const auto& entry : metadata) {
    if (entry.first != kHasLeader && entry.first != kRelayKey) terms.metadata.push_back(entry);
  }
  terms.metadata.emplace_back(kRelayKey, Relay{{Caller::Kind::kMember}, "", ""}.Encode());
  return terms;
}

std::shared_ptr<grpc::ClientContext> CallerTerms::NewContext(std::chrono::milliseconds max) const {
  auto context = std::make_shared<grpc::ClientContext>();
  for (const auto& [key, value] : metadata) context->AddMetadata(key, value);
  gpr_timespec until = deadline;
  if (max.count() > 0) until = gpr_time_min(until, GrpcDeadline(absl::FromChrono(max)));
  context->set_deadline(until);
  return context;
}

absl::Status WhyCancelled(const CallContext& context) {
  if (context.TimeLeft() <= absl::ZeroDuration()) {
    return absl::DeadlineExceededError("context deadline exceeded");
  }
  return absl::CancelledError("context canceled");
}

}  // namespace holdfast::server
