// A wall clock that a test can set: the machine's, and so many seconds ahead or behind.
//
// Whoever links this library, or has it in LD_PRELOAD, reads CLOCK_REALTIME through it; the kernel
// does not know, so a sleep until a wall-clock time goes wrong as it does after a real step. No
// other clock and no other process is touched.
#pragma once

#include <cstdint>

// 0: as the machine's. In this process.
extern "C" void holdfast_test_set_wall_ahead(int64_t seconds);

namespace holdfast {

// Of a process with this library in LD_PRELOAD: names a file of 8 bytes, the number of seconds in
// the machine's byte order. What is written there counts at once.
inline constexpr char kWallAheadFile[] = "TEST_WALL_AHEAD_FILE";

}  // namespace holdfast
