// The state that the steps of one simulated run share: the cluster, the clients, and what the
// checkers need to know about past faults and commands. Only one simulated thread runs at a time,
// so none of it needs a lock. A step is a timed action of the run's plan, such as a fault, and
// Settings configures the run's cluster (both in plan.h). A Moment is the virtual time since the
// start of the run, and kNever is infinite. Dice is a seeded random generator.
//
// A mirror is a client's local copy of a prefix. Its guards reject an update that deletes or adds
// too much. New data is in probation until the process has served it for a while. A crash during
// that time quarantines the change, so that the next process serves the previous data. A rollout
// lets some mirrors serve a change as a trial before it is committed. A gateway is a service that
// mirrors credentials. The agent is a local proxy that serves its mirrors through the etcd API. An
// override is an operator's local replacement of a mirror's values. A store is one history of the
// cluster's data, and its timeline records that history. Ids such as G6 refer to
// docs/reference/guarantees.md.
#pragma once

#include <deque>
#include <functional>
#include <map>
#include <optional>
#include <string>
#include <vector>

#include "holdfast/options.h"
#include "tests/simulation/callers.h"
#include "tests/simulation/cluster.h"
#include "tests/simulation/fleet.h"
#include "tests/simulation/observations.h"
#include "tests/simulation/plan.h"
#include "tests/simulation/report.h"

namespace holdfast::simulation {

// The key prefixes of the workload. Applications mirror kConfig. Within it, only kAppConfig may
// have a rule that requires rollouts.
inline constexpr char kData[] = "/data/";
inline constexpr char kBulk[] = "/bulk/";  // For more writes than its readers can receive.
inline constexpr char kConfig[] = "/config/";
inline constexpr char kAppConfig[] = "/config/app/";
inline constexpr char kFreeConfig[] = "/config/free/";
inline constexpr char kCredentials[] = "/auth/";
inline constexpr char kSessions[] = "/sessions/";  // For the agent's Workers KV API.
// The agent mirrors this prefix too, and may have an override for it.
inline constexpr char kFollowed[] = "/followed/";
inline constexpr char kAccounts[] = "/accounts/";
inline constexpr char kSigningKeys[] = "/accounts-signing/";
// The number of credentials under kCredentials, which are named k0, k1 and so on.
inline constexpr uint64_t kCredentialKeys = 3;
// The one key that the guest may write, but not read.
inline constexpr char kDropBox[] = "/drop-box";
inline constexpr int kSiteAgentPort = 2382;
// Logins work for this long without the cluster. An age is an upper bound, so they may end up to
// kLoginAgeMargin earlier.
inline constexpr absl::Duration kLoginAgeMax = absl::Hours(4);
inline constexpr absl::Duration kLoginAgeMargin = absl::Minutes(2);
// The guest's mirror deletes its data when it has been denied access for this long.
inline constexpr absl::Duration kForgetTime = absl::Seconds(10);

// A cluster counts as healthy from this long after a fault has ended.
inline constexpr absl::Duration kHealingTime = absl::Seconds(20);
// In a healthy cluster, the timeline has a change within this time of its acknowledgement.
inline constexpr absl::Duration kWatchLag = absl::Seconds(1);
// A reader that has served data for this long must have it on its disk (G16).
inline constexpr absl::Duration kCachingTime = absl::Seconds(3);
// In a healthy cluster, a revocation has to arrive within this time (G6).
inline constexpr absl::Duration kRevocationTime = absl::Seconds(10);
// Without faults, each step of a recovery has to succeed within this time (G13).
inline constexpr absl::Duration kRecoveryTime = absl::Seconds(100);

// A scoped lock that lets only one simulated thread at a time do a kind of work, as a single
// operator would. The constructor waits until `taken` is false.
class OperatorLock {
 public:
  explicit OperatorLock(bool& taken);
  ~OperatorLock() { taken_ = false; }
  OperatorLock(const OperatorLock&) = delete;
  OperatorLock& operator=(const OperatorLock&) = delete;

 private:
  bool& taken_;
};

// A simulated program that has a mirror, together with the service manager that restarts it.
struct Service {
  // An application uses /config/app/, and bad values harm it. An idle service and a short job
  // mirror that prefix without using it.
  enum class Kind { kApplication, kIdle, kJob, kGateway };
  // What a step asks the process to do: to close its client and exit, or to exit without closing.
  enum class Order { kNone, kStop, kExitWithoutClose };

