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
      : run_(run), limit_(std::max(LengthOr(run, kPeopleLimit), kPeopleLimitMin)) {}

  absl::Status Play() {
    run_.SetFactor(1,
                   fmt::format("normal speed, with short age limits: {} for admin, {} for logins",
                               absl::FormatDuration(kAdminLimit), absl::FormatDuration(limit_)));
    for (const auto step : {&PeopleDrill::Prepare, &PeopleDrill::WithinTheLimit,
                            &PeopleDrill::BeyondTheLimit, &PeopleDrill::Return}) {
      absl::Status status = (this->*step)();
      if (status.ok()) status = run_.Sleep(kShownFor);
      if (!status.ok()) return status;
    }
    logins_->Stop();
    admins_->Stop();
    WantNoneAfter(kAdminLimit, *admins_, "admin granted after its age limit");
    WantNoneAfter(limit_, *logins_, "logins accepted after their age limit");
    site_->WantNoIntruder();
    PlotServed(run_, "The login service is killed while all servers are down",
               {login_track_, admin_track_});
    return absl::OkStatus();
  }

 private:
  const Person& ann() const { return site_->people()[0]; }

  absl::Status Prepare() {
    auto store = DrillStore::Start(run_, {});
    if (!store.ok()) return store.status();
    store_ = *std::move(store);
    auto site = LoginSite::Start(
        run_, *store_, {.people = 2, .max_age = limit_, .fresh_age = kAdminLimit, .intrusions = 2});
    if (!site.ok()) return site.status();
    site_ = *std::move(site);
    absl::Status status = run_.Await("admin is granted before the outage", kAuthPatience, [&] {
      ways_ = {{"password", ByPassword(ann())}, {"API key", ByApiKey(ann())}};
      ways_["earlier session"] = NewSession();
      return AdminEveryWay();
    });
    if (!status.ok()) return status;
    run_.timeline().Begin("healthy");
    logins_ = std::make_unique<Caller>(kPeopleLogins, login_track_, [this](int64_t) {
      return site_->LogIn(ann(), ByPassword(ann())).status();
    });
    admins_ = std::make_unique<Caller>(kPeopleLogins, admin_track_, [this](int64_t) {
      const bool admin = site_->LogIn(ann(), ByPassword(ann())).value_or(Welcome()).admin;
      return admin ? absl::OkStatus() : absl::FailedPreconditionError("no admin");
    });
    return absl::OkStatus();
  }

  absl::Status WithinTheLimit() {
    run_.timeline().Begin("all servers down", true);
    store_->FailAll();
    gone_ns_ = Timeline::Now();
    if (absl::Status status = SleepBeyond(kAdminLimit); !status.ok()) return status;
    WantOk("the first login after kill -9", site_->Crash());
    run_.AddSpeedGoal(
        "time from the start to that login", true, site_->first_answer_s() < kFirstLoginGoal_s,
        SecondsText(site_->first_answer_s()), fmt::format("< {} s", kFirstLoginGoal_s));
    ways_["new session"] = NewSession();
    WantEveryWay("restarted", "logged in, without admin");
    const Person& newcomer = site_->people()[1];
    WantOk("restarted: a person's first login",
           site_->LogIn(newcomer, ByPassword(newcomer)).status());
    WantOk("restarted: bad logins are rejected",
           site_->TryAllIntrusions(absl::StatusCode::kUnauthenticated));
    return absl::OkStatus();
  }

  absl::Status BeyondTheLimit() {
    if (absl::Status status = SleepBeyond(limit_); !status.ok()) return status;
    WantEveryWay("too old", "FAILED_PRECONDITION");
    WantAnswer(run_, "too old: after another kill -9", site_->Crash(),
               absl::StatusCode::kFailedPrecondition);
    WantOk("too old: bad logins get the same response",
           site_->TryAllIntrusions(absl::StatusCode::kFailedPrecondition));
    return absl::OkStatus();
  }

  absl::Status Return() {
    run_.timeline().Begin("back");
    back_ns_ = Timeline::Now();
    if (absl::Status status = store_->BringBack(); !status.ok()) return status;
    const std::string of_the_outage = ways_.extract("new session").mapped();
    absl::Status risen =
        run_.Await("admin is granted again", kAuthPatience, [&] { return AdminEveryWay(); });
    if (absl::IsCancelled(risen)) return risen;
    run_.AddGoal("back: admin by password, key and earlier session", risen.ok(),
                 risen.ok() ? "after " + SecondsText(double(Timeline::Now() - back_ns_) * 1e-9)
                            : risen.ToString(),
                 "granted");
    WantOk("back: the session issued during the outage",
           site_->LogIn(ann(), of_the_outage).status());
    return absl::OkStatus();
  }

  // Logs in and returns a request with the new login session. If the login fails, so does that
  // request.
  std::string NewSession() {
    return BySession(site_->LogIn(ann(), ByPassword(ann())).value_or(Welcome()));
  }

  // Sends the request to both processes and describes their responses.
  std::string AnswerTo(const std::string& request) {
    const auto at = [&](size_t process) -> std::string {
      const auto welcome = site_->Ask(process, request);
      if (!welcome.ok()) return absl::StatusCodeToString(welcome.status().code());
      return welcome->admin ? "admin" : "logged in, without admin";
    };
    const std::string one = at(0), other = at(1);
    return one == other ? one : one + " / " + other;
  }

  bool AdminEveryWay() {
    return std::ranges::all_of(ways_,
                               [&](const auto& way) { return AnswerTo(way.second) == "admin"; });
  }

  void WantEveryWay(const char* when, const std::string& wanted) {
    for (const auto& [way, request] : ways_) {
      const std::string answer = AnswerTo(request);
      run_.AddGoal(fmt::format("{}: {}", when, way), answer == wanted, answer, wanted);
    }
  }

  void WantOk(const std::string& what, const absl::Status& answer) {
    WantAnswer(run_, what, answer, absl::StatusCode::kOk);
  }

  void WantNoneAfter(absl::Duration age, const Caller& caller, const std::string& what) {
    const auto tally = CallTally::Of(caller, gone_ns_ + absl::ToInt64Nanoseconds(age), back_ns_);
    run_.AddGoal(what, tally.calls > 0 && tally.served == 0,
                 fmt::format("{} of {}", tally.served, tally.calls), "0");
  }

  absl::Status SleepBeyond(absl::Duration age) {
    return run_.Sleep(age + kShownFor - absl::Nanoseconds(Timeline::Now() - gone_ns_));
  }

  DrillRun& run_;
  const absl::Duration limit_;
  Track* const login_track_ = run_.timeline().AddTrack("people log in");
  Track* const admin_track_ = run_.timeline().AddTrack("with admin");
  std::unique_ptr<DrillStore> store_;
  std::unique_ptr<LoginSite> site_;
  std::map<std::string, std::string> ways_;  // ann's requests, by kind of credential.
  int64_t gone_ns_ = 0, back_ns_ = 0;
  // Declared last, because their threads use the fields above.
  std::unique_ptr<Caller> logins_, admins_;
};

}  // namespace

absl::Status HasLoginService() { return FindLoginService().status(); }

absl::Status PeopleAfterRestart(DrillRun& run) { return PeopleDrill(run).Play(); }

}  // namespace holdfast::bench
