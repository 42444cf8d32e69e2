// Drill 21: the login service is killed and restarted while all members are down.
#include <fmt/format.h>

#include <algorithm>
#include <map>
#include <utility>

#include "bench/drills/all.h"
#include "bench/drills/login_service_pair.h"
#include "bench/drills/standard.h"

namespace holdfast::bench {
namespace {

constexpr absl::Duration kPeopleLimit = absl::Seconds(18);  // --duration overrides it.
// A healthy mirror is up to a second old, and the checks need time between the two limits.
constexpr absl::Duration kAdminLimit = absl::Seconds(3);
constexpr absl::Duration kPeopleLimitMin = absl::Seconds(10);
// How long each state is held, for the plot.
constexpr absl::Duration kShownFor = absl::Seconds(1);
constexpr double kPeopleLogins = 10;  // Per second.
constexpr double kFirstLoginGoal_s = 1;

class PeopleDrill {
 public:
  explicit PeopleDrill(DrillRun& run)
      : run_(run), limit_(std::max(DrillLengthOr(run, kPeopleLimit), kPeopleLimitMin)) {}

  absl::Status Play() {
    run_.SetFactor(1,
                   fmt::format("normal speed, with short age limits: {} for admin, {} for logins",
                               absl::FormatDuration(kAdminLimit), absl::FormatDuration(limit_)));
    for (const auto step : {&PeopleDrill::Prepare, &PeopleDrill::WithinTheLimit,
                            &PeopleDrill::BeyondTheLimit, &PeopleDrill::RestoreCluster}) {
      absl::Status status = (this->*step)();
      if (status.ok()) status = run_.Sleep(kShownFor);
      if (!status.ok()) return status;
    }
    logins_->Stop();
    admins_->Stop();
    ExpectNoneServedAfter(kAdminLimit, *admins_, "admin granted after its age limit");
    ExpectNoneServedAfter(limit_, *logins_, "logins accepted after their age limit");
    service_->ExpectNoBadLoginAccepted();
    PlotServed(run_, "The login service is killed while all servers are down",
               {login_track_, admin_track_});
    return absl::OkStatus();
  }

 private:
  const Person& ann() const { return service_->people()[0]; }

  absl::Status Prepare() {
    auto store = DrillStore::Start(run_, {});
    if (!store.ok()) return store.status();
    store_ = *std::move(store);
    auto service = LoginServicePair::Start(
        run_, *store_,
        {.people = 2, .max_age = limit_, .fresh_age = kAdminLimit, .bad_logins_per_second = 2});
    if (!service.ok()) return service.status();
    service_ = *std::move(service);
    absl::Status status = run_.Await("admin is granted before the outage", kAuthDrillTimeout, [&] {
      login_methods_ = {{"password", ByPassword(ann())}, {"API key", ByApiKey(ann())}};
      login_methods_["earlier session"] = NewSession();
      return AllMethodsGrantAdmin();
    });
    if (!status.ok()) return status;
    run_.timeline().Begin("healthy");
    logins_ = std::make_unique<Caller>(kPeopleLogins, login_track_, [this](int64_t) {
      return service_->LogIn(ann(), ByPassword(ann())).status();
    });
    admins_ = std::make_unique<Caller>(kPeopleLogins, admin_track_, [this](int64_t) {
      const bool admin = service_->LogIn(ann(), ByPassword(ann())).value_or(LoginGrant()).admin;
      return admin ? absl::OkStatus() : absl::FailedPreconditionError("no admin");
    });
    return absl::OkStatus();
  }

  absl::Status WithinTheLimit() {
    run_.timeline().Begin("all servers down", true);
    store_->FailAll();
    down_ns_ = Timeline::Now();
    if (absl::Status status = SleepBeyond(kAdminLimit); !status.ok()) return status;
    ExpectOk("the first login after kill -9", service_->Crash());
    run_.AddSpeedGoal(
        "time from the start to that login", true, service_->first_response_s() < kFirstLoginGoal_s,
        SecondsText(service_->first_response_s()), fmt::format("< {} s", kFirstLoginGoal_s));
    login_methods_["new session"] = NewSession();
    ExpectForAllMethods("restarted", "logged in, without admin");
    const Person& newcomer = service_->people()[1];
    ExpectOk("restarted: a person's first login",
             service_->LogIn(newcomer, ByPassword(newcomer)).status());
    ExpectOk("restarted: bad logins are rejected",
             service_->TryAllBadLogins(absl::StatusCode::kUnauthenticated));
    return absl::OkStatus();
  }

