// Drill 20: the members' wall clocks are hours apart and jump. Tokens with a lifetime of ten
// minutes must not be affected (Auth T2).
#include <fmt/format.h>
#include <unistd.h>

#include <algorithm>
#include <array>
#include <fstream>
#include <iterator>

#include "bench/cluster/endpoint.h"
#include "bench/cluster/wall_clock.h"
#include "bench/drills/all.h"
#include "bench/drills/auth_store.h"
#include "etcd/rpc.pb.h"

namespace holdfast::bench {
namespace {

constexpr char kClockLibrary[] = "libholdfast_wall_clock.so";
constexpr char kClockUser[] = "billing";
constexpr double kClockReads = 20;
// Tokens use the logged time of the cluster, which a leader advances every 10 s. All stages
// together must be shorter than the tokens' lifetime.
constexpr absl::Duration kStageLength = absl::Seconds(11);
constexpr absl::Duration kStageLengthMax = absl::Minutes(2);

using HoursAhead = std::array<int64_t, 3>;  // Indexed by member.
struct ClockStage {
  const char* name;
  HoursAhead hours;
  int leader;  // -1 means that only one member is left, so there is no leader.
};
constexpr ClockStage kClockStages[] = {
    {"the leader's clock is behind", {-1, 0, 1}, 0},
    {"clocks jump; the new leader's is ahead", {1, 2, -1}, 1},
    {"no quorum, a day ahead", {24, 24, 24}, -1},
};

class ClockDrill {
 public:
  explicit ClockDrill(DrillRun& run) : run_(run) {}

  absl::Status Play() {
    auto store =
        StartAuthStore(run_, {.args = {kCheapHashesFlag, "--auth-token-ttl=600"}}, {kClockUser});
    if (!store.ok()) return store.status();
    store_ = *std::move(store);
    absl::Status status = RestartWithClocks();
    // Each stage gets unused tokens, because using a token renews it (Auth T3).
    std::array<std::vector<std::string>, std::size(kClockStages)> tokens;
    for (std::vector<std::string>& stage_tokens : tokens) {
      for (const std::string& endpoint : store_->direct()) {
        UserCalls calls(endpoint);
        if (status.ok()) status = calls.LogIn(kClockUser);
        stage_tokens.push_back(calls.token());
      }
    }
    UserCalls once(store_->direct()[0]);
    if (status.ok()) status = once.LogIn(kClockUser);
    if (!status.ok()) return status;
    // This client has no password, so it cannot hide an expired token by logging in again.
    const auto client = Client::Open(
        {.endpoints = store_->direct(), .credentials = Credentials::Token(once.token())});
    if (!client.ok()) return client.status();
    Track* const track = run_.timeline().AddTrack("a service with one token");
    Caller service(kClockReads, track, [&](int64_t) {
      return (*client)->Get(kConfigKey, ReadOptions::Bounded(absl::InfiniteDuration())).status();
    });
    for (size_t i = 0; status.ok() && i < tokens.size(); ++i)
      status = PlayStage(kClockStages[i], tokens[i]);
    service.Stop();
    CallTally::Of(service).ExpectAllServed(run_, "reads of a service with one token");
    PlotServed(run_, "Drill 20: wall clocks hours apart", {track});
    return status;
  }

 private:
  std::string ClockFile(size_t member) const {
    return store_->Directory(fmt::format("clock-{}", member));
  }

  absl::Status SetClocks(const HoursAhead& hours, std::ios::openmode mode) const {
    for (size_t i = 0; i < hours.size(); ++i) {
      const int64_t seconds = absl::ToInt64Seconds(absl::Hours(hours[i]));
      std::ofstream file(ClockFile(i), mode);
      file.write(reinterpret_cast<const char*>(&seconds), sizeof(seconds));
      if (!file.flush()) return absl::UnavailableError("cannot write " + ClockFile(i));
    }
    return absl::OkStatus();
  }

  absl::Status RestartWithClocks() {
    LocalCluster& cluster = store_->cluster();
    store_->KillAll();
    absl::Status status = SetClocks(kClockStages[0].hours, std::ios::trunc);
    for (int i = 0; status.ok() && i < cluster.size(); ++i) {
      status = cluster.Restart(i, {},
                               {"LD_PRELOAD=" + BinaryBesideOwn(kClockLibrary),
                                fmt::format("{}={}", kWallAheadFileVariable, ClockFile(size_t(i))),
                                // In a sanitized member, ASan would otherwise insist on being the
                                // first library.
                                "ASAN_OPTIONS=verify_asan_link_order=0"});
    }
    if (status.ok()) status = cluster.WaitForLeader(kAuthDrillTimeout);
    // The loader ignores a library that it cannot preload, and the drill would then pass vacuously.
    for (const pid_t pid : cluster.Pids()) {
      std::ifstream maps(fmt::format("/proc/{}/maps", pid));
      if (std::string(std::istreambuf_iterator<char>(maps), {}).find(kClockLibrary) ==
          std::string::npos) {
        status.Update(
            absl::InternalError(fmt::format("a member has not loaded {}", kClockLibrary)));
      }
    }
    return status;
  }

  absl::Status MakeLeader(int member) {
    LocalCluster& cluster = store_->cluster();
    const absl::StatusOr<int> leader = cluster.Leader();
    if (!leader.ok() || *leader == member) return leader.status();
    const auto next = GetEndpointStatus(cluster.endpoint(member), kAuthDrillTimeout);
    if (!next.ok()) return next.status();
    etcdserverpb::MoveLeaderRequest request;
    request.set_targetid(next->member_id);
    const absl::Status moved = RootCallsAt(cluster.endpoint(*leader))
                                   .Call("/etcdserverpb.Maintenance/MoveLeader", request);
    return moved.ok() ? cluster.WaitForLeader(kAuthDrillTimeout) : moved;
  }

  absl::Status PlayStage(const ClockStage& stage, const std::vector<std::string>& tokens) {
    const bool quorum = stage.leader >= 0;
    run_.timeline().Begin(stage.name, !quorum);
    const absl::Duration length = std::min(DrillLengthOr(run_, kStageLength), kStageLengthMax);
    absl::Status status = quorum ? MakeLeader(stage.leader) : store_->FailTwo();
    // The members have mapped the files, so overwrite them in place.
    if (status.ok()) status = SetClocks(stage.hours, std::ios::in);
    if (status.ok()) status = run_.Sleep(quorum ? length : length / 4);
    if (!status.ok()) return status;
    CallTally tally;
    for (int i = 0; i < store_->cluster().size(); ++i) {
      if (!quorum && i != store_->survivor()) continue;
      for (const std::string& token : tokens) {
        const UserCalls calls(store_->cluster().endpoint(i), token);
        tally.Count(calls.Get(kConfigKey));
        if (quorum) tally.Count(calls.Put(kConfigKey, stage.name));
      }
    }
    tally.ExpectAllServed(run_, fmt::format("tokens served: {}", stage.name));
    return absl::OkStatus();
  }

  DrillRun& run_;
  std::unique_ptr<DrillStore> store_;
};

}  // namespace

absl::Status CanSetClocks() {
  if (access(BinaryBesideOwn(kClockLibrary).c_str(), R_OK) == 0) return absl::OkStatus();
  return absl::FailedPreconditionError(fmt::format(
      "it needs {}, which is not packaged: run `./dev bench drill clocks-apart` in the source tree",
      kClockLibrary));
}

absl::Status ClocksApart(DrillRun& run) {
  const absl::Status possible = CanSetClocks();
  return possible.ok() ? ClockDrill(run).Play() : possible;
}

}  // namespace holdfast::bench
