// The simulated cluster: the members' machines, the service managers that restart them, and the
// stores that they have belonged to. A store is one history of the cluster's data.
#pragma once

#include <deque>
#include <string>
#include <vector>

#include "tests/simulation/kernel/kernel.h"
#include "tests/simulation/periods.h"
#include "tests/simulation/plan.h"
#include "tests/simulation/timeline.h"

namespace holdfast::simulation {

// The members' --quota-backend-bytes with Settings::small_quota.
inline constexpr uint64_t kSmallQuotaBytes = uint64_t{10} << 20;
// The members' --history-bytes.
inline constexpr uint64_t kHistoryLimitBytes = uint64_t{1} << 20;

// One history of the cluster's data. A forced recovery, a restore and a revert of all disks each
// begin a new store.
struct Store {
  int number = 0;  // Its index in Cluster::stores().
  // A store with a higher rank has replaced this one. A revert of the disks keeps the rank.
  int rank = 0;
  Timeline timeline;  // Every version of every key, as watches have delivered them.
  // The time since which none of its members has been running, because the operator has abandoned
  // it.
  Moment abandoned_at = kNever;
  Moment began_at;
  // From this time on it serves, and its timeline has all that it has inherited.
  Moment serves_since = -kNever;
  // The times at which its last member was stopped. The timeline may lack the last revisions before
  // each of them.
  std::vector<Moment> stops;

  void Abandon() { stops.push_back(abandoned_at = Now()); }
};

// A machine that runs a member or is a spare for one, with the state of its service manager.
struct Member {
  Host* host = nullptr;
  Store* store = nullptr;  // The store that its disk belongs to, or that it is going to join.
  // Whether the operator counts it as a member of the newest store.
  bool in_cluster = false;
  // Whether the service manager starts it whenever it is down, unless it has exited with code 0.
  bool enabled = false;
  // Whether a fault or the operator has given it a reason to exit with an error.
  bool may_fail = false;
  // These set --initial-cluster, --initial-cluster-state=existing and --force-new-cluster at its
  // next start.
  std::string initial_cluster;
  bool joins = false;
  bool forces_new_cluster = false;
  // Whether its events go into the store's timeline. False while its disk may hold a different
  // history than that of its store.
  bool is_recorded = true;

  Process* process = nullptr;      // Its latest process, which may have exited. May be null.
  bool asked_to_stop = false;      // Setting it has the effect of SIGTERM.
  Moment stopping_since = kNever;  // When its latest process began an orderly stop.
  // The time since which it has been unable to reach any other member.
  Moment isolated_at = kNever;
  Moment started_at;     // When its latest process began.
  Periods local_faults;  // It is paused, its disk is faulty, or its connections are being reset.

  const std::string& name() const { return host->name; }
  bool running() const { return process != nullptr && process->alive(); }
  std::string PeerUrl() const;
  std::string DataDir() const { return name() + "/data"; }
  // Returns the address at which the calling process reaches the member's client port.
  std::string Address() const;
};

// Starts a process of `member` with these flags, and those that all members have. `directory` is
// relative to its host's.
void StartMemberProcess(Member* member, const Settings& settings, const std::string& directory,
                        std::vector<std::string> flags);

class Cluster {
 public:
  // Starts the initial members. Each process of a member gets a watch on all keys, which fills the
  // timeline of its store.
  Cluster(const Settings& settings, Dice dice);

  // Returns all machines, including those that are not members at present.
  std::deque<Member>& machines() { return machines_; }
  const std::deque<Member>& machines() const { return machines_; }
  // Returns the machines that are `in_cluster`.
  std::vector<Member*> Members();
  // Returns a machine that is not `in_cluster`, or null if there is none.
  Member* FindSpare();
  // Returns the client addresses of all machines, for use by the calling process.
  std::vector<std::string> Endpoints() const;
  // Returns the value of --initial-cluster that lists the present members.
  std::string MemberList();

  // The stores are listed oldest first, and store() is the newest.
  const std::deque<Store>& stores() const { return stores_; }
  Store& store() { return stores_.back(); }
  // Kills all members, and returns a new store that follows the current one. With `replaces`, the
  // new store has a higher rank than all others.
  Store* AbandonStore(bool replaces);

  // Starts the member, and keeps it running from now on.
  void Enable(Member* member);
  // Kills the member, and does not start it again.
  static void Disable(Member* member);

 private:
  std::vector<std::string> FlagsOf(const Member& member) const;
  void Launch(Member* member);
  void Supervise(Member* member, Dice dice);

  const Settings settings_;
  Host* const observer_host_;
  std::deque<Member> machines_;
  std::deque<Store> stores_;
  int highest_rank_ = 0;
};

}  // namespace holdfast::simulation
