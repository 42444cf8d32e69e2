// Interprets etcd's `key` and `range_end`. The store, watches and permission checks all use it, so
// that they agree on which keys a request covers (Auth P1).
#pragma once

#include <string_view>

namespace holdfast::storage {

// It points into the strings that it was made from, which must outlive it.
struct KeySpan {
  enum class Kind { kSingle, kBounded, kUnbounded };
  // The smallest possible key. As a range_end, it means that the range has no end.
  static constexpr std::string_view kZero{"\0", 1};

  Kind kind = Kind::kSingle;
  std::string_view begin;
  std::string_view end;  // Exclusive. Only set for kBounded.

  static KeySpan Of(std::string_view key, std::string_view range_end) {
    if (range_end.empty()) return {Kind::kSingle, key, {}};
    if (range_end == kZero) return {Kind::kUnbounded, key, {}};
    return {Kind::kBounded, key, range_end};
  }
  bool empty() const { return kind == Kind::kBounded && begin >= end; }
};

}  // namespace holdfast::storage
