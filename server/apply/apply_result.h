// The results of applying commands to the state machine, and the interface through which they
// return to the proposer.
#pragma once

#include <cstdint>
#include <memory>
#include <vector>

#include <google/protobuf/message.h>

#include "absl/status/status.h"

namespace holdfast::server {

// The result of one command: either an error with etcd's exact text (wire/etcd/etcd_errors.h), or a
// response. In the response's header, only the revision is filled in.
struct ApplyResult {
  absl::Status status;
  // Set if the status is OK and the command has a response. With ErrOutdatedSchemaCheck, it is the
  // command itself, so that the proposer need not keep a copy of each.
  std::unique_ptr<google::protobuf::Message> response;
  // Applies to a write in a write session, which carries a request id so that retries take effect
  // once (server/apply/apply_session.h).
  //   - kNone: the write has no request id, or its result is not final yet.
  //   - kFinal: this is the final result for the request id.
  //   - kRepeated: this is the final result, and it was already returned for an earlier attempt.
  enum class Finality { kNone, kFinal, kRepeated } finality = Finality::kNone;
};

// A result, with the sequence number that the proposer gave its command.
struct Completion {
  uint64_t sequence = 0;
  ApplyResult result;
};

// The component that proposes this process's commands to Raft and receives their results.
class Proposer {
 public:
  virtual ~Proposer() = default;
  // Returns the id that this proposer writes into each of its commands.
  virtual uint64_t origin() const = 0;
  // Receives the results of all of this process's commands in one batch. The state machine calls it
  // on the apply thread once the batch is committed to the store, so it must only hand the results
  // over and return.
  virtual void Complete(std::vector<Completion> completions) = 0;
};

}  // namespace holdfast::server
