#include "server/rollouts/limit_plans.h"

#include <fmt/format.h>

#include <cmath>
#include <string>

#include "base/user_text.h"
#include "protocol/prefix_limits.h"
#include "server/apply/marker_keys.h"
#include "server/apply/marker_writes.h"

namespace holdfast::server {
namespace {

bool HasAnyLimit(const v1::PrefixLimits& limits) {
  return limits.has_max_bytes() || limits.has_max_keys() || limits.has_max_value_bytes() ||
         limits.has_max_writes_per_second() || limits.has_max_bytes_per_second() ||
         limits.has_max_delete_percent() || limits.has_max_growth();
}

v1::PrefixLimits MergeLimits(const v1::PrefixLimits& before, const v1::PrefixLimits& change) {
  constexpr int kRemove = -1;
  v1::PrefixLimits limits = before;
  limits.MergeFrom(change);
  limits.DiscardUnknownFields();
  if (limits.max_bytes() == kRemove) limits.clear_max_bytes();
  if (limits.max_keys() == kRemove) limits.clear_max_keys();
  if (limits.max_value_bytes() == kRemove) limits.clear_max_value_bytes();
  if (limits.max_writes_per_second() == kRemove) limits.clear_max_writes_per_second();
  if (limits.max_bytes_per_second() == kRemove) limits.clear_max_bytes_per_second();
  if (limits.max_delete_percent() == kRemove) limits.clear_max_delete_percent();
  if (limits.max_growth() == kRemove) limits.clear_max_growth();
  const bool adds_guard = (limits.has_max_delete_percent() && !before.has_max_delete_percent()) ||
                          (limits.has_max_growth() && !before.has_max_growth());
  limits.set_guarded_since(adds_guard ? 0 : before.guarded_since());
  return limits;
}

// Returns what is wrong, or an empty string.
std::string ProblemOfLimits(const v1::PrefixLimits& limits) {
  if (limits.prefix().empty() || limits.prefix().size() > kRulePrefixBytesMax)
    return fmt::format("limits need a prefix of 1 to {} bytes", kRulePrefixBytesMax);
  if (PrefixesOverlap(limits.prefix(), kMembersPrefix))
    return fmt::format("the prefix overlaps {}, where members keep their own keys", kMembersPrefix);
  if ((limits.has_max_bytes() && limits.max_bytes() < 1) ||
      (limits.has_max_keys() && limits.max_keys() < 1) ||
      (limits.has_max_value_bytes() && limits.max_value_bytes() < 1)) {
    return "a limit on bytes or keys must be at least 1";
  }
  const int64_t rate = limits.max_writes_per_second();
  if (limits.has_max_writes_per_second() && (rate < 1 || rate > kWritesPerSecondMax))
    return fmt::format("the rate must be from 1 to {} writes per second", kWritesPerSecondMax);
  if (const int64_t bytes = limits.max_bytes_per_second();
      limits.has_max_bytes_per_second() && (bytes < 1 || bytes > protocol::kBytesPerSecondMax)) {
    return fmt::format("the rate must be from 1 to {} bytes per second",
                       protocol::kBytesPerSecondMax);
  }
  const double percent = limits.max_delete_percent();
  if (std::isnan(percent) || percent < 0 || percent > 100)
    return "the share that a write may delete must be from 0% to 100%";
  const double growth = limits.max_growth();
  if (!std::isfinite(growth) || (growth != 0 && growth <= 1))
    return "the factor by which a write may grow the prefix must be above 1";
  return "";
}

}  // namespace

absl::StatusOr<RolloutPlan> PlanSetLimits(const LimitRules& rules,
                                          const v1::SetLimitsRequest& request) {
  const std::string& prefix = request.limits().prefix();
  const LimitRules::Rule* const old = rules.FindExactly(prefix);
  const v1::PrefixLimits limits =
      MergeLimits(old != nullptr ? old->limits : v1::PrefixLimits(), request.limits());
  const std::string problem = request.remove() == HasAnyLimit(request.limits())
                                  ? "name at least one limit, or remove all"
                                  : ProblemOfLimits(limits);
  if (!problem.empty()) return absl::InvalidArgumentError("holdfast: " + problem);
  const bool removes = request.remove() || !HasAnyLimit(limits);
  if (old == nullptr && removes) {
    return absl::NotFoundError(
        fmt::format("holdfast: '{}' has no limits: `holdfastctl rule list` shows the rules",
                    base::EscapeForMessage(prefix)));
  }
  RolloutPlan plan;
  if (old == nullptr && rules.rules().size() >= kLimitedPrefixesMax) {
    return absl::ResourceExhaustedError(
        fmt::format("holdfast: {} prefixes have limits, which is the maximum: remove those of one",
                    kLimitedPrefixesMax));
  }
  RequireUnchanged(LimitsKey(prefix), old != nullptr ? old->mod_revision : 0, &plan.txn);
  removes ? AddDelete(LimitsKey(prefix), &plan.txn)
          : AddPut(LimitsKey(prefix), EncodeMarker(limits), &plan.txn);
  plan.note.set_kind(command::v1::Note::RULE);
  plan.note.set_why(request.why());
  plan.staging = command::v1::ROLLOUT_END;  // The job that has filled the store must be stoppable.
  return plan;
}

}  // namespace holdfast::server
