// etcd's key and range_end: one reading for the store, for watches and for rights (Auth P1).
#pragma once

#include <string_view>

namespace holdfast::storage {

// Points into the strings it was made from.
struct KeySpan {
  enum class Kind { kSingle, kBounded, kUnbounded };
  // The least key there can be; as a range_end, no end.
  static constexpr std::string_view kZero{"\0", 1};

  Kind kind = Kind::kSingle;
  std::string_view begin;
  std::string_view end;  // of kBounded; excluded

  static KeySpan Of(std::string_view key, std::string_view range_end) {
    if (range_end.empty()) return {Kind::kSingle, key, {}};
    if (range_end == kZero) return {Kind::kUnbounded, key, {}};
    return {Kind::kBounded, key, range_end};
  }
  bool empty() const { return kind == Kind::kBounded && begin >= end; }
};

}  // namespace holdfast::storage
