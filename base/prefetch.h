// Asks the CPU to load memory that will be read soon, so that several cache misses overlap.
#pragma once

#include <cstddef>

#include "absl/base/optimization.h"

namespace holdfast::base {

// A prefetch never faults, so `bytes` may be an estimate that reaches beyond the object.
inline void PrefetchMemory(const void* begin, size_t bytes) {
  for (size_t at = 0; at < bytes; at += ABSL_CACHELINE_SIZE) {
    __builtin_prefetch(static_cast<const char*>(begin) + at);
  }
}

}  // namespace holdfast::base
