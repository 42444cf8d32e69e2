// This member's part in giving root a new password (Auth R1 to R3): takes a request from the data
// directory, votes, and answers there (protocol/recovery_request.h).
//
// Threads: one at a time.
#pragma once

#include <cstdint>
#include <string>

#include "protocol/recovery_request.h"
#include "server/auth/errands.h"

namespace holdfast::server {

class RootRecovery {
 public:
  // Both outlive this.
  RootRecovery(const AuthHost* host, Errands* errands, std::string data_dir);

  void TakeRequest();
  // Of one that was applied since the last call, whoever brought it about.
  void TellOfRecovery();

 private:
  absl::Status CheckOrigin(const protocol::RecoveryRequest& request) const;
  absl::StatusOr<auth::v1::Change> PrepareVote(const absl::StatusOr<std::string>& file);
  // The answer.
  std::string Cast(const auth::v1::Change& vote);

  const AuthHost& host_;
  Errands& errands_;
  const std::string data_dir_;
  uint64_t recoveries_told_;
};

}  // namespace holdfast::server
