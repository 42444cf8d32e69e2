// Remembers the writes that went through this agent and that one of its mirrors (local replicas of
// key prefixes) does not serve yet, so that no linearizable read misses them (Agent R4).
//
// The class is thread-safe.
#pragma once

#include <cstdint>
#include <mutex>
#include <string>
#include <vector>

#include "absl/functional/function_ref.h"
#include "absl/status/status.h"
#include "agent/common/key_span.h"

namespace holdfast::agent {

// Beyond this number, further writes are remembered as one range of keys.
inline constexpr size_t kPendingWritesMax = 1024;

class PendingWrites {
 public:
  // Starts with the writes in the file `path`. If `path` is empty, there is no file.
  explicit PendingWrites(std::string path);

  // `incarnation` identifies the history that `revision` belongs to, and is 0 if that is unknown.
  void Add(const KeySpan& keys, uint64_t incarnation, int64_t revision);
  // Drops the writes up to this revision, and those of other histories, which a restore has ended.
  void DropUpTo(uint64_t incarnation, int64_t revision);
  // A write whose keys satisfy `is_replaced` does not count.
  bool Overlap(const std::vector<KeySpan>& keys,
               absl::FunctionRef<bool(const KeySpan&)> is_replaced) const;
  // Replaces the file, without fsync. A failure is logged.
  void Save();

 private:
  struct Write {
    KeySpan keys;
    uint64_t incarnation = 0;
    int64_t revision = 0;
  };

  const std::string path_;
  std::mutex file_mutex_;    // Taken before `mutex_`, so that reads never wait for the disk.
  bool is_failing_ = false;  // Guarded by `file_mutex_`.
  mutable std::mutex mutex_;
  std::vector<Write> writes_;
};

}  // namespace holdfast::agent
