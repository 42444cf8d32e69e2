#include "server/rollouts/limited_prefixes.h"

#include <memory>
#include <vector>

#include "base/user_text.h"
#include "server/apply/prefix_counts.h"
#include "server/metrics/metrics.h"
#include "server/request/admission.h"
#include "server/rollouts/rules.h"

namespace holdfast::server {

absl::Status ListLimitedPrefixes(const KvStateMachine& machine,
                                 const storage::MvccStore::View& view,
                                 absl::FunctionRef<bool(const std::string&)> is_shown,
                                 v1::RolloutStatusResponse* response) {
  const LimitRules::Shared rules = machine.limits();
  if (rules == nullptr) return absl::OkStatus();
  for (const LimitRules::Rule& rule : rules->rules()) {
    if (!is_shown(rule.prefix())) continue;
    const absl::StatusOr<PrefixCount> count = PrefixCount::Read(view, rule.prefix());
    if (!count.ok()) return count.status();
    v1::LimitedPrefix& limited = *response->add_limited();
    *limited.mutable_limits() = rule.limits;
    limited.set_bytes(count->bytes);
    limited.set_keys(count->keys);
    limited.set_counting(!count->is_complete());
  }
  return absl::OkStatus();
}

LimitedPrefixes::LimitedPrefixes(const MemberContext& member)
    : member_(member), timer_(member.runtime, [this] { return CountMore(); }) {
  timer_.Wake();
}

absl::Duration LimitedPrefixes::CountMore() {
  constexpr absl::Duration kIdlePause = absl::Milliseconds(500);
  constexpr absl::Duration kPauseForWriters = absl::Milliseconds(5);
  if (!member_.machine->is_counting() || member_.node->status().role != raft::Role::kLeader)
    return kIdlePause;
  command::v1::Command command;
  command.mutable_count_prefixes();
  return waits_.Propose(*member_.pipeline, command).ok() ? kPauseForWriters : kIdlePause;
}

void LimitedPrefixes::RegisterMetrics(MetricsRegistry* registry) {
  // `sample_of` calls its second argument with each value of the label, and the figure for it.
  const auto add = [&](const char* name, const char* help, MetricKind kind, const char* label,
                       auto sample_of) {
    registry->AddSamples(name, help, kind, [this, label, sample_of] {
      v1::RolloutStatusResponse all;
      const std::shared_ptr<storage::MvccStore> store = member_.machine->store();
      member_.StopIfDamaged(ListLimitedPrefixes(
          *member_.machine, *store->NewView(), [](const std::string&) { return true; }, &all));
      std::vector<MetricSample> samples;
      for (const v1::LimitedPrefix& one : all.limited()) {
        const std::string prefix =
            base::EscapeForMessage(one.limits().prefix(), kRulePrefixBytesMax);
        sample_of(one, [&](const char* value, auto figure) {
          samples.push_back({{{"prefix", prefix}, {label, value}}, static_cast<double>(figure)});
        });
      }
      // Without a series, a cluster without limits would look like a metric that is missing.
      if (samples.empty()) samples.push_back({{}, 0});
      return samples;
    });
  };
  add("holdfast_prefix_use", "The bytes and keys that a limited prefix has.", MetricKind::kGauge,
      "resource", [](const v1::LimitedPrefix& one, auto sample) {
        sample("bytes", one.bytes());
        sample("keys", one.keys());
      });
  add("holdfast_prefix_limit", "The limits of a prefix.", MetricKind::kGauge, "resource",
      [](const v1::LimitedPrefix& one, auto sample) {
        const v1::PrefixLimits& limits = one.limits();
        if (limits.has_max_bytes()) sample("bytes", limits.max_bytes());
        if (limits.has_max_keys()) sample("keys", limits.max_keys());
        if (limits.has_max_value_bytes()) sample("value_bytes", limits.max_value_bytes());
        if (limits.has_max_writes_per_second())
          sample("writes_per_second", limits.max_writes_per_second());
        if (limits.has_max_bytes_per_second())
          sample("bytes_per_second", limits.max_bytes_per_second());
      });
  add("holdfast_prefix_writes_total",
      "The writes that this member has checked against the rate of a prefix.", MetricKind::kCounter,
      "result", [this](const v1::LimitedPrefix& one, auto sample) {
        if (!HasRate(one.limits())) return;
        const WriteRates::Totals totals =
            member_.admission->rates().TotalsOf(one.limits().prefix());
        sample("admitted", totals.admitted);
        sample("rejected", totals.rejected);
      });
}

}  // namespace holdfast::server
