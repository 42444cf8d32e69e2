// Tracks which keys of a proposed change the service has used while its mirror (its in-memory copy
// of a prefix) serves that change, before a staged rollout commits it. That time is called a trial.
// The trial counts only once all of them have been used (Rollout D8). The class is thread-safe and
// lock-free.
#pragma once

#include <algorithm>
#include <atomic>
#include <cstddef>
#include <string>
#include <string_view>
#include <vector>

#include "client/disk/override_file.h"

namespace holdfast::internal {

class TrialUse {
 public:
  // `change` has the keys that the proposal writes and deletes. They are copied.
  explicit TrialUse(const Override& change)
      : keys_(change.deleted),
        is_used_(change.put.size() + change.deleted.size()),
        unused_(is_used_.size()) {
    for (const Entry& entry : change.put) keys_.push_back(entry.key);
    std::ranges::sort(keys_);
  }

  // Returns how many of the change's keys have not been marked as used.
  size_t unused() const { return unused_.load(std::memory_order_relaxed); }

  // Ignores a key that is not part of the change.
  void MarkKeyUsed(std::string_view key) {
    const auto found = std::lower_bound(keys_.begin(), keys_.end(), key);
    if (found != keys_.end() && *found == key) MarkUsed(found);
  }
  // Marks the keys in [begin, end) as used. An empty end means no limit.
  void MarkRangeUsed(std::string_view begin, std::string_view end) {
    for (auto key = std::lower_bound(keys_.begin(), keys_.end(), begin);
         unused() > 0 && key != keys_.end() && (end.empty() || *key < end); ++key) {
      MarkUsed(key);
    }
  }

 private:
  void MarkUsed(std::vector<std::string>::iterator key) {
    std::atomic<bool>& is_used = is_used_[static_cast<size_t>(key - keys_.begin())];
    if (!is_used.load(std::memory_order_relaxed) && !is_used.exchange(true)) --unused_;
  }

  std::vector<std::string> keys_;
  std::vector<std::atomic<bool>> is_used_;
  std::atomic<size_t> unused_;
};

}  // namespace holdfast::internal
