// A wall clock that a test can set: the machine's clock plus an offset in seconds.
//
// A process that links this library, or has it in LD_PRELOAD, reads CLOCK_REALTIME through it. The
// kernel does not know about the offset, so a sleep until a wall-clock time goes wrong just as it
// does after a real clock step. Other clocks and other processes are not affected.
#pragma once

#include <cstdint>

// Sets the offset for this process. 0 restores the machine's time.
extern "C" void holdfast_test_set_wall_ahead(int64_t seconds);

namespace holdfast {

// The environment variable that sets the offset of a process with this library in LD_PRELOAD. It
// names a file of 8 bytes that holds the seconds in native byte order. A write to that file takes
// effect immediately.
inline constexpr char kWallAheadFileVariable[] = "TEST_WALL_AHEAD_FILE";

}  // namespace holdfast
