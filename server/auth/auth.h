// The component of a member that implements authentication and authorization
// (docs/internals/auth.md). It owns the interceptor that checks every client call, the services for
// logins, users and roles, and their background tasks.
#pragma once

#include <atomic>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "base/timer.h"
#include "protocol/deny_file.h"
#include "server/auth/auth_handler.h"
#include "server/auth/auth_interceptor.h"
#include "server/auth/auth_maintenance.h"
#include "server/auth/certificate_revocations.h"
#include "server/auth/logins.h"
#include "server/auth/reader_listing.h"
#include "server/auth/root_recovery.h"
#include "server/rpc/component.h"

namespace holdfast::server {

class Auth : public Component {
 public:
  // How often the background tasks run, and the deny-users and JWT key files are checked.
  static constexpr absl::Duration kPollInterval = absl::Seconds(1);

  struct Options {
    // The member's data directory. Operators put the deny-users file (a list of users that this
    // member rejects) and requests for root recovery there.
    std::string data_dir;
    // How callers are identified.
    Identities::Options identities = {};
    int bcrypt_cost = base::kBcryptCostDefault;
    // For new passwords, in characters.
    size_t password_min_length = 0;
    // The hash of the password in --root-password-file, or the error from reading that file. It is
    // used only if the member bootstraps auth, that is, enables it in a new cluster with this
    // password for root.
    absl::StatusOr<std::string> root_hash = std::string();
    TlsSides tls = {};
  };
  Auth(AuthHost host, const Options& options);
  ~Auth() override { Auth::Stop(); }

  // Never null. Call its Install on each service of the client port before that service gets a
  // call. Otherwise the service's calls go unchecked.
  AuthInterceptor* interceptor() { return &interceptor_; }
  // Returns an error while the member is not ready, because auth has yet to be
  // bootstrapped or the token signing key is missing (Auth F1, T1).
  absl::Status CheckSetUp() const { return host_.CheckSetUp(*host_.machine->auth()); }
  // Runs auth bootstrap, rotation of the token signing key and root recovery (an operator's reset
  // of root's password) if they are due, and gives the cluster the revocation lists of this
  // member. It may block while it waits for a leader. After OnServing, a timer calls this every
  // kPollInterval.
  void RunBackgroundTasks();

  std::vector<RpcService*> client_services() override {
    return {auth_service_.get(), access_service_.get()};
  }
  void RegisterMetrics(MetricsRegistry* registry) override;
  void OnServing(const std::vector<Url>& bound, const std::shared_ptr<LocalChannel>& self) override;
  void Stop() override;

 private:
  void ReloadDenyFile();

  const AuthHost host_;
  Identities identities_;
  PasswordPool pool_;
  AuthInterceptor interceptor_{&host_, &identities_};
  Logins logins_{&host_, &identities_, &pool_};
  AuthHandler handler_;
  CertificateRevocations revocations_;
  ReaderListing readers_;
  const std::unique_ptr<RpcService> auth_service_;
  const std::unique_ptr<RpcService> access_service_;
  protocol::DenyFile deny_file_;
  std::atomic<bool> deny_file_failing_ = false;
  BlockingCalls blocking_calls_{&host_};
  AuthMaintenance maintenance_;
  RootRecovery recovery_;
  // There are two timers because the background tasks may wait for a leader, which must not delay
  // reloads of the deny-users file.
  std::optional<base::Ticker> deny_ticker_;
  std::optional<base::Ticker> background_ticker_;
};

}  // namespace holdfast::server
