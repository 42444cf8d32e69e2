// Frees the blocks of a deleted file a few at a time (Store D3). A file system that is mounted with
// `discard` reports freed blocks to the disk. For a large file, that keeps the disk busy and delays
// the next sync of the Raft log.
#pragma once

#include <chrono>
#include <cstdint>

namespace holdfast::storage {

inline constexpr uint64_t kShrinkStepBytes = uint64_t{4} << 20;
// The time limit for one file. If steps are slow regardless of their size, the rest is freed at
// once.
inline constexpr std::chrono::milliseconds kShrinkTimeMax{500};

// Truncates a deleted file in steps, with pauses. Does nothing if the file still has a name, or is
// open anywhere other than through `fd`. There is no error to report, because closing `fd` frees
// whatever is left.
// REQUIRES: `fd` is open for writing, and a power loss cannot bring the file's name back.
void ShrinkRemovedFile(int fd);

}  // namespace holdfast::storage
