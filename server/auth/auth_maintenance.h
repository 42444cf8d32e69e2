// Proposes the auth changes that a member starts by itself: bootstrapping auth in a new cluster
// (Auth F1), and creating or rotating the token signing key (Auth T1, T7). Each proposal is safe to
// repeat, also from several members.
//
// Not thread-safe.
#pragma once

#include <cstdint>
#include <string>
#include <utility>

#include "base/log_limit.h"
#include "server/auth/blocking_calls.h"

namespace holdfast::server {

class AuthMaintenance {
 public:
  // The leader rotates the key at this age, measured by the time in the Raft log.
  static constexpr uint64_t kKeyLifetimeMs = uint64_t{30} * 24 * 3600 * 1000;

  // `host` and `blocking_calls` must outlive this object. `root_hash` is the hash of root's initial
  // password, or the reason why there is none. It is used only if the member bootstraps auth.
  AuthMaintenance(const AuthHost* host, BlockingCalls* blocking_calls,
                  absl::StatusOr<std::string> root_hash)
      : host_(*host), blocking_calls_(*blocking_calls), root_hash_(std::move(root_hash)) {}

  // Makes the proposal that is due, if any. While clients cannot be served without that proposal,
  // it blocks until there is a leader.
  void Step();

 private:
  absl::Status Bootstrap();
  absl::Status RotateKey(const AuthTables& tables);

  const AuthHost& host_;
  BlockingCalls& blocking_calls_;
  const absl::StatusOr<std::string> root_hash_;
  bool was_disabled_ = false;
  base::LogLimit failure_log_limit_{1};
};

// Returns the age of the token signing key by the time in the Raft log, or 0 if there is no key.
uint64_t TokenKeyAgeMs(const KvStateMachine& machine);

}  // namespace holdfast::server
