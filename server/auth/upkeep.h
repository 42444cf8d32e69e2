// What a member proposes of its own accord: auth for a new cluster (Auth F1), and keys for tokens
// (Auth T1, T7). Each proposal may be made twice, and by several members.
//
// Threads: one at a time.
#pragma once

#include <chrono>
#include <cstdint>
#include <string>
#include <utility>

#include "base/log_limit.h"
#include "server/auth/errands.h"

namespace holdfast::server {

class Upkeep {
 public:
  static constexpr uint64_t kKeyLifeMs = uint64_t{30} * 24 * 3600 * 1000;  // of logged time

  // Both outlive this. `root_hash`: for a host that founds, or why there is none.
  Upkeep(const AuthHost* host, Errands* errands, absl::StatusOr<std::string> root_hash)
      : host_(*host), errands_(*errands), root_hash_(std::move(root_hash)) {}

  // Does what is due. Waits for a leader as long as clients wait for that.
  void Step();

 private:
  absl::Status Found();
  absl::Status RotateKey(const AuthTables& tables);

  const AuthHost& host_;
  Errands& errands_;
  const absl::StatusOr<std::string> root_hash_;
  bool was_open_ = false;
  base::LogLimit failures_{1};
  base::LogLimit reminders_{1, std::chrono::hours(24)};
};

// 0 while there is none.
uint64_t TokenKeyAgeMs(const KvStateMachine& machine);

}  // namespace holdfast::server
