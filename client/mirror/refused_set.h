// What an adopted mirror has and does not serve, for a reader that must not miss a revocation.
#pragma once

#include <cstddef>
#include <memory>
#include <set>
#include <string>

#include "holdfast/snapshot.h"

namespace holdfast::internal {

struct RefusedSet {
  static constexpr size_t kMeantMax = 4096;  // they are copied at each change

  MirrorSnapshot records = {};  // the newest set
  // Keys that were changed or removed after the refusal, in steps that the guard would have let
  // through by themselves: no part of the accident. May be null.
  std::shared_ptr<const std::set<std::string>> meant = nullptr;
  // For a mirror with a tap: the keys that the first rejected revision has deleted, if it has
  // deleted several and was rejected by itself. May be null.
  std::shared_ptr<const std::set<std::string, std::less<>>> accident = nullptr;

  bool IsMeant(const std::string& key) const { return meant != nullptr && meant->contains(key); }
};

}  // namespace holdfast::internal
