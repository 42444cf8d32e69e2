// Compares the memory that the process really uses with its limit, and sets base::MemoryPressure
// (docs/run/sizing.md#memory).
//
// The class has no thread and no clock. Only one thread at a time may use it.
#pragma once

#include <cstdint>
#include <functional>
#include <utility>

#include "absl/time/time.h"

namespace holdfast::server {

// Returns the resident memory of this process that is not backed by a file, or 0 if it is unknown.
uint64_t ReadAnonymousMemory();

class MemoryMonitor {
 public:
  // The pressure lasts this much longer than its cause, so that the work that has been turned away
  // does not return all at once.
  static constexpr absl::Duration kPressureLingers = absl::Seconds(1);

  struct Options {
    uint64_t high_bytes = UINT64_MAX;
    std::function<uint64_t()> measure = ReadAnonymousMemory;
    // Makes the allocator return its free memory to the system.
    std::function<void()> release_free_memory = [] {};
  };
  explicit MemoryMonitor(Options options) : options_(std::move(options)) {}

  // Returns the time until it should be called again.
  absl::Duration Check(absl::Duration now);

 private:
  const Options options_;
  absl::Duration released_at_;
  absl::Duration high_at_ = -absl::InfiniteDuration();
};

}  // namespace holdfast::server
