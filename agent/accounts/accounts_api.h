// Serves one listener's HTTP calls for accounts: checks for all its callers, and login sessions and
// writes for those whom its settings name (docs/reference/agent.md, "Accounts"). It is thread-safe.
#pragma once

#include <string>
#include <string_view>

#include "agent/accounts/account_writes.h"
#include "agent/accounts/login_verifier.h"
#include "agent/config/config.h"
#include "base/pool.h"

namespace holdfast::agent {

class AccountsApi {
 public:
  // Each write occupies a thread until the cluster has responded. Revocations, password changes and
  // the other writes each have a queue, so that a flood of sign-ups delays no revocation.
  static constexpr int kWriteThreadsPerQueue = 8;
  static constexpr int kWriteThreads = 3 * kWriteThreadsPerQueue;
  static constexpr size_t kWritesWaitingMax = 1024;  // In each queue.
  // The wait in a queue counts against the deadline, so that no write takes effect long after its
  // caller has left. After a longer wait than this, it would often end with an unknown outcome.
  static constexpr absl::Duration kQueueTimeMax = absl::Seconds(2);
  static constexpr absl::Duration kSessionLifeDefault = absl::Hours(12);

  static bool Serves(const server::HttpRequest& request);
  // Returns the response of a listener that has no accounts to such a request.
  static server::HttpResponse NotOffered();

  // `token` is the content of the listener's token_file, or empty. REQUIRES: the listener has
  // accounts.
  AccountsApi(const AgentContext& agent, const ListenerConfig& listener, std::string_view token);

  // Calls `respond` once, perhaps later and on another thread.
  void Handle(const server::HttpRequest& request, const RespondToCaller& respond);

 private:
  bool HasToken(const server::HttpRequest& request) const;
  void IssueSession(const server::HttpRequest& request, const RespondToCaller& respond);
  void Write(const server::HttpRequest& request, const RespondToCaller& respond);
  void QueueWrite(const AccountWrite& write, const RespondToCaller& respond);

  const AgentContext& agent_;
  const ListenerConfig& listener_;
  const std::string token_digest_;  // Empty without a token.
  const Accounts& accounts_;
  LoginVerifier verifier_{agent_, accounts_};
  base::Pool writers_{&agent_.runtime, "hf-accounts", kWriteThreads, kWritesWaitingMax,
                      kWriteThreadsPerQueue};
};

}  // namespace holdfast::agent
