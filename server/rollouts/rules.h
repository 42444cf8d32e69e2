// Parses and validates the rule of a staged prefix: the prefix, the steps in which a change reaches
// more and more mirrors (clients' local copies of the prefix), and the times (Rollout S1, S4, S12).
// A change to a staged prefix is tried in those steps before it is committed. These are pure
// functions.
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

// A rule that exceeds one of these limits is invalid.
inline constexpr size_t kRolloutStepsMax = 16;
inline constexpr int kRuleServicesMax = 100;
inline constexpr size_t kRulePrefixBytesMax = 1024;
// The upper limit for each of a rule's step time, watch time and give-up time.
inline constexpr absl::Duration kRuleTimeMax = absl::Hours(24);

// No rule may overlap this prefix.
inline constexpr std::string_view kMembersPrefix = "holdfast/";

// One mirror, then 1% of the mirrors, then 10%.
inline constexpr std::string_view kDefaultSteps = "1, 1%, 10%";
// How long the mirrors of a step must serve the change.
inline constexpr absl::Duration kDefaultStepTime = absl::Seconds(60);
// How long after the commit a failure still reverts the change.
inline constexpr absl::Duration kDefaultWatchTime = absl::Minutes(5);
// How long a step waits for mirrors.
inline constexpr absl::Duration kDefaultGiveUpTime = absl::Minutes(10);

struct RolloutStep {
  std::string label;  // Only mirrors with this label and value count. If it is empty, all do.
  std::string value;
  bool is_approval = false;  // The rollout waits for a person, and adds no mirror.
  // Unless the step is an approval, exactly one of these two is above 0. They give the step's
  // target as a number of mirrors, or as a share of them from 0 to 100.
  int64_t count = 0;
  double percent = 0;

  // Returns how many of the `mirrors` with the label must serve the change by the end of this step.
  int64_t Target(int64_t mirrors) const;
  // Returns the canonical spelling, which ParseSteps accepts.
  std::string ToString() const;
};

// Parses a list such as "canary=yes:1, site=fra1:5%, approval, 10%, all". An "all" after other
// steps is dropped, because it stands for the commit, which follows in any case. An InvalidArgument
// error names the invalid step.
absl::StatusOr<std::vector<RolloutStep>> ParseSteps(std::string_view text);

// Returns one bit for each test step that has begun in `rollout`. A test step has the form
// LABEL:all, and a required check comes after it (Rollout D11).
uint32_t TestStepsBegun(const std::vector<RolloutStep>& steps, const v1::Rollout& rollout);

// Returns the rule with its defaults filled in and its steps in canonical spelling, or
// InvalidArgument if it is invalid.
absl::StatusOr<v1::Rule> CompleteRule(v1::Rule rule);

}  // namespace holdfast::server
