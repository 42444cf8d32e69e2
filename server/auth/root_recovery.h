// This member's part in resetting a lost root password, which takes the votes of a majority of the
// members (Auth R1 to R3). It reads an operator's request from the data directory, votes for it
// through the Raft log, and writes the result to the same directory (protocol/recovery_request.h).
//
// It has no timer: the owner calls ProcessRequest and then LogCompletedRecovery periodically. Not
// thread-safe.
#pragma once

#include <cstdint>
#include <string>

#include "protocol/recovery_request.h"
#include "server/auth/blocking_calls.h"

namespace holdfast::server {

class RootRecovery {
 public:
  // `host` supplies the member's Raft node, state machine and audit log. ProcessRequest waits
  // through `blocking_calls`, so stopping that interrupts it. Both must outlive this object.
  RootRecovery(const AuthHost* host, BlockingCalls* blocking_calls, std::string data_dir);

  // If there is a request file, removes it, votes and writes the result. Blocks until the vote has
  // a result.
  void ProcessRequest();
  // Writes to the log and the audit log if a recovery was applied since the last call, whichever
  // member completed it.
  void LogCompletedRecovery();

 private:
  absl::Status CheckOrigin(const protocol::RecoveryRequest& request) const;
  absl::StatusOr<auth::v1::Change> PrepareVote(const absl::StatusOr<std::string>& file);
  // Proposes the vote, and returns the text for the result file.
  std::string CastVote(const auth::v1::Change& vote);

  const AuthHost& host_;
  BlockingCalls& blocking_calls_;
  const std::string data_dir_;
  uint64_t recoveries_logged_;
};

}  // namespace holdfast::server
