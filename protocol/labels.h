// Labels are name-value pairs that a client attaches to its mirrors, its local copies of key
// prefixes. A staged rollout tries a change on a growing number of mirrors before it commits it,
// and its steps use labels to select those mirrors (docs/run/rollouts.md).
#pragma once

#include <cstddef>
#include <string_view>

#include "absl/status/status.h"

namespace holdfast::protocol {

// A client's options are invalid if they have more labels than this.
inline constexpr size_t kLabelsMax = 32;
inline constexpr size_t kLabelBytesMax = 128;  // For a name, and for a value.

// A mirror with this label and value is a canary: it tries every change first.
inline constexpr std::string_view kCanaryLabel = "canary";
inline constexpr std::string_view kCanaryValue = "yes";
// A canary with this label runs its check of a change in the step that names the label, such as
// "check=metrics:1", instead of first.
inline constexpr std::string_view kCheckLabel = "check";
// Mirrors with the same value of this label count as one service, and each service must try a
// change. Without the label, the client's name is used.
inline constexpr std::string_view kKindLabel = "kind";
// A mirror without this label gets the site of the member that it uses.
inline constexpr std::string_view kSiteLabel = "site";

// Checks that the name and the value each have 1 to kLabelBytesMax ASCII letters, digits or
// characters of "-_./". Returns InvalidArgument with the reason.
absl::Status CheckLabel(std::string_view name, std::string_view value);

}  // namespace holdfast::protocol
