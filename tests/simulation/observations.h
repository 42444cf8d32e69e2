// What the callers of a run have done and seen. The checkers know nothing else, except the
// timelines, which callers have seen too, and the faults that the run has caused.
#pragma once

#include <cstdint>
#include <deque>
#include <map>
#include <optional>
#include <set>
#include <string>
#include <vector>

#include "tests/simulation/kernel/kernel.h"
#include "tests/simulation/timeline.h"

namespace holdfast::simulation {

// A successful read of a range, by any path.
struct Reading {
  // Whatever must not go back to an older store (G8). Empty for a plain etcd client.
  std::string user;
  std::string path;  // For messages.
  std::string range;
  Moment began;
  Moment ended;
  int64_t revision = 0;  // 0: the answer names none.
  Values values = {};
  // Keys that the answer marks as a trial or an override.
  std::set<std::string> marked = {};
  bool from_mirror = false;
  bool linearizable = false;
  // The age that the answer claims to have proven, at its end.
  absl::Duration age = absl::InfiniteDuration();

  // One more reason for which it has to show a change: that it was seen by `time`, or that its
  // revision is at most `revision`.
  struct Demand {
    std::string_view violation;
    Moment time = -absl::InfiniteDuration();
    int64_t revision = 0;
    // A guard may hold back the other changes.
    bool only_deletions = false;
  };
  std::vector<Demand> demands = {};
};

// A write of one key. No two writes have the same value.
struct Writing {
  enum class Outcome { kDone, kRefused, kUnknown };

  std::string user;
  std::string key;
  std::optional<std::string> value;  // Absent: a deletion.
  std::optional<int64_t> if_modified_at = {};
  absl::Duration ttl = absl::ZeroDuration();
  Moment began;
  Moment ended = kNever;
  Outcome outcome = Outcome::kUnknown;
  int64_t revision = 0;  // 0: the answer names none.
};

// One watch on one stream.
struct Watching {
  struct Event {
    int64_t revision = 0;
    std::string key;
    std::optional<std::string> value;
    std::optional<std::string> previous;
    bool operator==(const Event&) const = default;
  };

  std::string path;
  std::string range;
  bool is_of_agent = false;
  Moment began;
  Moment ended = kNever;
  int64_t after_revision = 0;
  int64_t through_revision = 0;  // Of its last event or progress notification.
  std::vector<Event> events = {};
  // It must have delivered what was seen by then.
  Moment current_at = -absl::InfiniteDuration();
};

struct LeaseUse {
  std::string key;
  absl::Duration ttl;
  // When the last grant or renewal that succeeded was sent, and when the last one of all ended.
  Moment renewed_at;
  Moment confirmed_at = Now();  // When its response arrived.
  Moment last_try_at = kNever;
  Moment revoked_at = kNever;
};

// A key without a value is to be deleted.
using Wishes = std::map<std::string, std::optional<std::string>>;

// A command of the operator that concerns /config/.
struct Command {
  enum class Kind { kWrite, kProposal, kHalt, kHurry, kRollback };

  Kind kind = Kind::kWrite;
  std::string text;
  Wishes wishes = {};
  bool waits = true;  // Until the keys are as it wishes.
  Moment began;
  Moment ended = kNever;
  int exit_code = -1;
  int64_t rollout = 0;  // That its output names.
  int64_t meant_rollout = 0;

  bool IsPush() const { return text.find("--push") != std::string::npos; }
};

// A harmful value has reached a process that it harms.
struct Harm {
  std::string value;
  int process = 0;
  bool on_trial = false;
  Moment at;
};

// The end of a service's process, or a pause, that no value has caused.
struct Incident {
  enum class Kind { kRestart, kAccident, kExitWithoutClose, kFailedJob };

  Kind kind = Kind::kAccident;
  std::string service;
  Moment at;
};

// References to the elements stay valid, so a caller can fill in the outcome later.
struct Observations {
  std::deque<Reading> readings;
  std::deque<Writing> writings;
  std::deque<Watching> watches;
  std::deque<LeaseUse> leases;
  std::deque<Command> commands;
  std::vector<Harm> harms;
  std::vector<Incident> incidents;
  // When an application read its configuration in a process that was too old to be a short job.
  std::set<Moment> steady_reads;
  // When each key and value was first found in a disk cache of /config/.
  std::map<std::pair<std::string, std::string>, Moment> cached;
  // When a service first served the trial of each rollout.
  std::map<uint64_t, Moment> trials;
  // The revisions of /config/app/ that a fail-closed mirror has served.
  std::set<int64_t> served_fail_closed;
};

}  // namespace holdfast::simulation
