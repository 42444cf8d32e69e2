#include "bench/drills/june_12_people.h"

#include <fmt/format.h>

#include <algorithm>
#include <utility>

#include "base/password.h"
#include "bench/drills/etcd_reader.h"
#include "bench/drills/standard.h"

namespace holdfast::bench {
namespace {

// The example service's own age limits, before the drill's speed-up.
constexpr absl::Duration kPeopleBound = absl::Hours(24);
constexpr absl::Duration kPeopleReduced = absl::Minutes(5);
constexpr size_t kRegulars = 9;  // An odd number, so that each person reaches both processes.
constexpr double kPeopleRate = 10;  // Logins per second, for regulars and for newcomers each.

absl::Status CheckPasswordAtEtcd(EtcdReader& reader, const Person& person, bool serializable) {
  const std::string path = person.path();
  const auto answer = reader.Get(path, serializable);
  if (!answer.ok()) return answer.status();
  const auto user = accounts::Parse<accounts::User>({.key = path, .value = answer->value});
  if (!user.ok()) return user.status();
  const bool in =
      base::PasswordMatches(base::Secret(person.password), user->hash) && !user->disabled;
  return in ? absl::OkStatus() : absl::UnauthenticatedError("rejected");
}

}  // namespace

absl::StatusOr<std::unique_ptr<PeopleTown>> PeopleTown::Start(DrillRun& run, DrillStore& store,
                                                              DrillStore* etcd,
                                                              absl::Duration outage) {
  // Includes a margin, because killing the members takes time.
  const auto newcomers = size_t(kPeopleRate * absl::ToDoubleSeconds(outage + absl::Seconds(10)));
  // At the default bcrypt cost, hashing would take both cores from the other rows.
  auto site = LoginSite::Start(run, store,
                               {.people = kRegulars + newcomers,
                                .cost = base::kBcryptCostMin,
                                .max_age = run.Played(kPeopleBound),
                                .fresh_age = run.Played(kPeopleReduced)});
  if (!site.ok()) return site.status();
  std::unique_ptr<PeopleTown> town(new PeopleTown(run));
  town->site_ = *std::move(site);
  town->track_ = run.timeline().AddTrack("people log in");
  town->regulars_ = town->Queue(0, kRegulars);
  const absl::Status status = etcd != nullptr ? town->StartOnEtcd(*etcd) : absl::OkStatus();
  if (!status.ok()) return status;
  return town;
}

absl::Status PeopleTown::StartOnEtcd(const DrillStore& etcd) {
  // The service on etcd caches nothing, so every login of a regular is like a first login.
  UserCalls filler(etcd.direct()[0], "", kAuthPatience);
  for (size_t i = 0; i < kRegulars; ++i) {
    const Person& person = site_->people()[i];
    if (absl::Status put = filler.Put(person.path(), ToJson(person.record)); !put.ok()) return put;
  }
  for (size_t i = 0; i < etcd_tracks_.size(); ++i) {
    etcd_tracks_[i] = run_.timeline().AddTrack(track_->name());
    etcd_callers_[i] = std::make_unique<Caller>(
        kPeopleRate, etcd_tracks_[i],
        [this, serializable = i == 1, reader = std::make_shared<EtcdReader>(etcd.direct()),
         n = size_t{0}](int64_t) mutable {
          return CheckPasswordAtEtcd(*reader, site_->people()[n++ % kRegulars], serializable);
        },
        ServedOrFailed);
  }
  return absl::OkStatus();
}

std::unique_ptr<Caller> PeopleTown::Queue(size_t first, size_t end) {
  return std::make_unique<Caller>(
      kPeopleRate, track_, [this, first, end, n = size_t{0}](int64_t) mutable {
        const Person& person = site_->people()[first + n++ % (end - first)];
        return site_->LogIn(person, ByPassword(person)).status();
      });
}

void PeopleTown::StartNewcomers() { newcomers_ = Queue(kRegulars, site_->people().size()); }

void PeopleTown::Stop() {
  regulars_->Stop();
  newcomers_->Stop();
  etcd_callers_ = {};
}

void PeopleTown::Report(int64_t fault_ns, int64_t back_ns) {
  CallTally all, in_outage;
  int64_t slowest_ns = 0;
  for (const Caller* const caller : {regulars_.get(), newcomers_.get()}) {
    for (const Caller::Made& login : caller->Between(0, INT64_MAX)) {
      const absl::Status answer(login.code, caller->last_error().message());
      all.Count(answer);
      if (login.at_ns >= fault_ns && login.at_ns < back_ns) in_outage.Count(answer);
      slowest_ns = std::max(slowest_ns, login.took_ns);
    }
  }
  in_outage.WantAll(run_, "people log in, in the outage");
  CallTally::Of(*newcomers_, fault_ns, back_ns).WantAll(run_, "people log in for the first time");
  all.WantAll(run_, "people log in, over the whole drill");
  WantAnswer(run_, "people log in after kill -9 of their service", after_crash_,
             absl::StatusCode::kOk);
  // The time limit is the same as for the service on etcd.
  const double patience_s = absl::ToDoubleSeconds(EtcdReader::kDeadline);
  const double slowest_s = std::max(double(slowest_ns) * 1e-9, site_->first_answer_s());
  run_.AddSpeedGoal("longest wait for a login, including that restart", true,
                    slowest_s < patience_s, SecondsText(slowest_s),
                    fmt::format("< {} s", patience_s));
  site_->WantNoIntruder();
}

}  // namespace holdfast::bench
