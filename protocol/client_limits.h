// Limits that a client's settings and a member's table of clients must share.
#pragma once

#include <cstddef>

namespace holdfast::protocol {

// The most prefixes of one client or agent. A member takes no report with more, and the idle work
// of a client grows with the square of their number.
inline constexpr size_t kClientPrefixesMax = 256;

}  // namespace holdfast::protocol
