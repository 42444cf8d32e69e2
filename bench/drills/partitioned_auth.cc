// Drills 18 and 19: a partitioned member learns of no revocation. On that member, a user's access
// ends at the user's age limit (Auth O2, O3), or through the file deny-users (Auth O5).
#include <fmt/format.h>

#include <algorithm>
#include <cstdio>
#include <fstream>

#include "bench/drills/all.h"
#include "bench/drills/auth_store.h"
#include "bench/drills/standard.h"
#include "etcd/auth.pb.h"
#include "holdfast/access.pb.h"

namespace holdfast::bench {
namespace {

constexpr char kRevokedUser[] = "ann";
constexpr char kUnaffectedUser[] = "billing";
constexpr absl::Duration kRealAgeLimit = absl::Hours(4);
constexpr absl::Duration kDrillAgeLimit = absl::Seconds(6);
constexpr absl::Duration kDenyWithin = absl::Seconds(5);
// Idle watches are only checked periodically.
constexpr absl::Duration kWatchGrace = absl::Seconds(2);
constexpr absl::Duration kSteadyFor = absl::Seconds(1);
constexpr double kUserReads = 50;

// A user who reads continuously and has a watch open.
struct ActiveUser {
  ActiveUser(DrillRun& run, const std::string& name, UserCalls logged_in)
      : calls(std::move(logged_in)),
        watch(calls),
        track(run.timeline().AddTrack(name)),
        reader(kUserReads, track, [this](int64_t) { return calls.Get(kConfigKey); }) {}

  const UserCalls calls;
  const ConfigKeyWatch watch;
  Track* const track;
  Caller reader;
};

class PartitionedAuthDrill {
 public:
  explicit PartitionedAuthDrill(DrillRun& run) : run_(run) {}

  absl::Status ByLimit(absl::Duration limit) {
    v1::SetLimitRequest set_limit;
    set_limit.mutable_limit()->set_user(kRevokedUser);
    set_limit.mutable_limit()->set_max_age_ms(uint64_t(absl::ToInt64Milliseconds(limit)));
    etcdserverpb::AuthUserDeleteRequest deletion;
    deletion.set_name(kRevokedUser);
    absl::Status status = Start();
    if (status.ok()) status = AsRoot("/holdfast.v1.Access/SetLimit", set_limit);
    if (status.ok()) status = Partition();
    if (status.ok()) status = AsRoot("/etcdserverpb.Auth/UserDelete", deletion);
    if (!status.ok()) return status;
    const int64_t deleted_ns = Timeline::Now();
    run_.timeline().Mark("deleted");
    ExpectStatusGoal(run_, "the user's read at the leader",
                     revoked_at_leader_->calls.Get(kConfigKey), absl::StatusCode::kUnauthenticated,
                     "invalid auth token");
    status = ExpectAccessToEnd(deleted_ns, limit, limit + kWatchGrace);
    if (!status.ok()) return status;
    const auto expect_too_old = [&](const char* what, const absl::Status& result) {
      ExpectStatusGoal(run_, what, result, absl::StatusCode::kUnavailable, "RIGHTS_TOO_OLD");
    };
    expect_too_old("the user's next read", revoked_->calls.Get(kConfigKey));
    expect_too_old("the user's next login", UserCalls(partitioned_).LogIn(kRevokedUser));
    expect_too_old("status of the user's watch", revoked_->watch.status());
    status = Heal();
    if (!status.ok()) return status;
    ExpectStatusGoal(run_, "the user's read once the member is back",
                     revoked_->calls.Get(kConfigKey), absl::StatusCode::kUnauthenticated,
                     "invalid auth token");
    ExpectStatusGoal(run_, "status of the user's watch at the leader",
                     revoked_at_leader_->watch.status(), absl::StatusCode::kUnavailable);
    Finish("Drill 18: a user is deleted while a member is partitioned",
           revoked_->watch.events() + revoked_at_leader_->watch.events());
    return absl::OkStatus();
  }

