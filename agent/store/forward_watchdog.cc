#include "agent/store/forward_watchdog.h"

#include <algorithm>
#include <utility>

namespace holdfast::agent {

ForwardWatchdog::Entry ForwardWatchdog::Add(size_t endpoint, Kind kind,
                                            std::function<void()> abandon) {
  if (dispatcher_.endpoints().count() == 1) return nullptr;  // There is no other member to try.
  const std::lock_guard lock(mutex_);
  Calls& calls = kind == Kind::kWait ? members_[endpoint].waits : members_[endpoint].prompt;
  const auto added = calls.emplace_hint(
      calls.end(), ++last_id_,
      Watched{kind, runtime_->Now(), dispatcher_.stores().version(), std::move(abandon)});
  if (!std::exchange(timer_set_, true)) {
    dispatcher_.loop().After(internal::EndpointAdvice::kReportEvery, [this] { CheckAll(); });
  }
  return {this, [this, &calls, added](const void*) {
            const std::lock_guard erasing(mutex_);
            calls.erase(added);
          }};
}

void ForwardWatchdog::CheckAll() {
  std::vector<std::function<void()>> abandoned;
  {
    const std::lock_guard lock(mutex_);
    timer_set_ = std::ranges::any_of(
        members_, [](const Member& one) { return !one.prompt.empty() || !one.waits.empty(); });
    if (!timer_set_) return;
    for (size_t i = 0; i < members_.size(); ++i) CheckMember(i, &abandoned);
    dispatcher_.loop().After(internal::EndpointAdvice::kReportEvery, [this] { CheckAll(); });
  }
  for (const auto& abandon : abandoned) abandon();
}

void ForwardWatchdog::CheckMember(size_t endpoint, std::vector<std::function<void()>>* abandoned) {
  internal::EndpointMonitor& monitor = dispatcher_.monitor();
  Member& member = members_[endpoint];
  if (!member.prompt.empty()) {
    monitor.OnWaiting(endpoint, runtime_->Now() - member.prompt.begin()->second.since);
  }
  for (auto& [id, call] : member.waits) {
    if (call.stores_version == dispatcher_.stores().version()) break;  // The later ones are newer.
    if (call.abandon != nullptr) abandoned->push_back(std::exchange(call.abandon, nullptr));
  }
  if (!monitor.ShouldAvoid(endpoint)) return;
  const bool grace_is_over = monitor.UnresponsiveFor(endpoint) >= kGrace;
  for (Calls* const calls : {&member.prompt, &member.waits}) {
    for (auto& [id, call] : *calls) {
      if (call.abandon == nullptr || (call.kind != Kind::kRead && !grace_is_over)) continue;
      abandoned->push_back(std::exchange(call.abandon, nullptr));
    }
  }
}

}  // namespace holdfast::agent
