// Frees a removed file's blocks a few at a time (Store D3). A file system that tells the disk of
// them as they go (`discard`) keeps it busy for that long, and the log's next sync waits.
#pragma once

#include <chrono>
#include <cstdint>

namespace holdfast::storage {

inline constexpr uint64_t kShrinkStepBytes = uint64_t{4} << 20;
// For one file. Where each step is slow whatever its size, the rest goes at once.
inline constexpr std::chrono::milliseconds kShrinkTimeMax{500};

// Leaves the file as it is if it has a name, or if anybody has it open but through `fd`. Closing
// that frees what is left, so nothing can fail.
// REQUIRES: `fd` is open for writing, and no power cut can bring the file's name back.
void ShrinkRemovedFile(int fd);

}  // namespace holdfast::storage
