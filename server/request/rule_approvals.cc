#include "server/request/rule_approvals.h"

#include <algorithm>

#include "server/apply/limit_rules.h"
#include "server/apply/marker_keys.h"

namespace holdfast::server {

std::vector<v1::Acceptance> ApprovalsByRules(const KvStateMachine& machine,
                                             const v1::PrefixReport& mirror) {
  // An approval would also let a replaced store, a quarantine or damaged accounts through.
  if (mirror.hold() != "guard") return {};
  // The revision is read first, so that the rules cannot have been removed before it.
  const auto last = std::min<uint64_t>(mirror.refused_revision(), machine.applied_state().revision);
  const LimitRules::Shared rules = machine.limits();
  if (rules == nullptr) return {};
  std::vector<v1::Acceptance> approvals;
  for (const LimitRules::Rule& rule : rules->rules()) {
    const auto first = static_cast<uint64_t>(rule.limits.guarded_since());

    if (!rule.has_both_guards() || first > last || !PrefixesOverlap(rule.prefix(), mirror.prefix()))
      continue;
    v1::Acceptance& approval = approvals.emplace_back();
    approval.set_prefix(rule.prefix());
    approval.set_first_revision(first);
    approval.set_last_revision(last);
    approval.set_incarnation(machine.incarnation());
    if (approvals.size() == kApprovalMarkersMax) break;
  }
  return approvals;
}

}  // namespace holdfast::server
