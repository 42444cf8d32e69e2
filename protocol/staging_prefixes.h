// The reserved key prefixes under which members store the rules, the state and the proposed changes
// of staged rollouts (server/apply/staging_keys.h). A rule makes a prefix staged, and a rollout
// then tries each change to it on some clients before it commits the change. In order, the prefixes
// hold the rules, each prefix's current or last rollout, the rollout that comes next, and the
// rollouts' changes.
#pragma once

#include <algorithm>
#include <array>
#include <string_view>

namespace holdfast::protocol {

inline constexpr std::string_view kRuleKeys = "holdfast/rules/";
inline constexpr std::string_view kRolloutKeys = "holdfast/rollouts/";
inline constexpr std::string_view kWaitingKeys = "holdfast/waiting/";
inline constexpr std::string_view kSetKeys = "holdfast/sets/";
inline constexpr std::array kStagingKeys = {kRuleKeys, kRolloutKeys, kWaitingKeys, kSetKeys};

inline bool IsStagingKey(std::string_view key) {
  return std::ranges::any_of(kStagingKeys,
                             [key](std::string_view kind) { return key.starts_with(kind); });
}

}  // namespace holdfast::protocol