  Kind kind = Kind::kApplication;
  Host* host = nullptr;
  Moment started_at;
  Process* process = nullptr;
  Order order = Order::kNone;
  bool takes_trials = true;  // If false, its mirror's policy is NoTrials.
  // The operator has deployed a version that no value harms, and that calls Mirror::MarkAccepted to
  // end a quarantine.
  bool lifts_quarantine = false;
  Moment overridden_since = kNever;
  Moment override_cleared_at = -kNever;
  std::set<std::string> harmed_by;  // The harmful values that it has used.
  bool has_data = false;            // Whether its disk cache has data without a harmful value.
  bool has_good_data = false;       // Whether that data has also passed its probation.
  struct Crash {
    Moment at;
    int64_t revision = 0;  // The revision that its mirror was serving.
  };
  // Its crashes, by the revision of the value that caused them.
  std::map<int64_t, std::vector<Crash>> crashes;
  // The data that its mirror served last, in this process or an earlier one.
  const ObservedRead* last_read = nullptr;
  // For a gateway, the newest read of any of its processes, by revision.
  const ObservedRead* newest_read = nullptr;
};

// The agent's machine and process. `host` is null until a step starts the agent.
struct AgentMachine {
  Host* host = nullptr;
  Process* process = nullptr;
  bool asked_to_stop = false;
  Moment started_at;  // When its latest process began.
  // If true, its guards for Workers KV are as the manual recommends. Otherwise they are the
  // defaults.
  bool guards_off = false;
  struct Follower {
    const Process* process = nullptr;
    Moment agreed_at = -kNever;  // When its events last had led to what a read returned.
  };
  std::deque<Follower> followers;
};

// A site agent's machine and process.
struct SiteAgent {
  Host* host = nullptr;
  Process* process = nullptr;
  Moment started_at;  // When its latest process began.
  Periods down;       // It is stopped, paused or without power.
  Periods cut_off;    // It cannot reach the members.
  // Its disk has every change that was acknowledged before this time.
  Moment current_at = -kNever;
};

// The service that checks accounts, and what the operator has done to them.
struct Logins {
  Host* host = nullptr;
  Process* process = nullptr;
  std::string api_key;  // That of the account which is never disabled.
  std::string leaver_key;
  // When the successful command that disabled the other account began and ended.
  Moment disabling_at = kNever;
  Moment disabled_at = kNever;
};

// What the operator has decided about the user `guest`.
struct Guest {
  // Since when the user has certainly been allowed, or certainly revoked. kNever means that this is
  // not certain.
  Moment allowed_since = kNever;
  Moment revoked_since = kNever;
  bool may_not_write = false;  // Whether the revocation includes writing.
  // Until this time, an access command that timed out may still take effect.
  Moment uncertain_until;
  Moment first_revoked_at = kNever;  // When the first attempt to revoke began.
  // When the newest successful `auth end-tokens` began and ended.
  Moment tokens_ending_at = -kNever;
  Moment tokens_ended_at = kNever;
  // A member whose data is older than this rejects the user.
  absl::Duration age_limit = kNever;
  // The id of a lease that belongs to root and has a key, or 0.
  int64_t foreign_lease = 0;
  // When its mirror last deleted its data.
  Moment forgot_at;
};

struct World {
  World(const Settings& run_settings, Dice dice);

  const Settings settings;
  Cluster cluster;
  Observations seen;  // What the clients and the operator have done and seen, for the checkers.

  Periods faults;
  Periods recoveries;
  Periods compactions;
  Periods old_members;          // Members of a replaced store are running.
  Periods skips;                // The clocks jump, so calls in progress time out.
  Periods token_changes;        // A command is making root's tokens invalid.
  Periods invalid_credentials;  // The gateways' validator may be rejecting the stored data.
  Periods overrides;
  // From when a disk fills until the operator has disarmed the alarm.
  Periods full_disks;
  // The periods in which the guards are rejecting an update of /config/.
  Periods guarded;
  // When the operator began to approve the value that trips the growth guard.
  Moment growth_approved_at = kNever;
  // These record what has happened so far in the run, so that the checkers can allow for it.
  bool has_wrong_clock = false;
  // A step has filled the small quota, which the operator repairs only when the steps are over.
  bool quota_may_be_full = false;
  bool has_approved = false;  // The operator has run `holdfastctl accept`.
  bool has_limits = false;
  bool rewrote_large_value = false;
  bool compacted_large_value = false;
  // True once the steps are over. Clients then stop writing.
  bool settling = false;
  // True if the newest timeline has every revision of its store.
  bool history_is_complete = false;

