// Cancels a watch when its caller loses the permission to read it (Auth P6). A thread that delivers
// events gets the events first and reads the auth tables afterwards, so the permissions are never
// older than an event.
#include <fmt/format.h>

#include <utility>
#include <vector>

#include "base/strings.h"
#include "server/watch/watch_hub_impl.h"
#include "wire/etcd/cancel_reason.h"
#include "wire/etcd/etcd_errors.h"

namespace holdfast::server::watch {

CallerPermissions WatchHubImpl::RightsOf(const Caller& caller) const {
  if (options_.admission == nullptr) return {member_.machine->auth(), caller};
  return options_.admission->RightsOf(caller, *member_.machine);
}

absl::Status WatchHubImpl::JoinAudience(StreamState& stream) {
  const auto [it, first] = audiences_.try_emplace(stream.caller, Audience{RightsOf(stream.caller)});
  auto& [rights, streams] = it->second;
  if (!rights.CheckUser().ok() && streams.size() >= limits().refused_streams)
    return rights.CheckUser();
  streams.insert(&stream);
  return absl::OkStatus();
}

void WatchHubImpl::LeaveAudience(StreamState& stream) {
  const auto it = audiences_.find(stream.caller);
  it->second.streams.erase(&stream);
  if (it->second.streams.empty()) audiences_.erase(it);
}

bool WatchHubImpl::AdmitWatch(StreamState& stream, const WatchRange& range) {
  Audience& audience = audiences_.at(stream.caller);
  Review(stream.caller, audience);
  const absl::Status verdict = audience.rights.CheckKeys(AccessMode::kRead, range.span());
  if (absl::IsUnavailable(verdict)) {
    Dismiss(stream, verdict);
  } else if (!verdict.ok()) {
    PushRefusal(stream, AsCancelReason(verdict));
  }
  return verdict.ok();
}

void WatchHubImpl::ReviewIfChanged() {
  const Index since = member_.machine->auth()->valid_from;
  if (std::exchange(reviewed_, since) == since) return;
  for (auto& [caller, audience] : audiences_) Review(caller, audience);
}

void WatchHubImpl::ReviewOnTick() {
  const uint64_t denials =
      options_.admission != nullptr ? options_.admission->denials_version() : 0;
  const bool all = std::exchange(reviewed_denials_, denials) != denials;
  for (auto& [caller, audience] : audiences_) {
    if (all || audience.rights.has_age_limit()) Review(caller, audience);
  }
}

void WatchHubImpl::Review(const Caller& caller, Audience& audience) {
  const CallerPermissions before = std::exchange(audience.rights, RightsOf(caller));
  if (audience.rights.SameAs(before)) return;
  for (StreamState* stream : audience.streams) ReviewStream(*stream, audience.rights);
}

void WatchHubImpl::ReviewStream(StreamState& stream, const CallerPermissions& rights) {
  const absl::Status& standing = rights.CheckUser();
  if (absl::IsUnavailable(standing)) return Dismiss(stream, standing);
  if (!standing.ok() && !absl::IsPermissionDenied(standing)) {
    // After UNAVAILABLE, clients open another stream, log in again, and resume without a gap.
    return Dismiss(stream, absl::UnavailableError("holdfast: this stream needs a new login"));
  }
  for (auto it = stream.watches.begin(); it != stream.watches.end();) {
    const auto [id, watch] = *it++;
    const absl::Status verdict = rights.CheckKeys(AccessMode::kRead, watch->range.span());
    if (verdict.ok()) continue;
    if (absl::IsUnavailable(verdict)) return Dismiss(stream, verdict);
    etcdserverpb::WatchResponse response;
    response.set_canceled(true);
    response.set_cancel_reason(std::string(base::Message(AsCancelReason(verdict))));
    PushControl(stream, id, Delivered(*watch), response);
    Forget(stream, id);
  }
}

// The sink is notified at the next tick. Until then nothing may be sent, because a progress
// response would appear to cover the watches that were removed.
void WatchHubImpl::Dismiss(StreamState& stream, const absl::Status& why) {
  stream.outbox.Close();
  while (!stream.watches.empty()) Forget(stream, stream.watches.begin()->first);
  if (!std::exchange(stream.ended, true)) dismissed_.emplace_back(stream.sink, why);
}

}  // namespace holdfast::server::watch
