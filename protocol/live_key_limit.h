// The limit on the keys of live values in a client's report, which clients and members both apply.
#pragma once

#include <cstddef>

namespace holdfast::protocol {

// For each prefix. A member keeps the reports of all its clients in memory, so this is small.
inline constexpr size_t kReportedLiveKeyBytesMax = 4096;

}  // namespace holdfast::protocol
