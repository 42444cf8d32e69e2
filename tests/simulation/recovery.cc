// Steps in which the operator maintains the members, with the procedures of docs/run/recover.md and
// docs/run/backup.md. Other faults continue meanwhile, so every command may have to be repeated.
#include <fcntl.h>
#include <unistd.h>

#include <algorithm>
#include <filesystem>
#include <fstream>

#include "absl/strings/str_split.h"
#include "base/check.h"
#include "base/file.h"
#include "ctl/backup/backup_file.h"
#include "tests/simulation/data_clients.h"
#include "tests/simulation/first_quorum.h"
#include "tests/simulation/history_recorder.h"
#include "tests/simulation/lone_member.h"
#include "tests/simulation/steps.h"
#include "tests/simulation/world.h"

namespace holdfast::simulation {
namespace {

namespace fs = std::filesystem;

// A member stops rebuilding itself after three rebuilds within an hour.
constexpr int kDamagesMax = 2;
// One directory of incremental backups follows the cluster through all its stores.
constexpr char kBackups[] = "operator/backups-of-all-stores";

const State kMemberRebuilt("a member is rebuilt after losing its disk");
const State kDamagedMemberRebuilt("a member repairs its damaged log");
const State kMachineReplaced("a machine is replaced");
const State kStandbyPromoted("a standby is promoted");
const State kForcedTwice("a store that has replaced another is replaced too");
const State kOldMajorityBack("an old majority runs beside the newer store");
const State kBackupRestored("a backup is restored");
const State kLostHistoryBack("a member returns from a lost history");
const State kOneDiskReverted("a single member returns with an old copy of its disk");
const State kStandbyForced("a new cluster is forced from a standby");
const State kLaggardForced("a new cluster is forced from a member that has missed a joiner");
const State kRevertedStoreForced("a store is forced after a revert to before an earlier force");

// While this object exists, no other recovery can start, and the time counts as a recovery.
struct Recovery {
  explicit Recovery(World& world) : lock(world.recovering), period(world.recoveries) {}
  const OperatorLock lock;
  const Periods::Scope period;
};

struct ListedMember {
  std::string id;
  std::string peer_url;
  std::string role;
};

// Returns the member list, or an empty list unless a quorum has confirmed it.
std::vector<ListedMember> ListMembers(World& world) {
  const CommandResult result = world.RunQuietly({"member", "list"});
  std::vector<ListedMember> listed;
  if (!result.ok() || !result.errors.empty()) return listed;
  for (const auto line : absl::StrSplit(result.output, '\n', absl::SkipEmpty())) {
    const std::vector<std::string> fields = absl::StrSplit(line, ", ");
    listed.push_back({fields.at(0), fields.at(3), fields.back()});
  }
  return listed;
}

std::optional<ListedMember> FindListed(const std::vector<ListedMember>& listed,
                                       const Member* member) {
  const auto found = std::ranges::find(listed, member->PeerUrl(), &ListedMember::peer_url);
  return found == listed.end() ? std::nullopt : std::optional(*found);
}

// Repeatedly passes the member list to `next` and runs the command that it returns, until a command
// succeeds or `next` returns none.
void ChangeMembers(
    World& world, const std::string& what,
    const std::function<std::vector<std::string>(const std::vector<ListedMember>&)>& next) {
  world.Require(what, [&] {
    const std::vector<ListedMember> listed = ListMembers(world);
    if (listed.empty()) return false;
    const std::vector<std::string> command = next(listed);
    return command.empty() || world.Run(command).ok();
  });
}

bool IsReady(const Member* member) {
  return CallHttp(member->Address(), "GET /readyz").status == 200;
}

void AwaitAllVoters(World& world) {
  const std::vector<Member*> members = world.cluster.Members();
  world.Require(fmt::format("{} ready voters", members.size()), [&] {
    if (!std::ranges::all_of(members, IsReady)) return false;
    const std::vector<ListedMember> listed = ListMembers(world);
    return listed.size() == members.size() &&
           std::ranges::all_of(listed, [](const ListedMember& one) { return one.role == "voter"; });
  });
  for (Member* member : members) {
    member->initial_cluster = world.cluster.MemberList();
    member->may_fail = member->may_fail && world.full_disks.Overlap(Now(), Now());
  }
}

bool MayDamageAnother() {
  static int damages = 0;
  return ++damages <= kDamagesMax;
}

// Writes a new value to `key` until that is acknowledged, and returns the value.
std::string RequireWrite(World& world, const std::string& key) {
  std::string value;
  world.Require("a write", [&] {
    value = world.NewValue("yes");
    return world.Run({"put", key, value}).ok();
  });
  return value;
}

void StartEmpty(World& world, Member* member) {
  LogStory("starts {} with an empty data directory", member->name());
  Cluster::Disable(member);
  fs::remove_all(member->DataDir());
  member->in_cluster = member->joins = true;
  // The member exits if it cannot reach the cluster yet, and its service manager starts it again.
  member->may_fail = true;
  member->store = &world.cluster.store();
  member->initial_cluster = world.cluster.MemberList();
  world.cluster.Enable(member);
}

void StartJoiner(World& world, Member* member, bool as_standby, Dice& dice) {
  Cluster::Disable(member);
  ChangeMembers(world, "member add", [&](const auto& listed) -> std::vector<std::string> {
    if (FindListed(listed, member).has_value()) return {};
    std::vector<std::string> command = {"member", "add", member->name(),
                                        "--peer-urls=" + member->PeerUrl()};
    if (as_standby) command.emplace_back("--learner");
    return command;
  });
  StartEmpty(world, member);
  if (dice.OneIn(2)) {
    LogStory("resets the connections of {} while it catches up", member->name());
    for (int i = 0; i < 8; ++i) {
      Sleep(dice.Seconds(0, world.settings.distant ? 1 : 0.1));
      ResetConnections(member->host);
    }
  }
  if (dice.OneIn(3)) {
    Sleep(dice.Seconds(0, world.settings.distant ? 2 : 0.3));
    LogStory("kills {} while it catches up", member->name());
    if (member->running()) Kill(member->process);
  }
}

void AddMember(World& world, Member* member, bool as_standby, Dice& dice) {
  StartJoiner(world, member, as_standby, dice);
  if (as_standby) {
    ChangeMembers(world, "member promote", [&](const auto& listed) -> std::vector<std::string> {
      const std::optional<ListedMember> own = FindListed(listed, member);
      if (!own.has_value() || own->role == "voter") return {};
      return {"member", "promote", own->id};
    });
    kStandbyPromoted.Reach();
  }
  AwaitAllVoters(world);
}

// Returns the incarnation that the member sends with a read, or an empty string if it sends none. A
// member that is joining or contested refuses the read, and sends "0".
std::string IncarnationOf(const World& world, const Member* member) {
  EtcdClient client(member->Address(), world.RootUser());
  return client.Range(RequestFor<etcdserverpb::RangeRequest>("/started"))
      .trailers["holdfast-incarnation"];
}

// Returns the incarnation of the current store, or an empty string while it does not serve.
std::string CurrentIncarnation(World& world) {
  const std::vector<Member*> members = world.cluster.Members();
  const auto running = std::ranges::find_if(members, &Member::running);
  return running == members.end() ? "" : IncarnationOf(world, *running);
}

// Waits until the member has all writes that were acknowledged before the call.
void AwaitCaughtUp(World& world, const Member* member) {
  world.Require("a read from " + member->name(), [&] {
    EtcdClient client(member->Address(), world.RootUser());
    return client.Range(RequestFor<etcdserverpb::RangeRequest>("/started")).status.ok();
  });
}

// Makes the spare machine a standby, and returns it once it has the data.
Member* AddStandby(World& world, Dice& dice) {
  Member* const standby = world.cluster.FindSpare();
  StartJoiner(world, standby, /*as_standby=*/true, dice);
  AwaitCaughtUp(world, standby);
  return standby;
}

// The backups must follow the cluster into its current store (G20).
void CheckBackupsFollow(World& world) {
  const Moment began = Now();
  const Values written = {{"/backed-up/last", RequireWrite(world, "/backed-up/last")}};
  Sleep(absl::Seconds(1));
  world.Require("a backup", [&] { return world.Run({"backup", kBackups, "--keep=2"}).ok(); });
  const Moment ended = Now();
  LoneMember copy(world);
  if (!Judge<"G15/backup-is-unsound">().Expect(
          world.Run({"backup", "verify", kBackups}).ok() && copy.Restore(kBackups, {"--copy"}).ok(),
          "{} cannot be restored", kBackups))
    return;
  copy.Start();
  Judge<"G20/restore-lacks-newest-data">()
      .Unless(world.faults.Overlap(began - kHealingTime, ended),
              "it may come from a member that is behind")
      .Expect(copy.Read("/backed-up/") == written, "{} lacks the last write", kBackups);
}

// Waits until the first member of a new store serves, and checks the store's identity (G1).
void AwaitNewStore(World& world, const Member* member, const std::string& incarnation_before) {
  std::string incarnation;
  world.Require("the new store",
                [&] { return !(incarnation = IncarnationOf(world, member)).empty(); });
  world.cluster.store().serves_since = Now() + 2 * kWatchLag;
  Judge<"G1/new-history-keeps-identity">()
      .Unless(incarnation_before.empty(), "the old store did not respond")
      .Expect(incarnation != incarnation_before, "{} still has incarnation {}", member->name(),
              incarnation);
  if (world.cluster.store().rank >= 2) kForcedTwice.Reach();
}

// Restarts the lost machines with their old data. At first, they may be unable to reach the newer
// store.
void BringOldMembersBack(World& world, const std::vector<Member*>& old, Dice& dice) {
  const bool is_backed_up = dice.OneIn(2) && world.Run({"backup", kBackups, "--keep=2"}).ok();
  const Periods::Scope period(world.old_members);
  for (Member* member : old) member->store->abandoned_at = kNever;
  {
    const OperatorLock lock(world.cutting);
    const bool apart = dice.OneIn(2);
    const absl::Duration length = dice.Seconds(5, 20);
    for (Member* member : old) {
      LogStory("starts {} with its old data{}", member->name(),
               apart ? ", cut off from the newer store" : "");
      for (const Member* newer : world.cluster.Members()) {
        SetLinkCut(member->host, newer->host, apart);
        SetLinkCut(newer->host, member->host, apart);
      }
      world.cluster.Enable(member);
    }
    if (apart) {
      kOldMajorityBack.Reach();
      Member* const newer = world.cluster.Members().front();
      const bool goes_down = dice.OneIn(2);
      if (goes_down) LogStory("stops {} for {}", newer->name(), SecondsText(length));
      if (goes_down) Cluster::Disable(newer);
      Sleep(length);
      if (is_backed_up) {
        Judge<"G8/backup-uses-older-store">().Expect(
            !world.RunAt(old.front()->Address(), {"backup", kBackups}).ok(),
            "{} got a backup of {} after one of the newer store", kBackups, old.front()->name());
      }
      world.cluster.Enable(newer);
      LogStory("lets the two stores reach each other");
    }
    HealLinks();
  }
  // Only a store that is in use stops the old members. If it has met them first, it asks.
  world.Require("a write to the newer store, or its question", [&] {
    const CommandResult result = world.RunAt(world.cluster.Members().front()->Address(),
                                             {"put", "/recovered", world.NewValue("yes")});
    if (result.errors.find("STORE_CONTESTED") != std::string::npos) KeepCurrentStore(world);
    return result.ok();
  });
  world.Await(Judge<"G8/older-store-goes-on">(), "the old members to stop", [&] {
    return std::ranges::none_of(old, &Member::running) &&
           std::ranges::none_of(old, [](const Member* member) {
             return member->enabled &&
                    (member->process == nullptr || member->process->exit_code != 1);
           });
  });
  for (Member* member : old) {
    Cluster::Disable(member);
    if (member->store->abandoned_at == kNever) member->store->Abandon();
  }
}

// Follows steps 5 and 6 of "A majority is lost for good" in docs/run/recover.md.
void AddLostMembersAgain(World& world, const std::vector<Member*>& old, Dice& dice) {
  if (!old.empty() && dice.OneIn(2)) BringOldMembersBack(world, old, dice);
  for (Member* member : old) {
    if (std::ssize(world.cluster.Members()) < world.settings.members)
      AddMember(world, member, /*as_standby=*/false, dice);
  }
  CheckBackupsFollow(world);
}

// Leaves only `survivor` in the cluster, and returns the others.
std::vector<Member*> LoseAllBut(World& world, Member* survivor) {
  std::vector<Member*> lost = world.cluster.Members();
  std::erase(lost, survivor);
  for (Member* member : lost) member->in_cluster = false;
  survivor->in_cluster = true;
  return lost;
}

// Forces a new cluster from the disk of `survivor`, and returns the members that are lost.
std::vector<Member*> ForceFrom(World& world, Member* survivor, Dice& dice) {
  const std::string incarnation = CurrentIncarnation(world);
  LogStory("loses all members but {}, and forces a new cluster from it", survivor->name());
  std::vector<Member*> lost = LoseAllBut(world, survivor);
  survivor->store = world.cluster.AbandonStore(/*replaces=*/true);
  world.guest.allowed_since = world.guest.revoked_since = kNever;
  fs::remove(survivor->DataDir() + "/forced-new-cluster");
  survivor->forces_new_cluster = true;
  world.cluster.Enable(survivor);
  AwaitNewStore(world, survivor, incarnation);
  if (dice.OneIn(3)) {
    LogStory("kills {}, and starts it with the flag still set", survivor->name());
    Cluster::Disable(survivor);
    world.cluster.Enable(survivor);
  }
  survivor->forces_new_cluster = false;
  return lost;
}

// Writes to the current store, and gives the clients and the backups time to see it.
void UseStore(World& world, Dice& dice) {
  RequireWrite(world, "/used");
  world.Run({"backup", kBackups, "--keep=2"});
  Sleep(dice.Seconds(0, 8));
}

// The log's segments are mostly holes, which a plain copy would fill.
void CopySparseFile(const fs::path& from, const fs::path& to) {
  const base::OwnedFd source(open(from.c_str(), O_RDONLY));
  const base::OwnedFd target(open(to.c_str(), O_WRONLY | O_CREAT, 0600));
  for (off_t at = 0; (at = lseek(source.get(), at, SEEK_DATA)) >= 0;) {
    std::string bytes(lseek(source.get(), at, SEEK_HOLE) - at, '\0');
    CHECK(pread(source.get(), bytes.data(), bytes.size(), at) > 0);
    CHECK(pwrite(target.get(), bytes.data(), bytes.size(), at) > 0);
    at += static_cast<off_t>(bytes.size());
  }
  fs::resize_file(to, fs::file_size(from));
}

// This function never waits, so no other simulated thread runs and the copy is atomic.
void CopyDirectory(const fs::path& from, const fs::path& to) {
  fs::create_directory(to, from);
  for (const fs::directory_entry& entry : fs::directory_iterator(from)) {
    (entry.is_directory() ? CopyDirectory : CopySparseFile)(entry.path(),
                                                            to / entry.path().filename());
  }
}

void CopyDisk(const Member* member) {
  LogStory("takes a snapshot of the disk of {}", member->name());
  fs::remove_all(member->name() + "/copy");
  CopyDirectory(member->DataDir(), member->name() + "/copy");
}

// REQUIRES: the member is down.
void RevertDisk(const Member* member) {
  fs::remove_all(member->DataDir());
  fs::rename(member->name() + "/copy", member->DataDir());
}

// A member from a lost history may be ready only once it has the cluster's `value` of `key` (G15).
void CheckReadiness(const World& world, const Member* member, const std::string& key,
                    const std::string& value) {
  const Moment began = Now();
  bool has_value = true;
  if (IsReady(member)) {
    auto request = RequestFor<etcdserverpb::RangeRequest>(key);
    request.set_serializable(true);
    const auto read = EtcdClient(member->Address(), world.RootUser()).Range(request);
    has_value = read.ok() && ValuesOf(read.response)[key] == value;
  }
  Judge<"G15/lost-history-is-ready">()
      .Unless(world.faults.Overlap(began - kHealingTime, Now()), "a fault may have set it back")
      .Expect(has_value, "{} is ready without {} = {}", member->name(), key, value);
}

// A restored store must show a state that the source had at some time during the backup (G15).
void CheckRestoredData(World& world, const Timeline& source, Moment began, Moment ended) {
  world.Require("a watch of the restored store",
                [&] { return world.cluster.store().timeline.last() > 1; });
  const Timeline& restored = world.cluster.store().timeline;
  Values loaded;
  for (const auto& [key, versions] : restored.keys()) {
    const Version& first = versions.front();
    if (!InRange(key, kData) || first.revision > source.last()) continue;
    loaded[key] = first.value.value_or("");
  }
  // The backup may come from a member that is behind.
  const int64_t first =
      world.IsHealthy(began, ended) ? source.RevisionAt(began - absl::Seconds(1)) : 1;
  const int64_t last = source.RevisionAt(ended + absl::Seconds(1));
  const bool is_known = source.HasEvents(first, last);
  bool is_found = false;
  for (int64_t revision = first; is_known && !is_found && revision <= last; ++revision)
    is_found = source.ValuesAt(kData, revision) == loaded;
  Judge<"G15/backup-is-unsound">()
      .Unless(
          !is_known || world.compactions.Overlap(ended, Now()) || world.settings.compacts_by_time,
          kHistoryUnknown)
      .Expect(is_found, "the restored keys are those of no revision from {} to {}", first, last);
}

// A client that resumes its watch of the replaced store must get an error (G3).
void CheckOldWatchEnds(const World& world, const Member* member, int64_t revision) {
  const Moment began = Now();
  EtcdClient client(member->Address(), world.RootUser());
  auto request = RequestFor<etcdserverpb::WatchCreateRequest>(kData);
  request.set_start_revision(revision + 1);
  const auto watch = client.Watch(request, kDeliveryTime);
  etcdserverpb::WatchResponse response;
  while (watch->Read(&response) && !response.canceled()) {
  }
  Judge<"G3/watch-resumes-in-restored-store">()
      .Unless(member->local_faults.Overlap(began, Now()), "its own machine is faulty")
      .Expect(response.canceled() || !response.has_header() ||
                  !absl::IsDeadlineExceeded(watch->Finish()),
              "a watch after revision {} got no error", revision);
}

// Stops all present members, and replaces their data with the backup.
void PrepareRestore(World& world, const std::string& backup) {
  LogStory("stops all members");
  Store* const store = world.cluster.AbandonStore(/*replaces=*/true);
  world.guest.allowed_since = world.guest.revoked_since = kNever;
  const std::string token = world.NewValue("token");
  for (Member* member : world.cluster.Members()) {
    fs::remove_all(member->DataDir());
    member->store = store;
    member->joins = false;
    member->initial_cluster = world.cluster.MemberList();
    const CommandResult result =
        world.Run({"snapshot", "restore", backup, "--data-dir=" + member->DataDir(),
                   "--name=" + member->name(), "--initial-advertise-peer-urls=" + member->PeerUrl(),
                   "--initial-cluster-token=" + token,
                   "--initial-cluster=" + member->initial_cluster, "--replace-source"});
    Judge<"G15/backup-is-unsound">().Expect(result.ok(), "{} cannot be restored", backup);
  }
}

// `incarnation` is that of the old store.
void StartRestoredMembers(World& world, const std::string& incarnation) {
  for (Member* member : world.cluster.Members()) world.cluster.Enable(member);
  AwaitNewStore(world, world.cluster.Members().front(), incarnation);
}

void RestoreMembers(World& world, const std::string& backup, const std::string& incarnation) {
  PrepareRestore(world, backup);
  StartRestoredMembers(world, incarnation);
}

// Where a backup is restored: on some or all of the members, on the spare machine alone, or on a
// survivor whose data has turned out to be too old after a force.
enum class Place { kSame, kSpare, kForced };

void BackUpAndRestore(World& world, Dice& dice, Place place) {
  const Recovery recovery(world);
  const bool incremental = dice.OneIn(2);
  const std::string backup = "operator/" + world.NewValue("backup");
  const auto back_up = [&] {
    return (incremental ? world.Run({"backup", backup}) : world.Run({"snapshot", "save", backup}))
        .ok();
  };
  const bool has_user =
      world.settings.auth && world.Run({"user", "add", "leaver", "--no-password"}).ok();
  if (incremental && back_up()) Sleep(dice.Seconds(0, 10));
  const bool has_left = has_user && world.Run({"user", "delete", "leaver"}).ok();
  Sleep(absl::Seconds(1));
  const Moment began = Now();
  if (!back_up()) return;
  const Moment ended = Now();
  Sleep(dice.Seconds(1, 10));
  const Timeline& source = world.cluster.store().timeline;
  Member* const first =
      place == Place::kSpare ? world.cluster.FindSpare() : dice.Pick(world.cluster.Members());
  std::vector<Member*> lost;
  if (place == Place::kForced) {
    lost = ForceFrom(world, first, dice);
    if (dice.OneIn(2)) UseStore(world, dice);
  }
  const std::string incarnation = CurrentIncarnation(world);
  if (place == Place::kSpare || (place == Place::kSame && dice.OneIn(2)))
    lost = LoseAllBut(world, first);
  RestoreMembers(world, backup, incarnation);
  CheckOldWatchEnds(world, first, source.last());

  CheckRestoredData(world, source, began, ended);
  if (has_left) {
    Judge<"G15/backup-is-unsound">()
        .Unless(world.faults.Overlap(began - kHealingTime, ended),
                "it may come from a member that is behind")
        .Expect(!world.RunQuietly({"user", "get", "leaver"}).ok(),
                "it has a user that was deleted before it");
  }
  kBackupRestored.Reach();
  AwaitAllVoters(world);
  AddLostMembersAgain(world, lost, dice);
}

}  // namespace

void KeepCurrentStore(World& world) {
  const std::string address = world.cluster.Members().front()->Address();
  world.Require("store keep", [&] {
    const std::vector<std::string> fields =
        absl::StrSplit(world.RunAt(address, {"store", "list"}).output, ", ");
    return fields.size() > 1 && world.RunAt(address, {"store", "keep", fields[1]}).ok();
  });
}

void MoveLeader(World& world, Dice dice) {
  const Recovery recovery(world);
  const std::vector<ListedMember> listed = ListMembers(world);
  if (!listed.empty()) world.Run({"move-leader", dice.Pick(listed).id});
}

void LoseDisk(World& world, Dice dice) {
  const Recovery recovery(world);
  StartEmpty(world, dice.Pick(world.cluster.Members()));
  AwaitAllVoters(world);
  kMemberRebuilt.Reach();
}

void LoseMostDisks(World& world, Dice dice) {
  const Recovery recovery(world);
  std::vector<Member*> wiped = world.cluster.Members();
  Member* const survivor = dice.Pick(wiped);
  std::erase(wiped, survivor);
  if (wiped.empty()) return;
  AwaitCaughtUp(world, survivor);
  LogStory("stops all members, and starts all but {} with empty disks", survivor->name());
  Cluster::Disable(survivor);
  std::ranges::for_each(wiped, Cluster::Disable);
  for (Member* member : wiped) {
    fs::remove_all(member->DataDir());
    member->joins = false;
    member->may_fail = true;
    world.cluster.Enable(member);
    Sleep(dice.Seconds(0, 2));
  }
  const auto read_stale = [&world](const Member* member) {
    auto request = RequestFor<etcdserverpb::RangeRequest>("/started");
    request.set_serializable(true);
    return EtcdClient(member->Address(), world.RootUser()).Range(request);
  };
  const auto check_wiped = [&] {
    for (const Moment until = Now() + absl::Seconds(10); Now() < until; Sleep(absl::Seconds(1))) {
      const Member* const member = dice.Pick(wiped);
      Judge<"G1/empty-store-serves">().Expect(!IsReady(member) && !read_stale(member).status.ok(),
                                              "{} serves without its data", member->name());
    }
  };
  check_wiped();
  LogStory("starts {} with its data", survivor->name());
  world.cluster.Enable(survivor);
  check_wiped();
  world.Await(Judge<"G16/survivor-is-shut-out">(), "a stale read from " + survivor->name(),
              [&] { return read_stale(survivor).status.ok(); });
  std::ranges::for_each(wiped, Cluster::Disable);
  AddLostMembersAgain(world, ForceFrom(world, survivor, dice), dice);
}

void DamageDisk(World& world, Dice dice) {
  const Recovery recovery(world);
  if (!MayDamageAnother()) return;
  Member* const member = dice.Pick(world.cluster.Members());
  LogStory("kills {}, and damages the header of each file of its log", member->name());
  Cluster::Disable(member);
  for (const fs::directory_entry& segment : fs::directory_iterator(member->DataDir() + "/log")) {
    std::fstream(segment.path(), std::ios::in | std::ios::out).seekp(16) << "damage";
  }
  member->may_fail = true;
  world.cluster.Enable(member);
  AwaitAllVoters(world);
  kDamagedMemberRebuilt.Reach();
}

void FailDisk(World& world, Dice dice) {
  const Recovery recovery(world);
  Member* const member = dice.Pick(world.cluster.Members());
  {
    const Periods::Scope fault(world.faults);
    const Periods::Scope local(member->local_faults);
    const bool of_reads = dice.OneIn(2);
    LogStory("lets {} of the disk of {} fail", of_reads ? "reads" : "syncs", member->name());
    member->may_fail = true;
    (of_reads ? member->host->fails_reads : member->host->fails_syncs) = true;
    // A member reads most when it starts.
    if (of_reads && member->running() && dice.OneIn(2)) Kill(member->process);
    Sleep(dice.Seconds(1, 10));
    member->host->fails_reads = member->host->fails_syncs = false;
    Sleep(absl::Seconds(3));
  }
  AwaitAllVoters(world);
}

// The member's disk stalls as soon as it serves, which stands for the time that a large store
// needs.
void SaveSnapshotDuringRebuild(World& world, Dice /*dice*/) {
  const Recovery recovery(world);
  Member* const member = world.cluster.Members().front();
  StartEmpty(world, member);
  for (const Moment until = Now() + kHealingTime;
       Now() < until && CallHttp(member->Address(), "GET /version").status != 200;)
    Sleep(absl::Milliseconds(5));
  member->host->disk_stalled_until = Now() + absl::Seconds(3);
  const std::string file = "operator/" + world.NewValue("snapshot");
  if (world.Run({"snapshot", "save", file}).ok()) {
    const auto saved = ctl::ReadBackupHeader(file);
    Judge<"G20/snapshot-is-empty">().Expect(saved.ok() && saved->revision() > 1,
                                            "{} was saved while {} was rebuilt", file,
                                            member->name());
  }
  AwaitAllVoters(world);
}

void ReplaceMachine(World& world, Dice dice) {
  const Recovery recovery(world);
  Member* const lost = dice.Pick(world.cluster.Members());
  Member* const spare = world.cluster.FindSpare();
  LogStory("loses {} for good", lost->name());
  Cluster::Disable(lost);
  Cluster::Disable(spare);
  lost->in_cluster = false;
  ChangeMembers(world, "member replace", [&](const auto& listed) -> std::vector<std::string> {
    const std::optional<ListedMember> old = FindListed(listed, lost);
    if (FindListed(listed, spare).has_value() || !old.has_value()) return {};
    return {"member", "replace", old->id, "--peer-urls=" + spare->PeerUrl()};
  });
  StartEmpty(world, spare);
  AwaitAllVoters(world);
  kMachineReplaced.Reach();
}

void AddAndRemoveMember(World& world, Dice dice) {
  const Recovery recovery(world);
  AddMember(world, world.cluster.FindSpare(), /*as_standby=*/dice.OneIn(2), dice);
  Member* const leaving = dice.Pick(world.cluster.Members());
  leaving->in_cluster = false;
  ChangeMembers(world, "member remove", [&](const auto& listed) -> std::vector<std::string> {
    const std::optional<ListedMember> own = FindListed(listed, leaving);
    if (!own.has_value()) return {};
    return {"member", "remove", own->id};
  });
  AwaitAllVoters(world);
  Cluster::Disable(leaving);
}

void ForceNewCluster(World& world, Dice dice) {
  const Recovery recovery(world);
  AddLostMembersAgain(world, ForceFrom(world, dice.Pick(world.cluster.Members()), dice), dice);
}

void ForceStandby(World& world, Dice dice) {
  const Recovery recovery(world);
  const std::vector<Member*> lost = ForceFrom(world, AddStandby(world, dice), dice);
  kStandbyForced.Reach();
  AddLostMembersAgain(world, lost, dice);
}

void ForceLaggard(World& world, Dice dice) {
  const Recovery recovery(world);
  Member* const laggard = dice.Pick(world.cluster.Members());
  LogStory("stops {}", laggard->name());
  Cluster::Disable(laggard);
  AddStandby(world, dice);
  UseStore(world, dice);
  const std::vector<Member*> lost = ForceFrom(world, laggard, dice);
  kLaggardForced.Reach();
  AddLostMembersAgain(world, lost, dice);
}

void ForceAnotherSurvivor(World& world, Dice dice) {
  const Recovery recovery(world);
  std::vector<Member*> members = world.cluster.Members();
  const std::vector<Member*> lost = ForceFrom(world, dice.Pick(members), dice);
  if (!dice.OneIn(4)) UseStore(world, dice);
  // The second survivor has then been stopped as a replaced member.
  if (dice.OneIn(2)) BringOldMembersBack(world, lost, dice);
  Member* const second = dice.Pick(lost);
  ForceFrom(world, second, dice);
  std::erase(members, second);
  AddLostMembersAgain(world, members, dice);
}

void RestoreBackup(World& world, Dice dice) { BackUpAndRestore(world, dice, Place::kSame); }
void RestoreElsewhere(World& world, Dice dice) { BackUpAndRestore(world, dice, Place::kSpare); }
void RestoreAfterForce(World& world, Dice dice) { BackUpAndRestore(world, dice, Place::kForced); }

void RestoreTwice(World& world, Dice dice) {
  const Recovery recovery(world);
  const std::string backup = "operator/" + world.NewValue("backup");
  if (!world.Run({"backup", backup}).ok()) return;
  const Member* const first = world.cluster.Members().front();
  for (int i = 0; i < 2; ++i) {
    Sleep(dice.Seconds(2, 10));
    const Timeline& replaced = world.cluster.store().timeline;
    RestoreMembers(world, backup, IncarnationOf(world, first));
    CheckOldWatchEnds(world, first, replaced.last());
    AwaitAllVoters(world);
  }
}

void RestoreOneMemberFirst(World& world, Dice dice) {
  const Recovery recovery(world);
  const std::string backup = "operator/" + world.NewValue("backup");
  if (world.cluster.Members().size() < 2 ||
      !world.Run({"put", RestoreWitness::kKey, RestoreWitness::kSaved}).ok() ||
      !world.Run({"put", RestoreWitness::kUnmirroredKey, RestoreWitness::kSaved}).ok() ||
      !world.Run({"backup", backup}).ok() ||
      !world.Run({"put", RestoreWitness::kKey, RestoreWitness::kLost}).ok())
    return;
  const RestoreWitness running(world, world.AddClientHost("witness", dice));
  const std::string incarnation = CurrentIncarnation(world);
  PrepareRestore(world, backup);
  world.cluster.Enable(dice.Pick(world.cluster.Members()));
  JudgeFirstQuorum(world, dice, running, [&] { StartRestoredMembers(world, incarnation); });
  AwaitAllVoters(world);
}

void RevertDisks(World& world, Dice dice) {
  const Recovery recovery(world);
  std::vector<Member*> reverted = world.cluster.Members();
  std::ranges::for_each(reverted, CopyDisk);
  if (dice.OneIn(2)) UseStore(world, dice);
  Sleep(dice.Seconds(2, 20));
  Member* const missed = dice.OneIn(2) ? dice.Pick(reverted) : nullptr;
  LogStory("stops all members, and reverts their disks{}",
           missed != nullptr ? " except that of " + missed->name() : "");
  Store* const store = world.cluster.AbandonStore(/*replaces=*/false);
  world.guest.allowed_since = world.guest.revoked_since = kNever;
  for (Member* member : reverted) {
    if (member == missed) continue;
    RevertDisk(member);
    member->store = store;
    world.cluster.Enable(member);
  }
  if (missed != nullptr) {
    // Until the other members have written something, this member could bring the reverted writes
    // back.
    const std::string value = RequireWrite(world, "/reverted");
    // The new history may then be longer than the lost one.
    if (dice.OneIn(2)) Sleep(dice.Seconds(10, 30));
    LogStory("starts {} with its newer data", missed->name());
    missed->may_fail = true;
    missed->is_recorded = false;
    missed->store = store;
    world.cluster.Enable(missed);
    kLostHistoryBack.Reach();
    const Endpoint endpoint = {missed->name(),
                               std::make_shared<EtcdClient>(missed->Address(), world.RootUser())};
    for (const Moment until = Now() + absl::Seconds(5); Now() < until;
         Sleep(absl::Milliseconds(100))) {
      ReadAndRecord(world, endpoint, "/reverted",
                    RequestFor<etcdserverpb::RangeRequest>("/reverted"))
          .IgnoreError();
      CheckReadiness(world, missed, "/reverted", value);
    }
  }
  AwaitAllVoters(world);
  store->serves_since = Now() + 2 * kWatchLag;
  if (missed != nullptr) missed->is_recorded = true;
  CheckBackupsFollow(world);
}

void RevertOneDisk(World& world, Dice dice) {
  const Recovery recovery(world);
  if (!MayDamageAnother()) return;
  Member* const member = dice.Pick(world.cluster.Members());
  CopyDisk(member);
  RequireWrite(world, "/forgotten");
  AwaitCaughtUp(world, member);
  Sleep(dice.Seconds(0, 10));
  LogStory("stops {}, and reverts its disk", member->name());
  Cluster::Disable(member);
  RevertDisk(member);
  // Until the others have all that it has acknowledged, an election could lose those writes.
  RequireWrite(world, "/forgotten");
  for (const Member* other : world.cluster.Members()) {
    if (other != member) AwaitCaughtUp(world, other);
  }
  member->may_fail = true;
  world.cluster.Enable(member);
  AwaitCaughtUp(world, member);
  AwaitAllVoters(world);
  kOneDiskReverted.Reach();
}

void RevertDisksAfterForce(World& world, Dice dice) {
  const Recovery recovery(world);
  const std::vector<Member*> members = world.cluster.Members();
  const int rank = world.cluster.store().rank;
  std::ranges::for_each(members, CopyDisk);
  Member* const survivor = dice.Pick(members);
  for (int forces = dice.Pick({1, 2}); forces > 0; --forces) {
    ForceFrom(world, survivor, dice);
    UseStore(world, dice);
  }
  LogStory("stops {}, and reverts the disks of all members", survivor->name());
  Store* const reverted = world.cluster.AbandonStore(/*replaces=*/false);
  reverted->rank = rank;
  for (Member* member : members) {
    RevertDisk(member);
    member->store = reverted;
    member->in_cluster = true;
  }
  if (dice.OneIn(2)) {
    const Periods::Scope period(world.old_members);
    LogStory("starts them, although clients have seen a newer store");
    for (Member* member : members) world.cluster.Enable(member);
    Sleep(dice.Seconds(5, 15));
  }
  const std::vector<Member*> lost = ForceFrom(world, dice.Pick(members), dice);
  kRevertedStoreForced.Reach();
  AddLostMembersAgain(world, lost, dice);
}

void SettleCluster(World& world) {
  AwaitAllVoters(world);
  const CommandResult alarms = world.RunQuietly({"alarm", "list"});
  if (!Judge<"G13/alarm-without-cause">()
           .Unless(world.quota_may_be_full, kOutOfSpace)
           .Expect(alarms.output.find("NOSPACE") == std::string::npos, "{}", alarms.output)) {
    world.quota_may_be_full = true;
  }
  world.Require("a write", [&] { return world.RunQuietly({"put", "/settled", "yes"}).ok(); });
}

}  // namespace holdfast::simulation
