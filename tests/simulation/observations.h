// The records of what the clients and the operator have done and seen in a simulation run. The
// checkers use only these records, the stores' timelines, which also come from clients, and the
// faults that the run has caused. Ids such as G8 refer to docs/reference/guarantees.md.
//
// A mirror is a client's local copy of a prefix. In a rollout, some mirrors serve a proposed change
// as a trial before it is committed, whereas a push takes effect at once. An override is an
// operator's file that replaces values in one mirror. A store is one history of the cluster's data,
// which a restore or a recovery ends, and its timeline lists every version of its keys. A `range`
// is a prefix if it is empty or ends with a slash, and otherwise a single key.
#pragma once

#include <cstdint>
#include <deque>
#include <map>
#include <optional>
#include <set>
#include <string>
#include <vector>

#include "tests/simulation/judge.h"
#include "tests/simulation/kernel/kernel.h"
#include "tests/simulation/timeline.h"

namespace holdfast::simulation {

// A successful read of a range, through any kind of client.
struct ObservedRead {
  // The library client, mirror or agent that must not return to an older store (G8). Empty for a
  // plain etcd client.
  std::string user;
  std::string path;  // Describes the reader or endpoint in messages.
  std::string range;
  Moment began;
  Moment ended;
  int64_t revision = 0;  // 0 if the response has no revision.
  Values values = {};
  // The keys that the response marks as coming from a trial or an override, and those that a stale
  // mirror may hide because they have expired.
  std::set<std::string> marked = {};
  bool from_mirror = false;
  bool linearizable = false;
  // The proven age that the response reports, as of `ended`: the read includes every write that was
  // acknowledged longer ago. Infinite if there is none.
  absl::Duration age = absl::InfiniteDuration();

  // An additional requirement: the read must show every change that was seen by `time`, or whose
  // revision is at most `revision`. Otherwise it fails `check`.
  struct Requirement {
    Case check;
    Moment time = -absl::InfiniteDuration();
    int64_t revision = 0;
    // Requires only deletions, because a guard (a mirror's check of an update) may reject the other
    // changes.
    bool only_deletions = false;
  };
  std::vector<Requirement> requirements = {};
};

// A write of one key. No two writes have the same value.
struct ObservedWrite {
  enum class Outcome { kDone, kRejected, kUnknown };

  std::string user;  // The client that must not return to an older store (G8), or empty.
  std::string key;
  std::optional<std::string> value;  // Absent for a deletion.
  // For a compare-and-swap, the mod revision that the key must have.
  std::optional<int64_t> if_modified_at = {};
  absl::Duration ttl = absl::ZeroDuration();  // Zero if the key does not expire.
  Moment began;
  Moment ended = kNever;
  Outcome outcome = Outcome::kUnknown;
  int64_t revision = 0;  // 0 if the response has no revision.
};

// One watch on one stream, with the events that it has delivered.
struct ObservedWatch {
  struct Event {
    int64_t revision = 0;
    std::string key;
    std::optional<std::string> value;     // Absent for a deletion.
    std::optional<std::string> previous;  // The value of the event's `prev_kv`, if it has one.
    bool operator==(const Event&) const = default;
  };

  std::string path;  // Describes the watcher or endpoint in messages.
  std::string range;
  // Whether it watches the agent, a local proxy, instead of a member.
  bool is_of_agent = false;
  Moment began;
  Moment ended = kNever;
  // The watch starts after this revision. For a watch from now, it is 0 until the watch is created.
  int64_t after_revision = 0;
  int64_t through_revision = 0;  // The revision of its last event or progress notification.
  std::vector<Event> events = {};
  // If the watch has lasted until its own deadline, that time. It must have been current then.
  Moment expired_at = kNever;
};

// A lease with one key, which a client renews for a while.
struct LeaseUse {
  std::string key;
  absl::Duration ttl;
  // `renewed_at` is when the last successful grant or renewal was sent. `last_try_at` is when the
  // last attempt ended, whether or not it succeeded.
  Moment renewed_at;
  Moment confirmed_at = Now();  // When the last successful response arrived.
  Moment last_try_at = kNever;
  Moment revoked_at = kNever;
};

// The values that a command asks for, by key. A key without a value is to be deleted.
using DesiredValues = std::map<std::string, std::optional<std::string>>;

// A holdfastctl command of the operator that concerns /config/.
struct Command {
  // kProposal starts a rollout, kHalt stops one, and kHurry is `rollout next` or `rollout push`.
  enum class Kind { kWrite, kProposal, kHalt, kHurry, kRollback };

  Kind kind = Kind::kWrite;
  std::string text;  // Its arguments, joined by spaces.
  DesiredValues desired = {};
  bool waits = true;  // Whether it waits until the keys have the desired values.
  Moment began;
  Moment ended = kNever;
  int exit_code = -1;
  int64_t rollout = 0;  // The id of the rollout that its output names.
  // For a halt, the id of the rollout that the operator intends to stop.
  int64_t intended_rollout = 0;

  bool IsPush() const {
    return text.find("--push") != std::string::npos || text.starts_with("rollout push");
  }
};

// Any run of holdfastctl by the operator.
struct Invocation {
  std::vector<std::string> arguments;
  Moment began;
  Moment ended = kNever;
};

// Records that a harmful value has reached a process that it harms.
struct Harm {
  std::string value;
  int process = 0;        // Its Process::id.
  bool on_trial = false;  // Whether the value came from a rollout's trial.
  Moment at;
};

// Records that a service's process has ended or paused for a reason other than a harmful value.
struct Incident {
  // kRestart is an orderly exit, and kAccident a kill or a power cut. kExitWithoutClose is exit(0)
  // with an open client, and kFailedJob is a short job's exit(1).
  enum class Kind { kRestart, kAccident, kExitWithoutClose, kFailedJob };

  Kind kind = Kind::kAccident;
  std::string service;
  Moment at;
};

// All records of a run. References to the elements of the deques stay valid, so a caller can fill
// in the outcome later.
struct Observations {
  std::deque<ObservedRead> reads;
  std::deque<ObservedWrite> writes;
  std::deque<ObservedWatch> watches;
  std::deque<LeaseUse> leases;
  std::deque<Command> commands;
  std::deque<Invocation> invocations;
  std::vector<Harm> harms;
  std::vector<Incident> incidents;
  // When each key and value was first found in a disk cache of /config/.
  std::map<std::pair<std::string, std::string>, Moment> cached;
  // The revisions of /config/app/ that a fail-closed mirror has served. Such a mirror fails reads
  // rather than serve data that is too old.
  std::set<int64_t> served_fail_closed;
};

}  // namespace holdfast::simulation
