#include "bench/drills/login_service_pair.h"

#include <fmt/format.h>

#include <algorithm>
#include <utility>

#include "absl/strings/str_join.h"
#include "client/disk/last_good.h"
#include "client/mirror/cache_listing.h"

namespace holdfast::bench {
namespace {

std::string CacheOfLogins(const DrillStore& store, size_t process) {
  return store.Directory(fmt::format("login-{}", process));
}

// Any intact cache file counts, whether or not it has passed probation, because a crash must not
// undo the change in either case.
bool HasCacheFileAt(const std::string& dir, const std::string& prefix, uint64_t revision) {
  const auto files = internal::ListGenerations(dir, internal::Surroundings::OfThisMachine());
  return files.ok() && std::ranges::any_of(*files, [&](const auto& file) {
           return file.health.ok() && file.prefix == prefix && file.info.revision >= revision;
         });
}

}  // namespace

std::string ByPassword(const Person& person) {
  return fmt::format("password {} {}", person.name, person.password);
}
std::string ByApiKey(const Person& person) { return "key " + person.key.text; }
std::string BySession(const LoginGrant& grant) { return "session " + grant.session; }

absl::StatusOr<std::unique_ptr<LoginServicePair>> LoginServicePair::Start(DrillRun& run,
                                                                          DrillStore& store,
                                                                          const Config& config) {
  const auto people = MakePeople(config.people + 1, config.people + 1, config.cost);
  if (!people.ok()) return people.status();
  std::unique_ptr<LoginServicePair> pair(new LoginServicePair(run, config));
  pair->people_.assign(people->begin(), people->end() - 1);
  absl::Status status = StorePeople(store.admin(), *people, people->size());
  for (size_t i = 0; status.ok() && i < kProcessCount; ++i) {
    pair->processes_[i] = pair->NewProcess(store.direct(), CacheOfLogins(store, i));
    status = pair->processes_[i]->Start();
  }
  if (status.ok()) status = pair->LogInAndDisable(store, people->back());
  if (!status.ok()) return status;
  const Person& first = people->front();
  pair->bad_logins_.push_back(ByPassword({.name = first.name, .password = (*people)[1].password}));
  pair->bad_logins_.push_back(ByPassword({.name = "nobody", .password = first.password}));
  pair->bad_login_caller_ = std::make_unique<Caller>(
      config.bad_logins_per_second, run.timeline().AddTrack("intruders"),
      [self = pair.get(), n = size_t{0}](int64_t) mutable { return self->TryBadLogin(n++); });
  return pair;
}

std::unique_ptr<LoginProcess> LoginServicePair::NewProcess(
    const std::vector<std::string>& endpoints, const std::string& cache_dir) const {
  return std::make_unique<LoginProcess>(
      std::vector{absl::StrJoin(endpoints, ","), cache_dir, absl::FormatDuration(config_.max_age),
                  absl::FormatDuration(config_.fresh_age)},
      cache_dir + ".log");
}

absl::Status LoginServicePair::LogInAndDisable(DrillStore& store, const Person& person) {
  // Use each login method first, so that the processes have cached results to invalidate.
  absl::StatusOr<LoginGrant> grant;
  absl::Status status = run_.Await("a person logs in", kAuthDrillTimeout, [&] {
    grant = LogIn(person, ByPassword(person));
    return grant.ok() || absl::IsInternal(grant.status());
  });
  status.Update(grant.status());
  if (status.ok()) status = LogIn(person, ByApiKey(person)).status();
  if (!status.ok()) return status;
  bad_logins_ = {ByPassword(person), ByApiKey(person), BySession(*grant)};
  const auto revision = SetDisabled(store.admin(), person, true);
  if (!revision.ok()) return revision.status();
  for (size_t i = 0; status.ok() && i < kProcessCount; ++i) {
    const std::string cache = CacheOfLogins(store, i);
    status = run_.Await("the login service has the accounts on disk", kAuthDrillTimeout, [&] {
      return HasCacheFileAt(cache, kAccountsPrefix, *revision) &&
             HasCacheFileAt(cache, accounts::SigningPrefixOf(kAccountsPrefix), 1);
    });
  }
  return status;
}

absl::StatusOr<LoginGrant> LoginServicePair::Send(size_t process, const std::string& request) {
  std::lock_guard lock(mutex_);
  return processes_[process]->Send(request);
}

absl::StatusOr<LoginGrant> LoginServicePair::LogIn(const Person& person,
                                                   const std::string& request) {
  std::lock_guard lock(mutex_);
  return LogInLocked(person, request);
}

absl::StatusOr<LoginGrant> LoginServicePair::LogInLocked(const Person& person,
                                                         const std::string& request) {
  const size_t login_number = logins_++;
  auto here = processes_[login_number % kProcessCount]->Send(request);
  if (!here.ok()) return here;
  const auto there = processes_[(login_number + 1) % kProcessCount]->Send(BySession(*here));
  if (!there.ok()) return there.status();
  if (here->name != person.name || there->name != person.name)
    return absl::InternalError(person.name + " was logged in as another user");
  here->admin = here->admin || there->admin;
  return here;
}

absl::Status LoginServicePair::Crash() {
  std::lock_guard lock(mutex_);
  run_.timeline().Mark("kill -9 of the login service");
  for (const auto& process : processes_) process->Kill();
  const int64_t start_ns = Timeline::Now();
  absl::Status status;
  for (const auto& process : processes_) status.Update(process->Start());
  if (status.ok()) status = LogInLocked(people_[0], ByPassword(people_[0])).status();
  first_response_s_ = double(Timeline::Now() - start_ns) * 1e-9;
  return status;
}

absl::Status LoginServicePair::TryBadLogin(size_t number) {
  return Send(number % kProcessCount, bad_logins_[number / kProcessCount % bad_logins_.size()])
      .status();
}

absl::Status LoginServicePair::TryAllBadLogins(absl::StatusCode expected_code) {
  for (size_t i = 0; i < bad_logins_.size() * kProcessCount; ++i) {
    const absl::Status status = TryBadLogin(i);
    if (status.code() != expected_code) return absl::InternalError("one got " + status.ToString());
  }
  return absl::OkStatus();
}

void LoginServicePair::ExpectNoBadLoginAccepted() {
  bad_login_caller_->Stop();
  const std::vector<Caller::Made> tries = bad_login_caller_->Between(0, INT64_MAX);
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
