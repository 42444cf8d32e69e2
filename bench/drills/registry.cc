// The list of all drills; each is in a file of its own.
#include <fmt/format.h>

#include <algorithm>
#include <set>

#include "base/strings.h"
#include "bench/drills/all.h"
#include "bench/drills/drill_run.h"
#include "bench/drills/drills.h"

namespace holdfast::bench {
namespace {

std::string ListText() {
  std::string text = "holdfast-bench drill NAME... | NUMBER... | all\n\n";
  for (const DrillEntry& entry : AllDrills()) {
    text +=
        fmt::format("  {:>2}  {:<16} {}\n", entry.number > 0 ? fmt::to_string(entry.number) : "",
                    entry.name, entry.title);
  }
  return text;
}

bool LeftOut(const DrillEntry* entry) {
  const absl::Status possible = entry->possible != nullptr ? entry->possible() : absl::OkStatus();
  if (!possible.ok())
    fmt::print(stderr, "drill {} is skipped: {}\n", entry->name, base::Message(possible));
  return !possible.ok();
}

}  // namespace

const std::vector<DrillEntry>& AllDrills() {
  static const auto& drills = *new std::vector<DrillEntry>{
      {1, "leader-killed", "the leader is killed under load", LeaderKilled},
      {2, "quorum-lost", "two of three members are killed", QuorumLost},
      {3, "all-gone", "all servers are down", AllGone},
      {4, "cold-start", "the service restarts while all servers are down", ColdStart},
      {5, "reboot", "the disk cache was written before a reboot", Reboot},
      {6, "deposed-leader", "a reader is isolated with a deposed leader while other clients write",
       DeposedLeader},
      {7, "paused", "a follower, the leader and the client are paused and resumed", Paused},
      {8, "bad-config",
       "bad values: unparsable, too large, deleted, and one that crashes the service", BadConfig},
      {9, "revoked", "a user is revoked just after the service loses its network", Revoked},
      {10, "herd", "many clients reconnect at once", Herd},
      {11, "half-open", "connections stay open but carry no data", HalfOpen},
      {12, "unavailable", "servers return UNAVAILABLE for every request", AlwaysUnavailable},
      {13, "restore", "the cluster is restored from a backup, so revisions decrease", Restore},
      {14, "disk-damage", "the disk cache is damaged in many ways", DiskDamage},
      {15, "fork", "cloned processes write with the same write session", Fork},
      {16, "logins", "three kinds of client log in while two of three members are down",
       LoginsWithoutQuorum},
      {17, "logins-restart", "the last member restarts alone: old tokens and new logins",
       LoginsAfterRestart},
      {18, "rights-too-old", "a user is deleted while a member is partitioned", PermissionsTooOld},
      {19, "deny-users", "a user is denied on a partitioned member", DenyUsers},
      {20, "clocks-apart", "the members' wall clocks are hours apart, and jump", ClocksApart,
       CanSetClocks},
      {21, "people-restart", "the login service is killed while all servers are down",
       PeopleAfterRestart, HasLoginService},
      {22, "repair", "one command rolls back a bad change or accepts a rejected one", Repair},
      {23, "rollout", "good and bad changes to a staged prefix that many processes mirror",
       StagedRollout},
      {24, "flood", "a job floods a limited prefix beside another writer", FloodedPrefix},
      kJune12Drill,
      {0, "november-18", "18 November 2025: a bad file every five minutes", November18},
  };
  return drills;
}

absl::StatusOr<std::vector<const DrillEntry*>> DrillsNamed(const std::vector<std::string>& names) {
  std::set<const DrillEntry*> wanted;
  for (const std::string& name : names) {
    bool found = false;
    for (const DrillEntry& entry : AllDrills()) {
      if (name != "all" && name != entry.name &&
          (entry.number == 0 || name != fmt::to_string(entry.number))) {
        continue;
      }
      wanted.insert(&entry);
      found = true;
    }
    if (!found) {
      return absl::InvalidArgumentError(
          fmt::format("'{}' is not a drill; run 'holdfast-bench drill list' to see them", name));
    }
  }
  std::vector<const DrillEntry*> in_order(wanted.begin(), wanted.end());
  std::ranges::sort(in_order);  // they lie in one array
  return in_order;
}

absl::StatusOr<BenchReport> RunDrills(const Options& options, const std::atomic<bool>& cancelled) {
  if (options.drill.names == std::vector<std::string>{"list"}) {
    return BenchReport{.text = ListText(), .passed = true};
  }
  auto drills = DrillsNamed(options.drill.names);
  if (!drills.ok()) return drills.status();
  if (std::ranges::count(options.drill.names, "all") > 0) std::erase_if(*drills, LeftOut);
  return PlayDrills(*drills, options, cancelled);
}

}  // namespace holdfast::bench
