#include "server/apply/limit_rules.h"

#include <algorithm>
#include <iterator>
#include <utility>

#include "base/prefix_end.h"

namespace holdfast::server {

absl::StatusOr<LimitRules::Shared> LimitRules::Read(RangeReader read, const LimitRules& known) {
  storage::RangeResult found;
  const absl::Status status =
      read({.key = std::string(kLimitKeys), .range_end = base::PrefixEnd(kLimitKeys)}, &found);
  if (!status.ok()) return status;
  const auto table = std::make_shared<LimitRules>();
  table->rules_.reserve(found.kvs.size());  // The rules point to each other.
  for (const storage::KeyValue& record : found.kvs) {
    const std::string prefix = record.key.substr(kLimitKeys.size());
    Rule rule = {.limits = {}, .mod_revision = record.mod_revision, .outer = table->Find(prefix)};
    if (const Rule* const same = known.FindExactly(prefix);
        same != nullptr && same->mod_revision == record.mod_revision) {
      rule.limits = same->limits;
    } else if (!ParseStagingRecord(record.value, &rule.limits) || prefix.empty() ||
               rule.prefix() != prefix) {
      continue;
    }
    // A record cannot contain the revision that writes it.
    if (rule.limits.guarded_since() == 0) rule.limits.set_guarded_since(record.mod_revision);
    table->rules_.push_back(std::move(rule));
  }
  return Shared(table);
}

std::vector<LimitRules::Rule>::const_iterator LimitRules::FirstAfter(std::string_view key) const {
  return std::ranges::partition_point(rules_,
                                      [key](const Rule& one) { return one.prefix() <= key; });
}

// Every prefix of `key` is also a prefix of the last rule that sorts before `key`.
const LimitRules::Rule* LimitRules::Find(std::string_view key) const {
  const auto after = FirstAfter(key);
  const Rule* rule = after == rules_.begin() ? nullptr : &*std::prev(after);
  while (rule != nullptr && !key.starts_with(rule->prefix())) rule = rule->outer;
  return rule;
}

const LimitRules::Rule* LimitRules::FindExactly(std::string_view prefix) const {
  const Rule* const rule = Find(prefix);
  return rule != nullptr && rule->prefix() == prefix ? rule : nullptr;
}

std::vector<const LimitRules::Rule*> LimitRules::FindAll(const storage::KeySpan& keys) const {
  std::vector<const Rule*> found;
  if (keys.empty()) return found;
  for (const Rule* rule = Find(keys.begin); rule != nullptr; rule = rule->outer)
    found.push_back(rule);
  for (auto rule = FirstAfter(keys.begin);
       rule != rules_.end() && TouchesPrefix(keys, rule->prefix()); ++rule)
    found.push_back(&*rule);
  return found;
}

}  // namespace holdfast::server
