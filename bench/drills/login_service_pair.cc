#include "bench/drills/login_service_pair.h"

#include <fmt/format.h>

#include <algorithm>
#include <utility>

#include "absl/strings/str_join.h"
#include "client/disk/last_good.h"

namespace holdfast::bench {
namespace {

std::string CacheOfLogins(const DrillStore& store, size_t process) {
  return store.Directory(fmt::format("login-{}", process));
}

// Any intact cache file counts, whether or not it has passed probation, because a crash must not
// undo the change in either case.
bool HasCopy(const std::string& dir, const std::string& prefix, uint64_t revision) {
  const auto copies = internal::ListGenerations(dir, internal::Surroundings::OfThisMachine());
  return copies.ok() && std::ranges::any_of(*copies, [&](const auto& copy) {
           return copy.health.ok() && copy.prefix == prefix && copy.info.revision >= revision;
         });
}

}  // namespace

std::string ByPassword(const Person& person) {
  return fmt::format("password {} {}", person.name, person.password);
}
std::string ByApiKey(const Person& person) { return "key " + person.key.text; }
std::string BySession(const Welcome& welcome) { return "session " + welcome.session; }

absl::StatusOr<std::unique_ptr<LoginSite>> LoginSite::Start(DrillRun& run, DrillStore& store,
                                                            const Terms& terms) {
  const auto people = MakePeople(terms.people + 1, terms.people + 1, terms.cost);
  if (!people.ok()) return people.status();
  std::unique_ptr<LoginSite> site(new LoginSite(run));
  site->people_.assign(people->begin(), people->end() - 1);
  absl::Status status = StorePeople(store.admin(), *people, people->size());
  for (size_t i = 0; status.ok() && i < kSiteProcesses; ++i) {
    const std::string cache = CacheOfLogins(store, i);
    site->processes_[i] = std::make_unique<LoginProcess>(
        std::vector{absl::StrJoin(store.direct(), ","), cache, absl::FormatDuration(terms.max_age),
                    absl::FormatDuration(terms.fresh_age)},
        cache + ".log");
    status = site->processes_[i]->Start();
  }
  if (status.ok()) status = site->Dismiss(store, people->back());
  if (!status.ok()) return status;
  const Person& first = people->front();
  site->intrusions_.push_back(ByPassword({.name = first.name, .password = (*people)[1].password}));
  site->intrusions_.push_back(ByPassword({.name = "nobody", .password = first.password}));
  site->intruders_ = std::make_unique<Caller>(
      terms.intrusions, run.timeline().AddTrack("intruders"),
      [self = site.get(), n = size_t{0}](int64_t) mutable { return self->Intrude(n++); });
  return site;
}

absl::Status LoginSite::Dismiss(DrillStore& store, const Person& person) {
  // Use each login method first, so that the processes have cached results to invalidate.
  absl::StatusOr<Welcome> welcome;
  absl::Status status = run_.Await("a person logs in", kAuthPatience, [&] {
    welcome = LogIn(person, ByPassword(person));
    return welcome.ok() || absl::IsInternal(welcome.status());
  });
  status.Update(welcome.status());
  if (status.ok()) status = LogIn(person, ByApiKey(person)).status();
  if (!status.ok()) return status;
  intrusions_ = {ByPassword(person), ByApiKey(person), BySession(*welcome)};
  const auto revision = SetDisabled(store.admin(), person, true);
  if (!revision.ok()) return revision.status();
  for (size_t i = 0; status.ok() && i < kSiteProcesses; ++i) {
    const std::string cache = CacheOfLogins(store, i);
    status = run_.Await("the login service has the accounts on disk", kAuthPatience, [&] {
      return HasCopy(cache, kAccountsPrefix, *revision) &&
             HasCopy(cache, accounts::SigningPrefixOf(kAccountsPrefix), 1);
    });
  }
  return status;
}

absl::StatusOr<Welcome> LoginSite::Ask(size_t process, const std::string& request) {
  std::lock_guard lock(mutex_);
  return processes_[process]->Ask(request);
}

absl::StatusOr<Welcome> LoginSite::LogIn(const Person& person, const std::string& request) {
  std::lock_guard lock(mutex_);
  return LogInLocked(person, request);
}

absl::StatusOr<Welcome> LoginSite::LogInLocked(const Person& person, const std::string& request) {
  const size_t turn = logins_++;
  auto here = processes_[turn % kSiteProcesses]->Ask(request);
  if (!here.ok()) return here;
  const auto there = processes_[(turn + 1) % kSiteProcesses]->Ask(BySession(*here));
  if (!there.ok()) return there.status();
  if (here->name != person.name || there->name != person.name)
    return absl::InternalError(person.name + " was logged in as another user");
  here->admin = here->admin || there->admin;
  return here;
}

absl::Status LoginSite::Crash() {
  std::lock_guard lock(mutex_);
  run_.timeline().Mark("kill -9 of the login service");
  for (const auto& process : processes_) process->Kill();
  const int64_t start_ns = Timeline::Now();
  absl::Status status;
  for (const auto& process : processes_) status.Update(process->Start());
  if (status.ok()) status = LogInLocked(people_[0], ByPassword(people_[0])).status();
  first_answer_s_ = double(Timeline::Now() - start_ns) * 1e-9;
  return status;
}

absl::Status LoginSite::Intrude(size_t number) {
  return Ask(number % kSiteProcesses, intrusions_[number / kSiteProcesses % intrusions_.size()])
      .status();
}

absl::Status LoginSite::TryAllIntrusions(absl::StatusCode refusal) {
  for (size_t i = 0; i < intrusions_.size() * kSiteProcesses; ++i) {
    const absl::Status answer = Intrude(i);
    if (answer.code() != refusal) return absl::InternalError("one got " + answer.ToString());
  }
  return absl::OkStatus();
}

void LoginSite::WantNoIntruder() {
  intruders_->Stop();
  const std::vector<Caller::Made> tries = intruders_->Between(0, INT64_MAX);
  const auto passed = std::ranges::count(tries, absl::StatusCode::kOk, &Caller::Made::code);
  const auto unanswered =
      std::ranges::count(tries, absl::StatusCode::kInternal, &Caller::Made::code);
  run_.AddGoal("bad logins accepted (disabled, unknown, wrong password)",
               !tries.empty() && passed == 0 && unanswered == 0,
               fmt::format("{} of {}{}", passed, tries.size(),
                           unanswered > 0 ? fmt::format("; {} unanswered", unanswered) : ""),
               "0");
}

}  // namespace holdfast::bench
