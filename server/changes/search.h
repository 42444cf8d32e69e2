// The shared state of a search through the store's history (its events in revision order): a view
// of the store, the keys to search, the limits, and a way to cancel the search when its caller
// stops waiting.
//
// Not thread-safe.
#pragma once

#include <cstddef>
#include <cstdint>
#include <functional>
#include <string>
#include <string_view>
#include <utility>

#include "absl/status/status.h"
#include "base/prefix_end.h"
#include "server/apply/marker_keys.h"
#include "server/apply/staging_keys.h"
#include "storage/mvcc/mvcc_store.h"

namespace holdfast::server {

// The keys under a prefix, or a single key. It never contains the keys that members write for
// themselves: marker keys, which record approvals and unfinished rollbacks, and the records of
// staged rollouts (Changes M1).
class KeyScope {
 public:
  // With `one_key`, `prefix` is the single key.
  KeyScope(std::string_view prefix, bool one_key)
      : prefix_(prefix), end_(one_key ? "" : base::PrefixEnd(prefix)) {}

  const std::string& prefix() const { return prefix_; }
  bool one_key() const { return end_.empty(); }
  // The result points into this object.
  storage::KeySpan span() const { return storage::KeySpan::Of(prefix_, end_); }
  bool Contains(std::string_view key) const {
    return (one_key() ? key == prefix_ : key.starts_with(prefix_)) && !IsMarkerKey(key) &&
           !IsStagingKey(key);
  }

 private:
  std::string prefix_;
  std::string end_;
};

// The bytes that each key counts against SearchLimits::kept_bytes in addition to its size.
inline constexpr size_t kKeptKeyOverhead = 64;

// Bounds the memory and the work of a search. Tests use smaller limits.
struct SearchLimits {
  // There are two ways to find changes. The history is in revision order, but holds the events of
  // all keys. A prefix's keys are stored together, but most of them have not changed. A scan of the
  // history reconsiders which way is cheaper after it has read this many events, or bytes, of
  // unrelated keys.
  size_t events = 10'000;
  size_t bytes = size_t{8} << 20;
  // The memory for the keys that a search keeps. Each counts as its size plus kKeptKeyOverhead.
  // Reaching it changes how the search proceeds, and is not an error.
  size_t kept_bytes = size_t{16} << 20;
  // The limits of one transaction of a rollback (restoring a prefix to an earlier revision) or an
  // undo (reverting one revision). A larger one needs several transactions (Changes H6).
  int64_t batch_keys = 10'000;
  size_t batch_bytes = size_t{8} << 20;
};

class HistorySearch {
 public:
  // `still_wanted` returns whether the caller is still waiting. If it is null, the search is never
  // cancelled. The view must outlive this object.
  explicit HistorySearch(const storage::MvccStore::View* view,
                         std::function<bool()> still_wanted = nullptr,
                         const SearchLimits& limits = {})
      : view_(view), still_wanted_(std::move(still_wanted)), limits_(limits) {}

  const storage::MvccStore::View& view() const { return *view_; }
  const storage::AppliedState& state() const { return view_->applied(); }
  const SearchLimits& limits() const { return limits_; }

  // Call this for each step of a scan. Returns false if the scan must end, and status() then has
  // the reason.
  bool Step() {
    if (++steps_ % kStepsPerCancelCheck == 0 && still_wanted_ && !still_wanted_()) {
      status_.Update(absl::CancelledError("holdfast: the request was cancelled"));
    }
    return status_.ok();
  }
  // Records `status` if it is the first error. Returns true if there has been no error.
  bool UpdateStatus(const absl::Status& status) {
    status_.Update(status);
    return status_.ok();
  }
  const absl::Status& status() const { return status_; }

 private:
  static constexpr uint64_t kStepsPerCancelCheck = 256;

  const storage::MvccStore::View* view_;
  std::function<bool()> still_wanted_;
  SearchLimits limits_;
  uint64_t steps_ = 0;
  absl::Status status_;
};

// Counts the events of unrelated keys that a scan of the history has read.
class WastedReads {
 public:
  // `limits` must outlive this object.
  explicit WastedReads(const SearchLimits& limits) : limits_(limits) {}

  // Returns true, and resets the counts, if this event exceeds SearchLimits::events or
  // SearchLimits::bytes.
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