  absl::Status ByFile() {
    absl::Status status = Start();
    if (status.ok()) status = Partition();
    if (!status.ok()) return status;
    const std::string file = store_->cluster().data_dir(member_) + "/deny-users";
    if (!(std::ofstream(file) << kRevokedUser << std::endl))
      return absl::UnavailableError("cannot write " + file);
    run_.timeline().Mark("denied");
    status = ExpectAccessToEnd(Timeline::Now(), kDenyWithin, kDenyWithin);
    if (!status.ok()) return status;
    ExpectStatusGoal(run_, "the user's next read", revoked_->calls.Get(kConfigKey),
                     absl::StatusCode::kPermissionDenied, "permission denied");
    ExpectStatusGoal(run_, "the user's next login", UserCalls(partitioned_).LogIn(kRevokedUser),
                     absl::StatusCode::kInvalidArgument, "authentication failed");
    ExpectStatusGoal(run_, "status of the user's watch", revoked_->watch.status(),
                     absl::StatusCode::kCancelled, "permission denied");
    status = Heal();
    if (!status.ok()) return status;
    ExpectStatusGoal(run_, "the user's read once the member is back",
                     revoked_->calls.Get(kConfigKey), absl::StatusCode::kPermissionDenied,
                     "permission denied");
    std::remove(file.c_str());
    run_.timeline().Mark("file removed");
    ExpectStatusGoal(run_, "the user's token once the file is removed",
                     run_.Await("it is served", kAuthDrillTimeout,
                                [&] { return revoked_->calls.Get(kConfigKey).ok(); }),
                     absl::StatusCode::kOk);
    status = run_.Sleep(kSteadyFor);
    CallTally::Of(revoked_at_leader_->reader)
        .ExpectAllServed(run_, "the user's reads at a member without the file");
    Finish("Drill 19: deny-users on a partitioned member", revoked_->watch.events());
    return status;
  }

 private:
  absl::Status Start() {
    auto store = StartAuthStore(run_, {.proxied_peers = true, .args = {kCheapHashesFlag}},
                                {kRevokedUser, kUnaffectedUser});
    if (!store.ok()) return store.status();
    store_ = *std::move(store);
    const absl::StatusOr<int> leader = store_->cluster().Leader();
    if (!leader.ok()) return leader.status();
    member_ = (*leader + 1) % store_->cluster().size();
    leader_ = store_->cluster().endpoint(*leader);
    partitioned_ = store_->cluster().endpoint(member_);
    return absl::OkStatus();
  }

  // Retries during an election, which a stall of either of the two connected members causes.
  absl::Status AsRoot(const char* method, const google::protobuf::MessageLite& request) {
    absl::Status result;
    const absl::Status waited = run_.Await("there is a leader", kAuthDrillTimeout, [&] {
      result = RootCallsAt(leader_).Call(method, request);
      return result.message() != "etcdserver: no leader";
    });
    return waited.ok() ? result : waited;
  }

  absl::Status ConnectUser(const std::string& endpoint, const std::string& user,
                           std::unique_ptr<ActiveUser>& active) {
    UserCalls calls(endpoint);
    if (absl::Status status = calls.LogIn(user); !status.ok()) return status;
    active = std::make_unique<ActiveUser>(
        run_, user + (endpoint == leader_ ? " at the leader" : ""), std::move(calls));
    return active->watch.AwaitCreated(run_);
  }

  absl::Status Partition() {
    run_.timeline().Begin("healthy");
    absl::Status status = AwaitApplied(store_->direct(), kConfigKey);
    if (status.ok()) status = ConnectUser(partitioned_, kUnaffectedUser, unaffected_);
    if (status.ok()) status = ConnectUser(partitioned_, kRevokedUser, revoked_);
    if (status.ok()) status = ConnectUser(leader_, kRevokedUser, revoked_at_leader_);
    if (status.ok()) status = run_.Sleep(kSteadyFor);
    if (!status.ok()) return status;
    run_.timeline().Begin("the member is partitioned", true);
    store_->cluster().links().Cut(member_, TcpProxy::kAll);
    ExpectStatusGoal(run_, "the user's read just after the partition",
                     revoked_->calls.Get(kConfigKey), absl::StatusCode::kOk);
    return absl::OkStatus();
  }

