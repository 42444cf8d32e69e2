// Wraps Linux futexes, which let a thread sleep until a 32-bit word changes. Timeouts use the
// monotonic clock, so setting the wall clock does not affect them.
//
// These functions exist to implement the waits of base/steady.h. Other code should use those.
#pragma once

#include <atomic>
#include <cstdint>

#include "absl/time/time.h"

namespace holdfast::base {

// Sleeps while `*word` equals `expected`, at most until SteadyNow() reaches `deadline`, which may
// be infinite. Returns false if the deadline has passed. Returns true if the thread was woken, the
// word has changed, or the wake-up was spurious, so the caller must check its condition again.
bool FutexWait(std::atomic<int32_t>* word, int32_t expected, absl::Duration deadline);
// Wakes up to `sleepers` threads that wait on `word`.
void FutexWake(std::atomic<int32_t>* word, int32_t sleepers);

}  // namespace holdfast::base
