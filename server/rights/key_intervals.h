// A union of half-open key intervals, such as the keys that a role may read (Auth P1). It stores
// views, so the caller's strings must outlive it.
#pragma once

#include <algorithm>
#include <optional>
#include <string_view>
#include <vector>

namespace holdfast::server {

class KeyIntervals {
 public:
  // As the end of an interval, this means that there is no upper bound.
  static constexpr std::string_view kUnbounded{};

  // Returns the later of two interval ends, where kUnbounded is the latest.
  static std::string_view MaxEnd(std::string_view a, std::string_view b) {
    return a == kUnbounded || b == kUnbounded ? kUnbounded : std::max(a, b);
  }

  // Adds [begin, end), and merges it with the last interval if they overlap or touch.
  // REQUIRES: `begin` is not less than in any earlier call.
  void Append(std::string_view begin, std::string_view end) {
    if (intervals_.empty() ||
        (intervals_.back().end != kUnbounded && intervals_.back().end < begin)) {
      intervals_.push_back({begin, end});
    } else {
      intervals_.back().end = MaxEnd(intervals_.back().end, end);
    }
  }

  // Returns the end of the interval that contains `key`, or nullopt if there is none.
  std::optional<std::string_view> EndOfIntervalAt(std::string_view key) const {
    const auto next = FirstAfter(key);
    if (next == intervals_.begin()) return std::nullopt;
    const std::string_view end = (next - 1)->end;
    return end == kUnbounded || key < end ? std::optional(end) : std::nullopt;
  }

  // Returns the start of the first interval that begins after `key`, or kUnbounded if there is
  // none.
  std::string_view NextBeginAfter(std::string_view key) const {
    const auto next = FirstAfter(key);
    return next == intervals_.end() ? kUnbounded : next->begin;
  }

  // Calls `visit(begin, end)` for each interval, in ascending order.
  template <class Visit>
  void ForEach(Visit visit) const {
    for (const Interval& interval : intervals_) visit(interval.begin, interval.end);
  }

  static KeyIntervals UnionOf(const std::vector<const KeyIntervals*>& parts) {
    std::vector<Interval> all;
    for (const KeyIntervals* part : parts) {
      all.insert(all.end(), part->intervals_.begin(), part->intervals_.end());
    }
    std::ranges::sort(all, {}, &Interval::begin);
    KeyIntervals whole;
    for (const Interval& interval : all) whole.Append(interval.begin, interval.end);
    return whole;
  }

 private:
  struct Interval {
    std::string_view begin;
    std::string_view end;
  };
  std::vector<Interval>::const_iterator FirstAfter(std::string_view key) const {
    return std::ranges::upper_bound(intervals_, key, {}, &Interval::begin);
  }

  std::vector<Interval> intervals_;  // Ascending, with a gap between any two.
};

}  // namespace holdfast::server
