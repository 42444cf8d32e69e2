// Implements the Authenticate RPC, which checks a password and returns a token. It uses only this
// member's local data, so a login proposes nothing and needs no quorum (Auth L1 to L3).
//
// Thread-safe. No call blocks.
#pragma once

#include <memory>
#include <optional>
#include <string>

#include "base/counter.h"
#include "etcd/auth.pb.h"
#include "server/auth/auth_host.h"
#include "server/auth/identities.h"
#include "server/auth/password_pool.h"
#include "server/request/scan_pool.h"
#include "wire/grpc/reactor.h"

namespace holdfast::server {

class Logins {
 public:
  // Beyond this many logins that wait for a JWT to be signed, another fails with
  // ErrTooManyRequests.
  static constexpr size_t kSignaturesWaitingMax = 100'000;

  // The first two count successful logins.
  struct Counts {
    base::Counter hashed;  // The password was checked with bcrypt, or found in the cache.
    // An earlier token proved the password, so bcrypt was skipped.
    base::Counter reauthenticated;
    base::Counter failed;  // The login ended with ErrAuthFailed.
  };

  // `host`, `identities` and `pool` must outlive this object.
  Logins(const AuthHost* host, Identities* identities, PasswordPool* pool)
      : host_(*host), identities_(identities), pool_(pool) {}

  // Starts a login. The returned reactor finishes once `response` has a token or the login has
  // failed. `name` and `response` must stay valid until then.
  UnaryReactor* Start(CallContext* context, const std::string& name, base::Secret password,
                      etcdserverpb::AuthenticateResponse* response);
  const Counts& counts() const { return counts_; }
  // Stops the thread that signs JWTs. Later logins that need it fail with ErrStopped.
  void Stop() { signer_.Stop(); }

 private:
  struct Login;
  using LoginPtr = std::shared_ptr<Login>;

  // Returns null if there is no such user, or if this member's deny list names it.
  const UserRecord* FindAllowedUser(const AuthTables& tables, const std::string& name) const;
  void Try(const LoginPtr& login);
  void Succeed(const LoginPtr& login);
  void Fail(const LoginPtr& login, const absl::Status& why);

  const AuthHost& host_;
  Identities* const identities_;
  PasswordPool* const pool_;
  Counts counts_;
  ScanPool signer_{host_.runtime, 1, kSignaturesWaitingMax};  // Signs JWTs.
};

}  // namespace holdfast::server
