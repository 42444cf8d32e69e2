// The keys in which members store the state of staged rollouts (Rollout R1). A rule makes a prefix
// staged, so that changes to it are tried on some mirrors (clients' local copies of the prefix)
// before they are committed. Clients can read these keys but not write them.
//
//   holdfast/rules/PREFIX       a Rule, as JSON
//   holdfast/rollouts/PREFIX    the Rollout in progress, or the last one
//   holdfast/waiting/PREFIX     the Rollout that comes next
//   holdfast/sets/ID/KEY        rollout ID's change to KEY: "+" and the new value, or "-" to delete
//   holdfast/sets/before/KEY    the record that a commit has replaced, until its watch time ends
#pragma once

#include <cstdint>
#include <string>
#include <string_view>

#include "protocol/staging_prefixes.h"
#include "storage/key_span.h"

namespace holdfast::server {

using protocol::IsStagingKey;
using protocol::kRolloutKeys;
using protocol::kRuleKeys;
using protocol::kSetKeys;
using protocol::kStagingKeys;
using protocol::kWaitingKeys;

// A user with permission to write this key may skip the steps of a rollout. The key itself is never
// written.
inline constexpr std::string_view kPushPermissionKey = "holdfast/push";

// Limits and schemas lie among the rules, where no staged prefix can have its key. So they need no
// further reserved keys.
inline constexpr std::string_view kLimitKeys = "holdfast/rules/holdfast/limits/";
inline constexpr std::string_view kSchemaKeys = "holdfast/rules/holdfast/schemas/";

inline std::string LimitsKey(std::string_view prefix) {
  return std::string(kLimitKeys).append(prefix);
}
inline std::string SchemaKey(std::string_view key) { return std::string(kSchemaKeys).append(key); }
inline std::string RuleKey(std::string_view prefix) {
  return std::string(kRuleKeys).append(prefix);
}
inline std::string RolloutKey(std::string_view prefix) {
  return std::string(kRolloutKeys).append(prefix);
}
inline std::string WaitingKey(std::string_view prefix) {
  return std::string(kWaitingKeys).append(prefix);
}
inline std::string ReplacedRecordKey(std::string_view key) {
  return std::string(kSetKeys).append("before/").append(key);
}
// Returns the common prefix of the changes of the rollout with the id `rollout`.
inline std::string ChangeSetPrefix(int64_t rollout) {
  return std::string(kSetKeys) + std::to_string(rollout) + "/";
}

// Returns whether `keys` can include a key that starts with `prefix`.
inline bool TouchesPrefix(const storage::KeySpan& keys, std::string_view prefix) {
  using Kind = storage::KeySpan::Kind;
  if (keys.empty()) return false;
  if (keys.begin.starts_with(prefix)) return true;
  return keys.kind != Kind::kSingle && keys.begin < prefix &&
         (keys.kind == Kind::kUnbounded || prefix < keys.end);
}

inline bool PrefixesOverlap(std::string_view a, std::string_view b) {
  return a.starts_with(b) || b.starts_with(a);
}

}  // namespace holdfast::server
