// The fleet: services with many processes, which mirror /fleet/ with the library's default policy.
#pragma once

#include <deque>
#include <map>
#include <set>
#include <string>
#include <vector>

#include "tests/simulation/periods.h"

namespace holdfast::simulation {

inline constexpr char kFleet[] = "/fleet/";
// A value that begins with "includes" is valid only together with this key.
inline constexpr char kIncludedKey[] = "/fleet/included";

// The processes of a machine share one cache directory.
struct FleetMachine {
  Host* host = nullptr;
  std::vector<Process*> processes = {};  // Including those that have ended.
  bool is_stopped = false;
  bool has_good_cache = false;
  bool was_harmed = false;
  int kills = 0;
  Moment answered_at = -kNever;  // When a process that no value has harmed last handled a request.
  Periods away = {};             // It is stopped or suspended.
};

struct FleetService {
  std::string name;
  std::string key;  // The key that it depends on.
  // "always" reads the key for each request, and "live" also needs it as a live value in order to
  // start. The others are "at-start" and "never".
  std::string reads;
  // What a bad value does. The process can "crash", "exit" with an error code, "report" it with
  // MarkBad, or "reject" it in a validator or parser.
  std::string harm;
  int workers = 1;  // The processes on each machine.
  absl::Duration
      lifetime;          // A process exits after about this long, as a job or recycled worker does.
  absl::Duration pause;  // The time until the next process starts.
  // Whether each machine also has a process that opens the configuration, but serves no requests.
  bool idle_parent = false;
  bool names_by_site = false;  // Its clients are named web-a and web-b instead of web-1 and web-2.
  bool has_guards = false;     // Its policy is FailStatic instead of Latest.
  std::string tier;            // The value of its clients' label `tier`.
  std::deque<FleetMachine> machines = {};
  // The processes that each value has harmed while it was not stored.
  std::map<std::string, std::set<int>> harmed_on_trial = {};
};

struct Fleet {
  std::deque<FleetService> services;
  bool changing = false;  // The OperatorLock for changes.
  bool is_staged = false;
  bool has_required_check = false;
  bool next_check_is_slow = false;  // The next call of a validator takes half a second.
  bool checks_fail = false;         // Validators fail for a reason other than the data.
  std::vector<Moment> accidents;    // When a machine's processes were killed or suspended.
  Periods bad_data;                 // The store may hold data that harms a service.
  Periods large_edits;              // A large edit has not been approved yet.

  // Returns null if there is no such service, or it has no machine.
  FleetMachine* FirstMachineOf(const std::string& service);
};

}  // namespace holdfast::simulation
