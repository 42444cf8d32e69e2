// Computes etcd's range_end for all keys with a given prefix.
#pragma once

#include <string>
#include <string_view>

namespace holdfast::base {

// Returns the smallest key that is greater than every key with this prefix. If there is none,
// returns "\0", which means that the range has no upper bound.
inline std::string PrefixEnd(std::string_view prefix) {
  std::string end(prefix.substr(0, prefix.find_last_not_of('\xff') + 1));
  if (end.empty()) return std::string(1, '\0');
  end.back() = static_cast<char>(static_cast<unsigned char>(end.back()) + 1);
  return end;
}

}  // namespace holdfast::base
