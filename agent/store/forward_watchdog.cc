#include "agent/store/forward_watchdog.h"

#include <algorithm>
#include <utility>

namespace holdfast::agent {

SilenceWatch::Entry SilenceWatch::Add(size_t endpoint, Kind kind, std::function<void()> give_up) {
  if (members_.size() == 1) return nullptr;  // There is no other member to try.
  const std::lock_guard lock(mutex_);
  Calls& calls = kind == Kind::kWait ? members_[endpoint].waits : members_[endpoint].prompt;
  const auto added = calls.emplace_hint(
      calls.end(), ++last_id_,
      Watched{kind, runtime_->Now(), dispatcher_.stores().version(), std::move(give_up)});
  if (!std::exchange(looking_, true)) {
    dispatcher_.loop().After(internal::EndpointAdvice::kReportEvery, [this] { Look(); });
  }
  return {this, [this, &calls, added](const void*) {
            const std::lock_guard erasing(mutex_);
            calls.erase(added);
          }};
}

void SilenceWatch::Look() {
  std::vector<std::function<void()>> given_up;
  {
    const std::lock_guard lock(mutex_);
    looking_ = std::ranges::any_of(
        members_, [](const Member& one) { return !one.prompt.empty() || !one.waits.empty(); });
    if (!looking_) return;
    for (size_t i = 0; i < members_.size(); ++i) LookAt(i, &given_up);
    dispatcher_.loop().After(internal::EndpointAdvice::kReportEvery, [this] { Look(); });
  }
  for (const auto& give_up : given_up) give_up();
}

void SilenceWatch::LookAt(size_t endpoint, std::vector<std::function<void()>>* given_up) {
  internal::EndpointMonitor& monitor = dispatcher_.monitor();
  Member& member = members_[endpoint];
  if (!member.prompt.empty()) {
    monitor.OnWaiting(endpoint, runtime_->Now() - member.prompt.begin()->second.since);
  }
  for (auto& [id, call] : member.waits) {
    if (call.stores_version == dispatcher_.stores().version()) break;  // The later ones are newer.
    if (call.give_up != nullptr) given_up->push_back(std::exchange(call.give_up, nullptr));
  }
  if (!monitor.Avoid(endpoint)) return;
  const bool grace_is_over = monitor.SilentFor(endpoint) >= kGrace;
  for (Calls* const calls : {&member.prompt, &member.waits}) {
    for (auto& [id, call] : *calls) {
      if (call.give_up == nullptr || (call.kind != Kind::kRead && !grace_is_over)) continue;
      given_up->push_back(std::exchange(call.give_up, nullptr));
    }
  }
}

}  // namespace holdfast::agent
