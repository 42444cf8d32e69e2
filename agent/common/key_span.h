// A range of keys, such as the one in a request, as a half-open interval [begin, end).
#pragma once

#include <algorithm>
#include <compare>
#include <string>
#include <string_view>

#include "base/prefix_end.h"

namespace holdfast::agent {

struct KeySpan {
  std::string begin;
  std::string end;  // Exclusive. Empty means that there is no upper bound.

  // Converts etcd's `key` and `range_end` fields.
  static KeySpan Of(const std::string& key, const std::string& range_end) {
    if (range_end.empty()) return {key, key + '\0'};
    return {key, range_end == std::string_view("\0", 1) ? "" : range_end};
  }
  static KeySpan OfPrefix(const std::string& prefix) { return Of(prefix, base::PrefixEnd(prefix)); }

  bool unbounded() const { return end.empty(); }
  bool empty() const { return !unbounded() && end <= begin; }
  bool is_single_key() const {
    return end.size() == begin.size() + 1 && end.back() == '\0' && end.starts_with(begin);
  }
  bool Contains(std::string_view key) const { return key >= begin && (unbounded() || key < end); }
  // Returns true if `other` lies within this span. An empty span is treated as located at its
  // `begin`.
  bool Contains(const KeySpan& other) const {
    return Contains(other.begin) && (unbounded() || (!other.unbounded() && other.end <= end));
  }
  bool Overlaps(const KeySpan& other) const {
    return Contains(other.begin) || other.Contains(begin);
  }
  // Returns the smallest span that contains both spans.
  KeySpan ExtendedBy(const KeySpan& other) const {
    return {std::min(begin, other.begin),
            unbounded() || other.unbounded() ? "" : std::max(end, other.end)};
  }

  auto operator<=>(const KeySpan&) const = default;  // NOLINT(modernize-use-nullptr): no pointer
};

}  // namespace holdfast::agent
