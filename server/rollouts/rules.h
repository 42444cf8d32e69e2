// What a rule may say: its prefix, its steps and its times (Rollout S1, S4, S12). Pure.
#pragma once

#include <cstddef>
#include <cstdint>
#include <string>
#include <string_view>
#include <vector>

#include "absl/status/statusor.h"
#include "absl/time/time.h"
#include "holdfast/rollouts.pb.h"

namespace holdfast::server {

inline constexpr size_t kRolloutStepsMax = 16;
inline constexpr size_t kRulePrefixBytesMax = 1024;
inline constexpr absl::Duration kRuleTimeMax = absl::Hours(24);

inline constexpr std::string_view kDefaultSteps = "1, 1%, 10%";
inline constexpr absl::Duration kDefaultStepTime = absl::Seconds(60);
inline constexpr absl::Duration kDefaultWatchTime = absl::Minutes(5);
inline constexpr absl::Duration kDefaultGiveUpTime = absl::Minutes(10);

struct RolloutStep {
  std::string label;  // empty: any mirror
  std::string value;
  bool is_approval = false;  // The rollout waits for a person, and adds no mirror.
  // Otherwise, exactly one is above 0.
  int64_t count = 0;
  double percent = 0;

  // How many of the mirrors with the label serve the change by the end of this step.
  int64_t Target(int64_t mirrors) const;
  std::string ToString() const;
};

// Such as "canary=yes:1, site=fra1:5%, approval, 10%, all". "all" after other steps stands for the
// commit, which follows in any case, and is left out. InvalidArgument names the step.
absl::StatusOr<std::vector<RolloutStep>> ParseSteps(std::string_view text);

// With the defaults filled in, and the steps in their usual spelling. InvalidArgument otherwise.
absl::StatusOr<v1::Rule> CompleteRule(v1::Rule rule);

}  // namespace holdfast::server
