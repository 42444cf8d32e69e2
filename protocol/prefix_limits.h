// The texts that members and their clients share for the limits of a prefix
// (docs/internals/prefix-limits.md).
#pragma once

#include <string_view>

namespace holdfast::protocol {

// The rejections by a size limit and by a guard begin with these texts.
inline constexpr std::string_view kPrefixLimitText = "holdfast: prefix limit: ";
inline constexpr std::string_view kPrefixGuardText = "holdfast: prefix guard: ";
// This trailer names the prefix whose rate a write has exceeded. The member is not overloaded.
inline constexpr char kRateLimitKey[] = "holdfast-rate-limit";
// `holdfastctl accounts` pushes its writes with this reason, by which members recognize them.
inline constexpr char kAccountPushReason[] = "accounts are never staged";

}  // namespace holdfast::protocol
