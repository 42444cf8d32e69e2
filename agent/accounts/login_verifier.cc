#include "agent/accounts/login_verifier.h"

#include <utility>

#include "base/log.h"
#include "base/strings.h"
#include "base/user_text.h"

namespace holdfast::agent {

LoginVerifier::LoginVerifier(const AgentContext& agent, const Accounts& accounts)
    : agent_(agent), checker_(internal::CheckerOf(accounts)) {}

void LoginVerifier::Verify(Login login, const server::HttpRequest& request, RespondToCaller respond,
                           Admitted admitted) {
  // Only the last address is from the caller. The others are what its client has claimed.
  const std::string_view addresses = request.Header("X-Forwarded-For");
  const auto job = std::make_shared<Job>(
      Job{.login = std::move(login),
          .address = std::string(base::Trim(addresses.substr(addresses.rfind(',') + 1))),
          .respond = std::move(respond),
          .admitted = std::move(admitted)});
  job->has_password() ? Schedule(job, [this, job] { Begin(job); }) : Begin(job);
}

void LoginVerifier::Schedule(const std::shared_ptr<Job>& job, std::function<void()> step) {
  if (!job->has_password()) return step();
  auto counted = [this, step = std::move(step)] {
    step();
    --waiting_;
  };
  if (++waiting_ <= kWaitingMax &&
      pool_.TryPost(std::move(counted), job->address) == base::Pool::PostResult::kAccepted)
    return;
  --waiting_;
  ++agent_.logins.limited;
  job->respond(AccountsError(503, "too many passwords are being checked", {{"Retry-After", "1"}}));
}

void LoginVerifier::Begin(const std::shared_ptr<Job>& job) {
  if (job->has_password()) {
    std::unique_lock lock(mutex_);
    const absl::Duration delay = limits_.Delay(job->login.name, job->address, agent_.runtime.Now());
    lock.unlock();
    if (delay > absl::ZeroDuration()) {
      ++agent_.logins.limited;
      return job->respond(
          AccountsError(429, "too many wrong passwords",
                        {{"Retry-After", std::to_string(absl::ToInt64Seconds(delay) + 1)}}));
    }
  }
  const absl::StatusOr<holdfast::Identity> who = checker_.Attempt(job->credential(), job->progress);
  const std::optional<internal::Confirmations::Id> first = job->progress.confirmation;
  if (!first.has_value()) return Finish(*job, who);
  CountGuess(*job);  // Otherwise further guesses would pass the limit during the wait.
  const auto again = [this, job](std::optional<internal::Confirmations::Id> awaited) {
    Finish(*job, checker_.AttemptAgain(job->credential(), job->progress, awaited));
  };
  // No thread waits for the cluster, so a refusal delays no other login (Accounts U11).
  const auto confirmed = [this, job, again](internal::Confirmations::Id id) {
    Schedule(job, std::bind_front(again, id));
  };
  if (!checker_.mirror().Confirm(*first, confirmed)) again(std::nullopt);
}

// The same password counts once, however often this is called.
void LoginVerifier::CountGuess(const Job& job) {
  if (!job.has_password()) return;
  const std::lock_guard lock(mutex_);
  limits_.AddFailure(job.login.name, job.login.secret, job.address, agent_.runtime.Now());
}

void LoginVerifier::Finish(const Job& job, const absl::StatusOr<holdfast::Identity>& who) {
  if (who.ok()) return job.admitted(*who);
  // The error of a check reveals which names exist, so the response never depends on it.
  if (!checker_.mirror().SnapshotForAdopter().ok()) {
    ++agent_.logins.unavailable;
    return job.respond(
        AccountsError(503, "the accounts are missing or too old: see the agent's /readyz"));
  }
  if (const auto left_out = absl::IsDataLoss(who.status()) ? warnings_.Allow() : std::nullopt)
    LOG_WARN("a login cannot be checked: {}{}", base::Message(who.status()),
             base::SuppressedSuffix(*left_out));
  ++agent_.logins.denied;
  CountGuess(job);
  job.respond(CredentialRefusal());
}

}  // namespace holdfast::agent