  absl::Status ExpectAccessToEnd(int64_t from_ns, absl::Duration reads_within,
                                 absl::Duration watch_within) {
    // If the user never loses access, the goals below report that.
    run_.Await(
            "the user loses access", reads_within + kAuthDrillTimeout,
            [&] { return revoked_->watch.ended_ns() != 0 && !revoked_->reader.last_error().ok(); })
        .IgnoreError();
    if (absl::Status status = run_.Sleep(kSteadyFor); !status.ok()) return status;
    // Use the time at which a read was sent, because a response that arrives late was not
    // necessarily served late.
    int64_t served_ns = from_ns;
    for (const Caller::Made& read : revoked_->reader.Between(from_ns, INT64_MAX)) {
      if (read.outcome == CallOutcome::kServed) served_ns = read.at_ns;
    }
    const auto want = [&](const char* what, int64_t at_ns, absl::Duration within) {
      const absl::Duration took = absl::Nanoseconds(at_ns - from_ns);
      run_.AddGoal(what, at_ns != 0 && took <= within,
                   at_ns == 0 ? "never" : SecondsText(absl::ToDoubleSeconds(took)),
                   fmt::format("<= {} s", absl::ToDoubleSeconds(within)));
    };
    want("time until the user's reads there fail", served_ns, reads_within);
    want("time until the user's watch there closes", revoked_->watch.ended_ns(), watch_within);
    return absl::OkStatus();
  }

  // Heals the partition after a put, which the member receives together with everything that it
  // missed.
  absl::Status Heal() {
    etcdserverpb::PutRequest put;
    put.set_key(kConfigKey);
    if (absl::Status status = AsRoot(kKvPutMethod, put); !status.ok()) return status;
    run_.timeline().Begin("back");
    store_->cluster().links().HealAll();
    const absl::Status caught_up =
        run_.Await("the other user's watch shows a later put", kAuthDrillTimeout,
                   [&] { return unaffected_->watch.events() > 0; });
    return caught_up.ok() ? run_.Sleep(kSteadyFor) : caught_up;
  }

  void Finish(const std::string& title, uint64_t leaked) {
    run_.AddGoal("later events that the user received", leaked == 0, fmt::to_string(leaked), "0");
    CallTally::Of(unaffected_->reader).ExpectAllServed(run_, "another user's reads there");
    ExpectStatusGoal(run_, "another user's watch there", unaffected_->watch.status(),
                     absl::StatusCode::kOk);
    PlotServed(run_, title, {unaffected_->track, revoked_->track, revoked_at_leader_->track});
  }

  DrillRun& run_;
  std::unique_ptr<DrillStore> store_;
  int member_ = 0;                    // The partitioned member.
  std::string partitioned_, leader_;  // Endpoints.
  std::unique_ptr<ActiveUser> unaffected_, revoked_;
  std::unique_ptr<ActiveUser> revoked_at_leader_;  // The revoked user's connection to the leader.
};

}  // namespace

absl::Status PermissionsTooOld(DrillRun& run) {
  // A shorter limit is not allowed, because on a busy machine a follower's permissions would be too
  // old even before the partition.
  const absl::Duration limit = std::max(DrillLengthOr(run, kDrillAgeLimit), kDrillAgeLimit);
  const double factor = absl::FDivDuration(kRealAgeLimit, limit);
  run.SetFactor(factor, fmt::format("{:.0f}x speed: the user's 4 h age limit is {} here", factor,
                                    absl::FormatDuration(limit)));
  return PartitionedAuthDrill(run).ByLimit(limit);
}

absl::Status DenyUsers(DrillRun& run) { return PartitionedAuthDrill(run).ByFile(); }

}  // namespace holdfast::bench
