// A plain model of a mirror's deletion guard and growth guard with their default limits, from "Bad
// updates" in docs/use/mirrors.md.
#pragma once

#include <cstdint>
#include <map>
#include <string>
#include <vector>

#include "tests/simulation/timeline.h"

namespace holdfast::simulation {

struct ServedSet {
  Values values;
  int64_t revision = 0;
  // It may have passed its probation, so that the prefix may grow to twice its size again.
  bool is_proven = true;
};

// Covers the changes under `prefix` from revision `first` to `last`.
struct Approval {
  std::string prefix;
  int64_t first = 0;
  int64_t last = 0;
  // The mirror had it before its next full sync, which therefore cannot extend it.
  bool is_received = false;
};

// Where the manual leaves the outcome open, `may_pass` is true and `must_pass` is not.
struct GuardVerdict {
  bool may_pass = false;
  bool must_pass = false;
};

struct GuardModel {
  std::string prefix;
  // The full size of each value that was written, by its Brief.
  std::map<std::string, size_t> sizes = {};
  std::vector<ServedSet> served = {};  // The newest is last.
  std::vector<Approval> approvals = {};

  size_t BytesOf(const Values& values) const;
  // Judges the step from the newest served set to that revision. The mirror has had no full sync
  // after revision `loaded`.
  GuardVerdict Judge(const Timeline& timeline, int64_t revision, int64_t loaded) const;
};

}  // namespace holdfast::simulation