  absl::Status BeyondTheLimit() {
    if (absl::Status status = SleepBeyond(limit_); !status.ok()) return status;
    ExpectForAllMethods("too old", "FAILED_PRECONDITION");
    ExpectStatusGoal(run_, "too old: after another kill -9", service_->Crash(),
                     absl::StatusCode::kFailedPrecondition);
    ExpectOk("too old: bad logins get the same response",
             service_->TryAllBadLogins(absl::StatusCode::kFailedPrecondition));
    return absl::OkStatus();
  }

  absl::Status RestoreCluster() {
    run_.timeline().Begin("back");
    back_ns_ = Timeline::Now();
    if (absl::Status status = store_->BringBack(); !status.ok()) return status;
    const std::string outage_session = login_methods_.extract("new session").mapped();
    absl::Status regranted = run_.Await("admin is granted again", kAuthDrillTimeout,
                                        [&] { return AllMethodsGrantAdmin(); });
    if (absl::IsCancelled(regranted)) return regranted;
    run_.AddGoal("back: admin by password, key and earlier session", regranted.ok(),
                 regranted.ok() ? "after " + SecondsText(double(Timeline::Now() - back_ns_) * 1e-9)
                                : regranted.ToString(),
                 "granted");
    ExpectOk("back: the session issued during the outage",
             service_->LogIn(ann(), outage_session).status());
    return absl::OkStatus();
  }

  // Logs in and returns a request with the new login session. If the login fails, so does that
  // request.
  std::string NewSession() {
    return BySession(service_->LogIn(ann(), ByPassword(ann())).value_or(LoginGrant()));
  }

  // Sends the request to both processes and describes their responses.
  std::string DescribeResponses(const std::string& request) {
    const auto at = [&](size_t process) -> std::string {
      const auto grant = service_->Send(process, request);
      if (!grant.ok()) return absl::StatusCodeToString(grant.status().code());
      return grant->admin ? "admin" : "logged in, without admin";
    };
    const std::string one = at(0), other = at(1);
    return one == other ? one : one + " / " + other;
  }

  bool AllMethodsGrantAdmin() {
    return std::ranges::all_of(login_methods_, [&](const auto& method) {
      return DescribeResponses(method.second) == "admin";
    });
  }

  void ExpectForAllMethods(const char* when, const std::string& wanted) {
    for (const auto& [method, request] : login_methods_) {
      const std::string actual = DescribeResponses(request);
      run_.AddGoal(fmt::format("{}: {}", when, method), actual == wanted, actual, wanted);
    }
  }

  void ExpectOk(const std::string& what, const absl::Status& actual) {
    ExpectStatusGoal(run_, what, actual, absl::StatusCode::kOk);
  }

  void ExpectNoneServedAfter(absl::Duration age, const Caller& caller, const std::string& what) {
    const auto tally = CallTally::Of(caller, down_ns_ + absl::ToInt64Nanoseconds(age), back_ns_);
    run_.AddGoal(what, tally.calls > 0 && tally.served == 0,
                 fmt::format("{} of {}", tally.served, tally.calls), "0");
  }

  absl::Status SleepBeyond(absl::Duration age) {
    return run_.Sleep(age + kShownFor - absl::Nanoseconds(Timeline::Now() - down_ns_));
  }

  DrillRun& run_;
  const absl::Duration limit_;
  Track* const login_track_ = run_.timeline().AddTrack("people log in");
  Track* const admin_track_ = run_.timeline().AddTrack("with admin");
  std::unique_ptr<DrillStore> store_;
  std::unique_ptr<LoginServicePair> service_;
  std::map<std::string, std::string> login_methods_;  // ann's requests, by kind of credential.
  int64_t down_ns_ = 0, back_ns_ = 0;
  // Declared last, because their threads use the fields above.
  std::unique_ptr<Caller> logins_, admins_;
};

}  // namespace

absl::Status HasLoginService() { return FindLoginService().status(); }

absl::Status PeopleAfterRestart(DrillRun& run) { return PeopleDrill(run).Play(); }

}  // namespace holdfast::bench
