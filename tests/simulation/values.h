// The configuration values that the simulation writes under /config/. The first word of a value
// decides whether it harms the applications that read it.
#pragma once

#include <string>
#include <string_view>

#include "tests/simulation/plan.h"
#include "tests/simulation/timeline.h"

namespace holdfast::simulation {

// The key of a value so large that clients reject the update until the operator approves it.
inline constexpr char kLargeKey[] = "/config/large/value";

// The duration of each step of a rollout, which gives a change to a growing number of clients. It
// is set in the rule that makes /config/app/ require rollouts.
inline constexpr absl::Duration kStepTime = absl::Seconds(5);

// Returns the first word of a value that causes this kind of harm.
inline std::string_view HarmfulLabel(HarmKind harm_kind) {
  return harm_kind == HarmKind::kInvalid ? "invalid" : "bad";
}
inline bool IsHarmful(std::string_view value) {
  return value.starts_with("bad") || value.starts_with("invalid");
}

// Returns the values on one line, for the run's story (its readable log).
inline std::string Summary(const Values& values) {
  std::string text;
  for (const auto& [key, value] : values) text += (text.empty() ? "" : " ") + value;
  return text;
}

}  // namespace holdfast::simulation
