#include "tests/simulation/cluster.h"

#include <fmt/format.h>
#include <fmt/ranges.h>

#include <filesystem>
#include <fstream>

#include "base/check.h"
#include "base/log.h"
#include "base/runtime.h"
#include "base/strings.h"
#include "server/config/flags.h"
#include "server/server.h"
#include "tests/simulation/callers.h"
#include "tests/simulation/history_recorder.h"
#include "tests/simulation/judge.h"
#include "tests/simulation/report.h"

namespace holdfast::simulation {
namespace {

constexpr char kPasswordFile[] = "root-password";
// This is longer than the pauses and stalls that a member can suffer while it stops.
constexpr absl::Duration kStopTimeMax = absl::Seconds(90);
constexpr absl::Duration kSignalPoll = absl::Milliseconds(250);

// Does what holdfastd's main() does, with `asked_to_stop` in place of SIGTERM.
int RunMember(const std::vector<std::string>& flags, Member* member) {
  const absl::StatusOr<server::CommandLine> line = server::ParseCommandLine(flags, {});
  if (!line.ok()) LOG_ERROR("{}", base::Message(line.status()));
  CHECK(line.ok());
  bool removed = false;
  auto server =
      server::Server::Start(base::Runtime::System(), line->config, [&removed] { removed = true; });
  if (!server.ok()) {
    LOG_ERROR("cannot start: {}", base::Message(server.status()));
    return 1;
  }
  while (!removed && !member->asked_to_stop) Sleep(kSignalPoll);
  member->stopping_since = Now();
  (*server)->Stop();
  return 0;
}

}  // namespace

std::string Member::PeerUrl() const {
  return fmt::format("http://10.0.0.{}:{}", host->number, kPeerPort);
}
std::string Member::Address() const { return AddressFor(ThisProcess(), host, kClientPort); }

Cluster::Cluster(const Settings& settings, Dice dice)
    : settings_(settings), observer_host_(AddHost("observer")) {
  std::ofstream(kPasswordFile) << kPassword;
  stores_.emplace_back();
  for (int i = 0; i < settings.members + (settings.has_spare_host ? 1 : 0); ++i) {
    Member& member = machines_.emplace_back();
    member.host = AddHost(fmt::format("m{}", i + 1));
    member.host->runs_member = true;
    member.host->may_lose_power = settings.cuts_power;
    member.host->sync_time = dice.Seconds(0.0002, 0.005);
    member.host->distance = settings.distant ? dice.Seconds(0.001, 0.04) : absl::Microseconds(100);
    if (settings.delays_threads) member.host->thread_delay = dice.Seconds(0.0001, 0.02);
    member.in_cluster = i < settings.members;
    member.store = &store();
    Spawn([this, member = &member, own = dice.Fork()] { Supervise(member, own); });
  }
  for (Member* member : Members()) {
    member->initial_cluster = MemberList();
    Enable(member);
  }
}

std::vector<Member*> Cluster::Members() {
  std::vector<Member*> members;
  for (Member& member : machines_) {
    if (member.in_cluster) members.push_back(&member);
  }
  return members;
}

Member* Cluster::FindSpare() {
  for (Member& member : machines_) {
    if (!member.in_cluster) return &member;
  }
  return nullptr;
}

std::vector<std::string> Cluster::Endpoints() const {
  std::vector<std::string> endpoints;
  endpoints.reserve(machines_.size());
  for (const Member& member : machines_) endpoints.push_back(member.Address());
  return endpoints;
}

std::string Cluster::MemberList() {
  std::vector<std::string> parts;
  for (const Member* member : Members()) parts.push_back(member->name() + "=" + member->PeerUrl());
  return fmt::format("{}", fmt::join(parts, ","));
}

Store* Cluster::AbandonStore(bool replaces) {
  for (Member& member : machines_) Disable(&member);
  store().Abandon();
  const int rank = replaces ? ++highest_rank_ : store().rank;
  stores_.emplace_back().rank = rank;
  store().began_at = Now();
  store().serves_since = kNever;
  store().number = static_cast<int>(stores_.size()) - 1;
  return &store();
}

void Cluster::Enable(Member* member) {
  member->enabled = true;
  if (member->running()) return;
  member->process = nullptr;
  if (member->host->up) Launch(member);
}

void Cluster::Disable(Member* member) {
  member->enabled = false;
  if (member->running()) Kill(member->process);
}

void StartMemberProcess(Member* member, const Settings& settings, const std::string& directory,
                        std::vector<std::string> flags) {
  // RocksDB remembers the paths that this real process has locked, even for a member that was
  // killed. So each start reaches the machine's directory through its own symbolic link.
  static int starts = 0;
  const std::string link = fmt::format("{}-start{}", member->name(), ++starts);
  std::filesystem::create_directory_symlink(member->name(), link);
  flags.insert(
      flags.end(),
      {"--name=" + member->name(), fmt::format("--data-dir={}/{}", link, directory),
       fmt::format("--listen-client-urls=http://10.0.0.{}:{}", member->host->number, kClientPort),
       "--listen-peer-urls=" + member->PeerUrl(),
       "--initial-advertise-peer-urls=" + member->PeerUrl(),
       "--initial-cluster=" + member->initial_cluster, "--bcrypt-cost=4", "--session-ttl=1m",
       "--cpu-scheduling=normal"});
  if (settings.auth) flags.push_back(fmt::format("--root-password-file={}", kPasswordFile));
  member->asked_to_stop = false;
  member->stopping_since = kNever;
  member->started_at = Now();
  member->process = StartProcess(member->host, member->name(),
                                 [member, flags] { return RunMember(flags, member); });
}

std::vector<std::string> Cluster::FlagsOf(const Member& member) const {
  std::vector<std::string> flags = {
      member.joins ? "--initial-cluster-state=existing" : "--initial-cluster-state=new",
      fmt::format("--history-bytes={}", kHistoryLimitBytes),
      // The default would depend on the real machine.
      member.host->number % 2 == 0 ? "--store-memory-bytes=16M" : "--store-memory-bytes=640M"};
  const auto add_if = [&flags](bool wanted, const std::string& flag) {
    if (wanted) flags.push_back(flag);
  };
  add_if(member.forces_new_cluster, "--force-new-cluster=true");
  for (const char* limit : {"--cache-bytes=1M", "--mirror-loads=4", "--mirror-rate-bytes=1M",
                            "--snapshot-rate-bytes=1M", "--watch-progress-notify-interval=1s"})
    add_if(settings_.small_limits, limit);
  add_if(settings_.small_log, "--snapshot-count=100");
  add_if(settings_.small_log, "--log-bytes=1M");
  add_if(settings_.small_quota, fmt::format("--quota-backend-bytes={}", kSmallQuotaBytes));
  add_if(settings_.compacts_by_time, "--auto-compaction-retention=20s");
  return flags;
}

void Cluster::Launch(Member* member) {
  StartMemberProcess(member, settings_, "data", FlagsOf(*member));
  const Process* const process = member->process;
  if (!member->is_recorded) return;
  StartProcess(observer_host_, "historian", [this, process, store = member->store] {
    RecordHistory(process, settings_.auth ? "root" : "", &store->timeline);
    return 0;
  });
}

void Cluster::Supervise(Member* member, Dice dice) {
  while (true) {
    Sleep(dice.Seconds(0.2, 2));
    if (member->stopping_since != kNever && member->enabled &&
        !Judge<"G13/member-hangs-in-stop">().Expect(
            !member->running() || Now() - member->stopping_since <= kStopTimeMax,
            "{} began to stop at {}; --trace shows its stacks", member->name(),
            SecondsText(member->stopping_since))) {
      PrintStacksAndStop(member->process);
      Kill(member->process, 0);
    }
    if (!member->enabled || member->running() || !member->host->up) continue;
    const int code =
        member->process == nullptr ? kKilled : member->process->exit_code.value_or(kKilled);
    const bool is_current = member->in_cluster && member->store == &store();
    if (code != kKilled && !member->asked_to_stop)
      LogStory("{} has exited with code {}", member->name(), code);
    const bool has_stopped = code == 0 && !member->asked_to_stop;
    if (is_current) {
      Judge<"G8/newer-store-stops">().Expect(!has_stopped, "{} has stopped for good",
                                             member->name());
      Judge<"G13/member-fails">()
          .Unless(member->may_fail, "its disk was faulty, or it is joining")
          .Expect(code != 1, "{} has exited with code 1", member->name());
    }
    member->enabled = !has_stopped;
    if (member->enabled) Launch(member);
  }
}

}  // namespace holdfast::simulation
