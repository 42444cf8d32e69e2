// The texts that members and their clients share for the limits of a prefix
// (docs/internals/prefix-limits.md).
#pragma once

namespace holdfast::protocol {

// This trailer names the prefix whose rate a write has exceeded. The member is not overloaded.
inline constexpr char kRateLimitKey[] = "holdfast-rate-limit";
// `holdfastctl accounts` pushes its writes with this reason, by which members recognize them.
inline constexpr char kAccountPushReason[] = "accounts are never staged";

}  // namespace holdfast::protocol
