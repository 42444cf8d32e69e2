// Drills 16 and 17: clients log in at the only surviving member, and at a member that has restarted
// alone (Auth L1, T3).
#include <fmt/format.h>

#include <list>

#include "bench/drills/all.h"
#include "bench/drills/auth_store.h"
#include "bench/drills/standard.h"
#include "bench/harness/run_program.h"

namespace holdfast::bench {
namespace {

constexpr absl::Duration kLoginsFor = absl::Seconds(8);
constexpr double kLoginsPerSecond = 10;
// Each kind of client has its own user, so that its first login really checks the password.
constexpr char kEtcdctlUser[] = "etcdctl";
constexpr char kGoUser[] = "Go-like";
constexpr char kLibraryUser[] = "libholdfast";
constexpr char kEarlyUser[] = "early";

class LoginDrill {
 public:
  explicit LoginDrill(DrillRun& run) : run_(run) {}

  absl::Status Play(bool restart, const std::string& title) {
    absl::Status status = LoseQuorum();
    if (status.ok() && restart) status = RestartAlone();
    if (!status.ok()) return status;
    CallTally old;
    for (const std::string& token : tokens_) old.Count(UserCalls(survivor_, token).Get(kConfigKey));
    old.ExpectAllServed(run_, "reads served with tokens issued earlier by any member");
    status = LogInContinuously();
    if (!status.ok()) return status;
    PlotServed(run_, title, tracks_);
    ExpectAuthStillEnforced();
    return absl::OkStatus();
  }

 private:
  absl::Status LoseQuorum() {
    auto store = StartAuthStore(run_, {}, {kEtcdctlUser, kGoUser, kLibraryUser, kEarlyUser});
    if (!store.ok()) return store.status();
    store_ = *std::move(store);
    run_.timeline().Begin("healthy");
    for (const std::string& endpoint : store_->direct()) {
      UserCalls early(endpoint);
      if (absl::Status status = early.LogIn(kEarlyUser); !status.ok()) return status;
      tokens_.push_back(early.token());
    }
    if (absl::Status status = store_->FailTwo(); !status.ok()) return status;
    run_.timeline().Begin("no quorum", true);
    survivor_ = store_->cluster().endpoint(store_->survivor());
    return absl::OkStatus();
  }

  absl::Status RestartAlone() {
    store_->KillAll();
    run_.timeline().Begin("restarted alone", true);
    const int64_t begin_ns = Timeline::Now();
    absl::Status status = store_->cluster().Restart(store_->survivor());
    absl::Status login;
    uint64_t unauthenticated_reads = 0;
    if (!status.ok()) return status;
    status = run_.Await("the member responds to a login", kAuthDrillTimeout, [&] {
      // During log replay, the member's data is from before auth was enabled.
      UserCalls calls(survivor_);
      const absl::Status read = calls.Get(kConfigKey);
      if (read.ok() || absl::IsNotFound(read)) ++unauthenticated_reads;
      login = calls.LogIn(kEarlyUser);
      return !absl::IsUnavailable(login);
    });
    run_.AddGoal(
        "first login after the start", login.ok(),
        login.ok() ? SecondsText(double(Timeline::Now() - begin_ns) * 1e-9) : login.ToString(),
        "served");
    run_.AddGoal("unauthenticated reads served during the start", unauthenticated_reads == 0,
                 fmt::to_string(unauthenticated_reads), "0");
    return status;
  }

  absl::Status LogInContinuously() {
    UserCalls go(survivor_);
    const std::string output = store_->Directory("etcdctl.out");
    std::list<Caller> callers;
    const auto add = [&](const char* name, Caller::Call call) {
      Track* const track = run_.timeline().AddTrack(name);
      tracks_.push_back(track);
      callers.emplace_back(kLoginsPerSecond, track, std::move(call));
    };
    add(kLibraryUser, [&](int64_t) {
      return ReadWithNewClient(store_->direct(), kLibraryUser, kAuthDrillTimeout);
    });
    // etcd's Go client logs in for each stream that it opens.
    add(kGoUser, [&](int64_t) {
      absl::Status status = go.LogIn(kGoUser);
      if (status.ok()) status = ConfigKeyWatch(go).AwaitCreated(run_);
      return status.ok() ? go.Get(kConfigKey) : status;
    });
    if (absl::IsNotFound(RunEtcdctl({"version"}, output).status())) {
      run_.Note("etcdctl is not installed, so its logins were skipped");
    } else {
      add(kEtcdctlUser, [&](int64_t) {
        return RunEtcdctl({"--endpoints=" + survivor_, "--dial-timeout=20s",
                           fmt::format("--user={}:{}", kEtcdctlUser, kBenchPassword), "get",
                           "--consistency=s", kConfigKey},
                          output)
            .status();
      });
    }
    absl::Status status = run_.Sleep(DrillLengthOr(run_, kLoginsFor));
    DrillTable table = {.title = "a login and a read took",
                        .columns = {"client", "median", "longest"}};
    for (Caller& caller : callers) {
      caller.Stop();
      const std::string& name = tracks_[table.rows.size()]->name();
      CallTally::Of(caller).ExpectAllServed(run_, name + " logins served");
      const std::vector<Caller::Made> calls = caller.Between(0, INT64_MAX);
      table.rows.push_back(
          {name, fmt::format("{:.1f} ms", 1e3 * QuantileSeconds(calls, 0.5)),
           fmt::format("{:.1f} ms", 1e3 * LongestSeconds(calls, CallOutcome::kServed))});
    }
    run_.AddTable(std::move(table));
    return status;
  }

  // A member that admitted every client would also have passed the checks above.
  void ExpectAuthStillEnforced() {
    UserCalls unauthenticated(survivor_);
    ExpectStatusGoal(run_, "a read without a login", unauthenticated.Get(kConfigKey),
                     absl::StatusCode::kInvalidArgument, "user name is empty");
    ExpectStatusGoal(run_, "a wrong password", unauthenticated.LogIn(kEarlyUser, "wrong"),
                     absl::StatusCode::kInvalidArgument, "authentication failed");
    ExpectStatusGoal(run_, "a read outside the role",
                     UserCalls(survivor_, tokens_[0]).Get(kAuthKey),
                     absl::StatusCode::kPermissionDenied, "permission denied");
  }

  DrillRun& run_;
  std::unique_ptr<DrillStore> store_;
  std::string survivor_;
  std::vector<std::string> tokens_;  // One from each member.
  std::vector<const Track*> tracks_;
};

}  // namespace

absl::Status LoginsWithoutQuorum(DrillRun& run) {
  return LoginDrill(run).Play(/*restart=*/false, "Drill 16: logins without a quorum");
}

absl::Status LoginsAfterRestart(DrillRun& run) {
  return LoginDrill(run).Play(/*restart=*/true,
                              "Drill 17: logins at a member that restarted alone");
}

}  // namespace holdfast::bench
