// What a member says to its cluster once it can: its name and client URLs; and, while it leads, the
// cluster's incarnation if there is none yet. Both go through the log like any write.
//
// Threads: one of its own, which ends once everything is said. Retries for ever, with backoff: a
// member that starts without a quorum has something to say as soon as there is one.
#pragma once

#include <string>
#include <vector>

#include "absl/time/time.h"
#include "replication/raft_node.h"
#include "server/apply/state_machine.h"
#include "server/request/background_task.h"
#include "server/request/request_pipeline.h"
#include "server/request/response_helpers.h"

namespace holdfast::server {

class Publisher {
 public:
  static constexpr absl::Duration kPollInterval = absl::Milliseconds(50);
  static constexpr absl::Duration kBackoffMin = absl::Milliseconds(100);
  static constexpr absl::Duration kBackoffMax = absl::Seconds(5);

  // `birth`: what this member proposes if it leads a cluster without an incarnation. It is empty if
  // the member knows that there is one. A RaiseRevision in it gets its revision from the clock, and
  // follows the record of the first revision that `data_dir` announces (first_revision.h).
  Publisher(const MemberContext& member, MemberAttributes attributes,
            std::vector<command::v1::Command> birth, std::string data_dir = "");
  ~Publisher() { Stop(); }
  // Ends the thread. Idempotent. The member's pipeline may still call back afterwards.
  void Stop() { errand_.Stop(); }

 private:
  void Run();
  bool IsPublished() const;
  absl::Status RaiseRevision();

  const MemberContext member_;
  const MemberAttributes attributes_;
  const std::vector<command::v1::Command> birth_;
  const std::string data_dir_;
  BackgroundTask errand_;
};

}  // namespace holdfast::server
