// Remembers spans of keys in which a scan has found only deleted keys, so that later scans can skip
// them (Store K5). Locks, queues and lists of sessions leave such spans behind.
//
// A span stays empty, because the writer removes every key that it creates from it. Forgetting a
// span costs only time. The class is thread-safe.
#pragma once

#include <array>
#include <cstddef>
#include <cstdint>
#include <functional>
#include <map>
#include <mutex>
#include <optional>
#include <string>
#include <string_view>

namespace holdfast::storage::mvcc {

class EmptySpans {
 public:
  static constexpr size_t kSpansMax = 4096;
  // A span that would begin or end with a longer key is not kept.
  static constexpr size_t kKeyBytesMax = 512;
  // The finding of a scan is dropped if more keys than this were created while it ran.
  static constexpr size_t kRecentCreations = 1024;

  // No key in [begin, end) exists at the revision `since` or later.
  struct Span {
    std::string begin;
    std::string end;
    int64_t since = 0;
  };

  // Returns the span that contains `key`, if there is one that is empty at `revision`.
  std::optional<Span> Find(std::string_view key, int64_t revision);
  // Adds a span that is known to be empty up to the revision `checked_at`.
  void Add(const Span& span, int64_t checked_at);
  // The writer must call this before any reader can see the key.
  void NoteCreation(std::string_view key, int64_t revision);
  void Clear();

 private:
  struct Known {
    std::string begin;
    int64_t since = 0;
    bool is_used = false;  // A scan has met it since it was last split.
  };
  struct Creation {
    std::string key;
    int64_t revision = 0;
  };

  void Keep(std::string_view end, Known known);
  void RemoveRange(std::string_view begin, std::string_view end);
  void RemoveKey(std::string_view key);

  std::mutex mutex_;
  std::map<std::string, Known, std::less<>> by_end_;  // The spans do not overlap.
  std::array<Creation, kRecentCreations> recent_;     // A ring buffer.
  size_t creations_ = 0;
  int64_t complete_after_ = 0;  // `recent_` has every creation after this revision.
};

}  // namespace holdfast::storage::mvcc
