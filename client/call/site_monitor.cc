#include "client/call/site_monitor.h"

#include <algorithm>
#include <utility>

#include "base/steady.h"
#include "client/call/dispatcher.h"

namespace holdfast::internal {

SiteMonitor::SiteMonitor(Dispatcher* dispatcher, EndpointMonitor::Options options)
    : dispatcher_(*dispatcher),
      agents_(options.endpoints),
      connections_(agents_, options.clock),
      router_(agents_.size(), dispatcher->policy(), {}, options.clock, options.seed),
      stores_("", agents_.size()),
      probes_(WithOwnParts(std::move(options))) {
  probes_.Rest(kProbeAgentsEvery);
}

EndpointMonitor::Options SiteMonitor::WithOwnParts(EndpointMonitor::Options options) {
  options.configured = agents_.size();
  options.router = &router_;
  options.connections = &connections_;
  options.stores = &stores_;
  options.prefer_nearest &= agents_.size() > 1;
  options.on_connection_lost = [] {};
  options.probes_single_endpoint = true;
  return options;
}

EndpointMonitor& SiteMonitor::members() { return dispatcher_.monitor(); }

void SiteMonitor::AfterFirstChoice(absl::AnyInvocable<void(size_t) &&> then) {
  probes_.AfterFirstChoice(
      [this, then = std::move(then)]() mutable { std::move(then)(router_.InUse()); });
}

std::optional<size_t> SiteMonitor::Choose(size_t preferred, const EndpointFlags& tried) const {
  if (!tried[preferred] && !probes_.HasFailed(preferred)) return preferred;
  if (const std::optional<size_t> nearest = probes_.BestToAsk(tried)) return nearest;
  // One that has refused the probes may be back, and another refusal costs no time.
  for (size_t i = 0; i < agents_.size(); ++i) {
    if (!tried[i] && !probes_.IsUnresponsive(i)) return i;
  }
  return std::nullopt;
}

std::optional<size_t> SiteMonitor::OtherThan(size_t agent) const {
  return probes_.BestToAsk(EndpointFlags().set(agent));
}

std::vector<std::string> SiteMonitor::Silent() const {
  std::vector<std::string> names;
  for (size_t i = 0; i < agents_.size(); ++i) {
    if (probes_.HasFailed(i)) names.push_back(agents_[i].name);
  }
  std::ranges::sort(names);
  return names;
}

void SiteMonitor::Update(bool uses_site_agent) {
  if (std::exchange(is_resting_, uses_site_agent) != uses_site_agent) {
    members().Rest(uses_site_agent ? std::optional(kProbeMembersEvery) : std::nullopt);
    dispatcher_.follower().SetResting(uses_site_agent);
  }
  const absl::Duration now = base::SteadyNow();
  if (!uses_site_agent || now < next_idle_check_) return;
  next_idle_check_ = now + kIdleCallsMax;
  dispatcher_.CloseIdleConnections();
}

void SiteMonitor::OnMembersHash(uint64_t hash) {
  if (dispatcher_.follower().OnMembersHash(hash)) members().MeasureSoon();
}

}  // namespace holdfast::internal
