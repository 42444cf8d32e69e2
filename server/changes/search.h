// What every look into the past begins with: a view, the keys that are meant, and somebody who
// waits for the answer.
//
// Threads: one at a time.
#pragma once

#include <cstddef>
#include <cstdint>
#include <functional>
#include <string>
#include <string_view>
#include <utility>

#include "absl/status/status.h"
#include "base/prefix_end.h"
#include "server/apply/marks.h"
#include "server/apply/staging_keys.h"
#include "storage/mvcc/mvcc_store.h"

namespace holdfast::server {

// A prefix, or one key. Marks are the members' own, and never among them (Changes M1).
class KeyScope {
 public:
  KeyScope(std::string_view prefix, bool one_key)
      : prefix_(prefix), end_(one_key ? "" : base::PrefixEnd(prefix)) {}

  const std::string& prefix() const { return prefix_; }
  bool one_key() const { return end_.empty(); }
  // Points into this.
  storage::KeySpan span() const { return storage::KeySpan::Of(prefix_, end_); }
  bool Contains(std::string_view key) const {
    return (one_key() ? key == prefix_ : key.starts_with(prefix_)) && !IsMarkKey(key) &&
           !IsStagingKey(key);
  }

 private:
  std::string prefix_;
  std::string end_;
};

inline constexpr size_t kKeptKeyOverhead = 64;

// Tests make them small.
struct SearchLimits {
  // The history is in the order of revisions and holds every key's events; the prefix's keys are
  // all in one place, and most of them have not changed. A search by the history weighs the two
  // anew after so many events, or bytes, of other keys.
  size_t events = 10'000;
  size_t bytes = size_t{8} << 20;
  // Keys that a search keeps in memory, each counted as kKeptKeyOverhead more than its bytes.
  size_t kept_bytes = size_t{16} << 20;
  // Changes H6: of one transaction.
  int64_t part_keys = 10'000;
  size_t part_bytes = size_t{8} << 20;
};

class Search {
 public:
  // `wanted`: whether anybody still waits; null: always. The view outlives this.
  explicit Search(const storage::MvccStore::View* view, std::function<bool()> wanted = nullptr,
                  const SearchLimits& limits = {})
      : view_(view), wanted_(std::move(wanted)), limits_(limits) {}

  const storage::MvccStore::View& view() const { return *view_; }
  const storage::AppliedState& state() const { return view_->applied(); }
  const SearchLimits& limits() const { return limits_; }

  // For each step of a walk. False: it is to end, and status() says why.
  bool Step() {
    if (++steps_ % kStepsPerLook == 0 && wanted_ && !wanted_()) {
      status_.Update(absl::CancelledError("holdfast: the request was cancelled"));
    }
    return status_.ok();
  }
  // Keeps the first error. True: there is none.
  bool Keep(const absl::Status& status) {
    status_.Update(status);
    return status_.ok();
  }
  const absl::Status& status() const { return status_; }

 private:
  static constexpr uint64_t kStepsPerLook = 256;

  const storage::MvccStore::View* view_;
  std::function<bool()> wanted_;
  SearchLimits limits_;
  uint64_t steps_ = 0;
  absl::Status status_;
};

// What a search by the history has read in vain.
class Detour {
 public:
  explicit Detour(const SearchLimits& limits) : limits_(limits) {}

  // True, and it begins anew: this event has filled a round.
  bool Add(const storage::EventView& event) {
    bytes_ += event.kv.key.size() + event.kv.value.size() + event.kv.metadata.size() +
              (event.previous.has_value() ? event.previous->value.size() : 0);
    if (++events_ <= limits_.events && bytes_ <= limits_.bytes) return false;
    events_ = bytes_ = 0;
    return true;
  }

 private:
  const SearchLimits& limits_;
  size_t events_ = 0;
  size_t bytes_ = 0;
};

}  // namespace holdfast::server
