// The values of /config/. A value's first word says what it does to an application.
#pragma once

#include <string>
#include <string_view>

#include "tests/simulation/plan.h"
#include "tests/simulation/timeline.h"

namespace holdfast::simulation {

inline constexpr char kLargeKey[] = "/config/large/value";

// Of the rule of the staged prefix.
inline constexpr absl::Duration kStepTime = absl::Seconds(5);

inline std::string_view HarmfulLabel(Poison poison) {
  return poison == Poison::kInvalid ? "invalid" : "bad";
}
inline bool IsHarmful(std::string_view value) {
  return value.starts_with("bad") || value.starts_with("invalid");
}

// For the story.
inline std::string Summary(const Values& values) {
  std::string text;
  for (const auto& [key, value] : values) text += (text.empty() ? "" : " ") + value;
  return text;
}

}  // namespace holdfast::simulation
