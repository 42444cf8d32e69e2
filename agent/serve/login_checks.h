// Checks a password, an API key or a login session for any HTTP client, against the accounts in one
// of the agent's mirrors (docs/reference/agent.md, "Check a login"). It is thread-safe.
#pragma once

#include <atomic>
#include <functional>
#include <mutex>
#include <string>
#include <string_view>
#include <vector>

#include "agent/serve/agent_context.h"
#include "agent/serve/guess_limits.h"
#include "base/log_limit.h"
#include "base/pool.h"
#include "wire/http_message.h"

namespace holdfast::agent {

class LoginChecks {
 public:
  static constexpr std::string_view kPath = "/login/check";
  static constexpr int kHashThreads = 2;
  // Passwords beyond these, in all and from one address, get the status 503 at once.
  static constexpr int kWaitingMax = 1024;
  static constexpr int kWaitingPerAddressMax = 256;

  // REQUIRES: the mirror of `prefix` has accounts.
  LoginChecks(const AgentContext& agent, const std::string& prefix);

  // Calls `respond` once, perhaps later and on another thread.
  using Respond = std::function<void(server::HttpResponse)>;
  void Handle(const server::HttpRequest& request, const Respond& respond);

 private:
  using Scopes = std::vector<std::string>;

  server::HttpResponse CheckPassword(std::string_view pair, std::string_view address,
                                     const Scopes& required);
  server::HttpResponse ResponseTo(const absl::StatusOr<holdfast::Identity>& who,
                                  const Scopes& required);

  const AgentContext& agent_;
  const AgentMirror& mirror_;
  base::LogLimit warnings_;
  std::atomic<int> waiting_ = 0;
  std::mutex mutex_;
  GuessLimits limits_;  // Guarded by mutex_.
  base::Pool pool_{&agent_.runtime, "hf-logins", kHashThreads, kWaitingPerAddressMax};
};

}  // namespace holdfast::agent
