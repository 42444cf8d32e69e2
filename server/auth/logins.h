// Authenticate (Auth L1 to L3): by this member's own data, with no proposal and no quorum.
//
// Threads: all; nothing blocks.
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
  static constexpr size_t kSignaturesWaitingMax = 100'000;

  struct Counts {
    base::Counter hashed;  // or remembered
    base::Counter proof;
    base::Counter failed;
  };

  // All three outlive this.
  Logins(const AuthHost* host, Identities* identities, PasswordPool* pool)
      : host_(*host), identities_(identities), pool_(pool) {}

  UnaryReactor* Start(CallContext* context, const std::string& name, base::Secret password,
                      etcdserverpb::AuthenticateResponse* response);
  const Counts& counts() const { return counts_; }
  void Stop() { signer_.Stop(); }

 private:
  struct Login;
  using LoginPtr = std::shared_ptr<Login>;

  // Null: there is none, or it is denied here.
  const UserRecord* Account(const AuthTables& tables, const std::string& name) const;
  void Try(const LoginPtr& login);
  void Succeed(const LoginPtr& login);
  void Fail(const LoginPtr& login, const absl::Status& why);

  const AuthHost& host_;
  Identities* const identities_;
  PasswordPool* const pool_;
  Counts counts_;
  ScanPool signer_{host_.runtime, 1, kSignaturesWaitingMax};  // of JWTs
};

}  // namespace holdfast::server
