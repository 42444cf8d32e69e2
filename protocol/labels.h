// The labels by which the steps of a rollout select mirrors (docs/run/rollouts.md).
#pragma once

#include <cstddef>
#include <string_view>

#include "absl/status/status.h"

namespace holdfast::protocol {

inline constexpr size_t kLabelsMax = 32;       // of one client
inline constexpr size_t kLabelBytesMax = 128;  // of a name, and of a value

// A mirror with this label tries every change first.
inline constexpr std::string_view kCanaryLabel = "canary";
inline constexpr std::string_view kCanaryValue = "yes";
// A canary with this label runs its check in the step that names the label, instead of first.
inline constexpr std::string_view kCheckLabel = "check";
// Mirrors with the same value of this label are one kind of reader. It replaces the client's name.
inline constexpr std::string_view kKindLabel = "kind";
// A mirror without this label gets the site of the member that it uses.
inline constexpr std::string_view kSiteLabel = "site";

// InvalidArgument says what is wrong.
absl::Status CheckLabel(std::string_view name, std::string_view value);

}  // namespace holdfast::protocol
