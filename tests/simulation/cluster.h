// The members' machines, their service managers, and the stores that they have belonged to.
#pragma once

#include <deque>
#include <string>
#include <vector>

#include "tests/simulation/kernel/kernel.h"
#include "tests/simulation/plan.h"
#include "tests/simulation/timeline.h"

namespace holdfast::simulation {

inline constexpr uint64_t kSmallQuotaBytes = uint64_t{10} << 20;
inline constexpr uint64_t kHistoryLimitBytes = uint64_t{1} << 20;

// One history. A forced recovery, a restore and a revert of all disks each begin another.
struct Store {
  int number = 0;
  // A store with a higher rank has replaced it. Reverted disks keep the rank.
  int rank = 0;
  Timeline timeline;
  // Since when none of its members has been running, because the operator has given it up.
  Moment given_up_at = kNever;
  Moment began_at;
  // Each time that its last member was stopped. The timeline may lack the last revisions then.
  std::vector<Moment> stops;

  void GiveUp() { stops.push_back(given_up_at = Now()); }
};

struct Member {
  Host* host = nullptr;
  Store* store = nullptr;  // That its disk belongs to, or that it is going to join.
  // Whether the operator counts it as a member of the newest store.
  bool in_cluster = false;
  // The service manager starts it whenever it is down, unless it has exited with code 0.
  bool enabled = false;
  // A fault or the operator has given it a reason to exit with an error.
  bool may_fail = false;
  std::string initial_cluster;
  bool joins = false;
  bool forces_new_cluster = false;
  // False while its disk may hold another history than that of its store.
  bool is_recorded = true;

  Process* process = nullptr;
  bool asked_to_stop = false;
  Moment stopping_since = kNever;
  // Since when it has been unable to reach any other member.
  Moment isolated_at = kNever;

  const std::string& name() const { return host->name; }
  bool running() const { return process != nullptr && process->alive(); }
  std::string PeerUrl() const;
  std::string DataDir() const { return name() + "/data"; }
  // For the calling process.
  std::string Address() const;
};

class Cluster {
 public:
  // Starts the first members. Each process of a member is followed by a watch of all keys, which
  // fills the timeline of its store.
  Cluster(const Settings& settings, Dice dice);

  // Also those that are no members at present.
  std::deque<Member>& machines() { return machines_; }
  std::vector<Member*> Members();
  Member* FindSpare();
  // Of all machines, for the calling process.
  std::vector<std::string> Endpoints() const;
  // The value of --initial-cluster that lists the present members.
  std::string MemberList();

  const std::deque<Store>& stores() const { return stores_; }
  Store& store() { return stores_.back(); }
  // Kills all members, and returns the store that follows.
  Store* GiveUpStore(bool replaces);

  // Keeps the member running from now on.
  void Enable(Member* member);
  // Kills it, and does not start it again.
  static void Disable(Member* member);

 private:
  std::vector<std::string> FlagsOf(const Member& member) const;
  void Launch(Member* member);
  void Supervise(Member* member, Dice dice);

  const Settings settings_;
  Host* const observer_host_;
  std::deque<Member> machines_;
  std::deque<Store> stores_;
  int launches_ = 0;
};

}  // namespace holdfast::simulation
