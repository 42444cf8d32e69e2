// A simple model of a mirror's deletion guard and growth guard, against which the simulation checks
// real mirrors. The guards reject an update that deletes too many keys of a prefix or grows it too
// much, until an operator approves it. The reader chooses both limits. The exceptions for small
// prefixes and for repairs are those of docs/use/guards.md.
//
// A mirror is a client's local copy of a prefix. In a full sync it loads the whole prefix again
// instead of single changes. A snapshot has passed its probation once the process has served it for
// a while without crashing.
#pragma once

#include <cstdint>
#include <map>
#include <string>
#include <vector>

#include "tests/simulation/timeline.h"

namespace holdfast::simulation {

// A snapshot of the prefix that the mirror has served.
struct ServedSnapshot {
  Values values;
  int64_t revision = 0;
  // Whether the snapshot may have passed its probation, so that the prefix may grow to twice its
  // size again.
  bool may_be_past_probation = true;
};

// An operator's approval of the changes under `prefix`, from revision `first` to `last`.
struct Approval {
  std::string prefix;
  int64_t first = 0;
  int64_t last = 0;
  // Whether the mirror received it before its next full sync, which therefore cannot extend it.
  bool is_received = false;
};

// Whether the guards may or must let an update pass. Where the manual leaves the outcome open,
// `may_pass` is true and `must_pass` is false.
struct GuardVerdict {
  bool may_pass = false;
  bool must_pass = false;
};

// What the guards of one mirror of `prefix` can know.
struct GuardModel {
  std::string prefix;
  // The full size in bytes of each value that was written, keyed by the abbreviated value (the
  // short form from AbbreviateValue, which `Values` holds).
  std::map<std::string, size_t> sizes = {};
  std::vector<ServedSnapshot> served = {};  // The newest is last.
  std::vector<Approval> approvals = {};
  // What the reader passes to HoldIfDeletes and HoldIfGrows.
  double deleted_share_max = 0;
  double growth_max = 0;

  // Returns the full size of the keys and values. REQUIRES: `sizes` has each value.
  size_t BytesOf(const Values& values) const;
  // Evaluates the update from the newest served snapshot to `revision`. The mirror has had no full
  // sync after revision `loaded`. `timeline` is the recorded history of the cluster's keys.
  // REQUIRES: `served` is not empty.
  GuardVerdict Evaluate(const Timeline& timeline, int64_t revision, int64_t loaded) const;
  // The same, but as if the update were a single change.
  GuardVerdict EvaluateAsOne(const Timeline& timeline, int64_t revision, int64_t loaded) const;
};

}  // namespace holdfast::simulation
