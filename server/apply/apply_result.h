// What applying commands gave, and who is told.
#pragma once

#include <cstdint>
#include <memory>
#include <vector>

#include <google/protobuf/message.h>

#include "absl/status/status.h"

namespace holdfast::server {

// Of one command: a status with etcd's exact text (wire/etcd/etcd_errors.h) or one of the
// responses (of the header, only the revision is filled).
struct ApplyResult {
  absl::Status status;
  // Exactly one is set if status is ok and the command has an answer.
  std::unique_ptr<google::protobuf::Message> response;
  // Of a stamped write (server/apply/apply_session.h): whether this is what its stamp is answered
  // for good (kFinal), and was answered before (kRepeated). kNone: of no stamp, or nothing is
  // settled yet.
  enum class Stamp { kNone, kFinal, kRepeated } stamp = Stamp::kNone;
};

struct Completion {
  uint64_t sequence = 0;
  ApplyResult result;
};

// Who proposes this process's commands.
class Proposer {
 public:
  virtual ~Proposer() = default;
  // Stands in each of its commands.
  virtual uint64_t origin() const = 0;
  // From the state machine (apply thread), once a batch is committed to the store: the results of
  // all commands of this process in it. Cheap: hands over and returns.
  virtual void Complete(std::vector<Completion> completions) = 0;
};

}  // namespace holdfast::server
