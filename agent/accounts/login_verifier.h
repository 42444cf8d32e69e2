// Verifies the credentials that one listener gets, without blocking its threads, and limits the
// guessing of passwords. It is thread-safe.
#pragma once

#include <atomic>
#include <functional>
#include <memory>
#include <mutex>
#include <optional>
#include <string>

#include "agent/accounts/guess_limits.h"
#include "agent/accounts/responses.h"
#include "agent/serve/agent_context.h"
#include "base/log_limit.h"
#include "base/pool.h"
#include "client/accounts/account_checker.h"

namespace holdfast::agent {

class LoginVerifier {
 public:
  static constexpr int kHashThreads = 2;
  // Passwords beyond these, in all and from one address, get the status 503 at once.
  static constexpr int kWaitingMax = 1024;
  static constexpr int kWaitingPerAddressMax = 256;

  struct Login {
    internal::CredentialKind kind = internal::CredentialKind::kPassword;
    std::string secret = {};
    std::string name = {};  // Only a password has one.
  };
  using Admitted = std::function<void(const holdfast::Identity&)>;

  LoginVerifier(const AgentContext& agent, const Accounts& accounts);

  // Calls `admitted` if the credential is valid, and otherwise `respond` with the refusal. That may
  // happen later and on another thread, which must not be blocked. `request` has the address of the
  // caller's own client.
  void Verify(Login login, const server::HttpRequest& request, RespondToCaller respond,
              Admitted admitted);

 private:
  struct Job {
    Login login;
    std::string address;
    RespondToCaller respond;
    Admitted admitted;
    internal::CheckProgress progress = {};

    bool has_password() const { return login.kind == internal::CredentialKind::kPassword; }
    internal::Credential credential() const { return {login.kind, login.secret, login.name}; }
  };

  // Runs `step` at once, or in the pool if it may have to hash a password.
  void Schedule(const std::shared_ptr<Job>& job, std::function<void()> step);
  void Begin(const std::shared_ptr<Job>& job);
  void CountGuess(const Job& job);
  void Finish(const Job& job, const absl::StatusOr<holdfast::Identity>& who);

  const AgentContext& agent_;
  internal::AccountChecker& checker_;
  base::LogLimit warnings_;
  std::atomic<int> waiting_ = 0;
  std::mutex mutex_;
  GuessLimits limits_;  // Guarded by mutex_.
  base::Pool pool_{&agent_.runtime, "hf-logins", kHashThreads, kWaitingPerAddressMax};
};

}  // namespace holdfast::agent
