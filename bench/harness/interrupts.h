// Lets a run end in an orderly way when the user interrupts it.
#pragma once

#include <atomic>

namespace holdfast::bench {

inline constexpr int kInterruptedExitCode = 130;

// Returns a flag that the first SIGINT or SIGTERM sets, so that the run can stop its servers and
// remove their files. The second signal ends the process at once, and its servers die with it.
const std::atomic<bool>& CatchInterrupts();

}  // namespace holdfast::bench