  bool recovering = false;   // The OperatorLock for work on the members.
  bool configuring = false;  // The OperatorLock for changes of /config/.
  bool granting = false;     // The OperatorLock for changes of users and roles.
  bool cutting = false;      // The OperatorLock for network faults.
  bool filling = false;      // The OperatorLock for full disks.

  std::deque<Service> services;
  AgentMachine agent;
  std::deque<SiteAgent> sites;
  Logins logins;
  Fleet fleet;
  std::vector<Host*> client_hosts;
  // The commits of the operator's repository for kAppConfig.
  std::vector<Values> repository;
  // Whether the rule that requires rollouts for kAppConfig has been set.
  bool is_staged = false;
  Guest guest;

  // The periods in which no client could have renewed a lease.
  std::vector<std::pair<Moment, Moment>> lease_outages;
  int values_made = 0;  // The number of calls of NewValue.

  // Returns true if no fault or recovery overlaps this period or the kHealingTime before it.
  bool IsHealthy(Moment from, Moment to) const;
  // The same for the faults of site agents, which the cluster does not notice.
  bool AreSiteAgentsHealthy(Moment from, Moment to) const;
  // Returns whether a member may rightly refuse writes for lack of space in this period.
  bool MayLackSpace(Moment from, Moment to) const {
    return quota_may_be_full || full_disks.Overlap(from, to);
  }
  // Returns whether a token from a login that began at this time may have become invalid.
  bool MayHaveEndedToken(Moment login) const;
  // Returns the only store that can have responded in this period, or null if there is no such one.
  const Store* StoreDuring(Moment from, Moment to) const;
  // Returns the store whose data the read certainly shows, going by its proven age, or null.
  const Store* StoreOf(const ObservedRead& read) const {
    return StoreDuring(read.ended - read.age, read.ended);
  }
  // Lets much time pass at no cost, with all processes paused. This counts as a fault.
  void Skip(absl::Duration length);
  // Returns a value that no other write has, such as "good-17".
  std::string NewValue(std::string_view label);
  std::string RootUser() const { return settings.auth ? "root" : ""; }
  // Adds a machine with random latencies. Its name is `stem` plus a number, such as "app2".
  Host* AddClientHost(std::string_view stem, Dice& dice);
  // Starts a process on a new machine, and calls `body` in it. Both are named `stem` plus a number.
  // Returns at once.
  void StartClient(std::string_view stem, Dice dice, const std::function<void(Dice)>& body);
  // Returns the addresses of the site agents, for use by the calling process.
  std::vector<std::string> SiteAddresses() const;
  // Returns the client library's options for the calling process.
  ClientOptions LibraryOptions() const;

  // Both run holdfastctl against the present members. Run also adds the command to the run's story
  // (its readable log).
  CommandResult RunQuietly(std::vector<std::string> arguments, std::string endpoints = "");
  CommandResult Run(const std::vector<std::string>& arguments);
  // Like Run, but against `endpoints` unless that is empty.
  CommandResult RunAt(const std::string& endpoints, const std::vector<std::string>& arguments);
  // Polls until `holds` returns true. If that takes kRecoveryTime without a fault, it fails
  // `check` and returns false. `what` names the condition in that report.
  bool Await(const Case& check, const std::string& what, const std::function<bool()>& holds);
  // Like Await, but for a condition without which the run cannot continue. If it fails, the
  // checkers run and the process exits.
  void Require(const std::string& what, const std::function<bool()>& holds);
};

// Disconnects each of these members from all others for `length`, and returns when the network is
// healed. REQUIRES: the caller holds the OperatorLock of `cutting`.
void Isolate(World& world, const std::vector<Member*>& members, absl::Duration length);

// Runs the last checkers and ends the run. A step calls this if the cluster is beyond repair.
[[noreturn]] void CheckAndExit(const World& world);
// Runs `body` in a new process on `host`, and waits until that has ended.
void RunProcess(Host* host, const std::function<void()>& body);

// Runs the plan in the calling real process, and exits.
[[noreturn]] void RunPlan(uint64_t seed, const Plan& plan);

}  // namespace holdfast::simulation
