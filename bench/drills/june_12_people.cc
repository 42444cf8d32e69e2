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
constexpr absl::Duration kPeopleMaxAge = absl::Hours(24);
constexpr absl::Duration kPeopleFreshAge = absl::Minutes(5);
constexpr size_t kRegulars = 9;     // An odd number, so that each person reaches both processes.
constexpr double kPeopleRate = 10;  // Logins per second, for regulars and for newcomers each.

absl::Status CheckPasswordAtEtcd(EtcdReader& reader, const Person& person, bool serializable) {
  const std::string path = person.path();
  const auto response = reader.Get(path, serializable);
  if (!response.ok()) return response.status();
  const auto user = accounts::Parse<accounts::User>({.key = path, .value = response->value});
  if (!user.ok()) return user.status();
  const bool accepted =
      base::PasswordMatches(base::Secret(person.password), user->hash) && !user->disabled;
  return accepted ? absl::OkStatus() : absl::UnauthenticatedError("rejected");
}

}  // namespace

absl::StatusOr<std::unique_ptr<PeopleLogins>> PeopleLogins::Start(DrillRun& run, DrillStore& store,
                                                                  DrillStore* etcd,
                                                                  absl::Duration outage) {
  // Includes a margin, because killing the members takes time.
  const auto newcomers = size_t(kPeopleRate * absl::ToDoubleSeconds(outage + absl::Seconds(10)));
  // At the default bcrypt cost, hashing would take both cores from the other rows.
  auto service = LoginServicePair::Start(run, store,
                                         {.people = kRegulars + newcomers,
                                          .cost = base::kBcryptCostMin,
                                          .max_age = run.Played(kPeopleMaxAge),
                                          .fresh_age = run.Played(kPeopleFreshAge)});
  if (!service.ok()) return service.status();
  std::unique_ptr<PeopleLogins> logins(new PeopleLogins(run));
  logins->service_ = *std::move(service);
  logins->track_ = run.timeline().AddTrack("people log in");
  logins->regulars_ = logins->StartLogins(0, kRegulars);
  const absl::Status status = etcd != nullptr ? logins->StartOnEtcd(*etcd) : absl::OkStatus();
  if (!status.ok()) return status;
  return logins;
}

absl::Status PeopleLogins::StartOnEtcd(const DrillStore& etcd) {
  // The service on etcd caches nothing, so every login of a regular is like a first login.
  UserCalls filler(etcd.direct()[0], "", kAuthDrillTimeout);
  for (size_t i = 0; i < kRegulars; ++i) {
    const Person& person = service_->people()[i];
    if (absl::Status put = filler.Put(person.path(), ToJson(person.record)); !put.ok()) return put;
  }
  for (size_t i = 0; i < etcd_tracks_.size(); ++i) {
    etcd_tracks_[i] = run_.timeline().AddTrack(track_->name());
    etcd_callers_[i] = std::make_unique<Caller>(
        kPeopleRate, etcd_tracks_[i],
        [this, serializable = i == 1, reader = std::make_shared<EtcdReader>(etcd.direct()),
         n = size_t{0}](int64_t) mutable {
          return CheckPasswordAtEtcd(*reader, service_->people()[n++ % kRegulars], serializable);
        },
        ServedOrFailed);
  }
  return absl::OkStatus();
}

std::unique_ptr<Caller> PeopleLogins::StartLogins(size_t first, size_t end) {
  return std::make_unique<Caller>(
      kPeopleRate, track_, [this, first, end, n = size_t{0}](int64_t) mutable {
        const Person& person = service_->people()[first + n++ % (end - first)];
        return service_->LogIn(person, ByPassword(person)).status();
      });
}

void PeopleLogins::StartNewcomers() {
  newcomers_ = StartLogins(kRegulars, service_->people().size());
}

void PeopleLogins::Stop() {
  regulars_->Stop();
  newcomers_->Stop();
  etcd_callers_ = {};
}

void PeopleLogins::Report(int64_t fault_ns, int64_t back_ns) {
  CallTally all, in_outage;
  int64_t slowest_ns = 0;
  for (const Caller* const caller : {regulars_.get(), newcomers_.get()}) {
    for (const Caller::Made& login : caller->Between(0, INT64_MAX)) {
      const absl::Status status(login.code, caller->last_error().message());
      all.Count(status);
      if (login.at_ns >= fault_ns && login.at_ns < back_ns) in_outage.Count(status);
      slowest_ns = std::max(slowest_ns, login.took_ns);
    }
  }
  in_outage.ExpectAllServed(run_, "people log in, in the outage");
  CallTally::Of(*newcomers_, fault_ns, back_ns)
      .ExpectAllServed(run_, "people log in for the first time");
  all.ExpectAllServed(run_, "people log in, over the whole drill");
  ExpectStatusGoal(run_, "people log in after kill -9 of their service", after_crash_,
                   absl::StatusCode::kOk);
  // The time limit is the same as for the service on etcd.
  const double timeout_s = absl::ToDoubleSeconds(EtcdReader::kDeadline);
  const double slowest_s = std::max(double(slowest_ns) * 1e-9, service_->first_response_s());
  run_.AddSpeedGoal("longest wait for a login, including that restart", true, slowest_s < timeout_s,
                    SecondsText(slowest_s), fmt::format("< {} s", timeout_s));
  service_->ExpectNoBadLoginAccepted();
}

}  // namespace holdfast::bench
