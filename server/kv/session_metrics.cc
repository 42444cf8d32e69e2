#include "server/kv/session_metrics.h"

#include <optional>

#include "server/apply/session_census.h"
#include "server/apply/state_machine.h"

namespace holdfast::server {

SessionMetrics::SessionMetrics(const MemberContext& member) : machine_(member.machine) {
  machine_->AddListener(this);
}

void SessionMetrics::Register(MetricsRegistry* registry) const {
  registry->AddGauge("holdfast_write_sessions", "Write sessions that are open in the cluster.",
                     [this]() -> std::optional<double> {
                       const auto clock = ReadSessionClock(*machine_->store()->NewView());
                       if (!clock.ok()) return std::nullopt;
                       return static_cast<double>(clock->sessions);
                     });
  registry->AddCounterOf("holdfast_write_sessions_dropped_total",
                         "Idle write sessions that were dropped because their table was full.",
                         [this] { return static_cast<double>(dropped_.load()); });
}

void SessionMetrics::OnApplied(const storage::AppliedState& /*state*/, const ApplyEffects& effects,
                               bool /*events*/) {
  if (effects.dropped_sessions > 0) dropped_ += effects.dropped_sessions;
}

}  // namespace holdfast::server
