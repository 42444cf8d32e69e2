// Checks the values of a write against their schemas before it is proposed (Schemas J2, J4). It
// refuses nothing: its findings travel in the command, and the state machine acts on them.
//
// Thread-safe.
#pragma once

#include <cstddef>
#include <cstdint>
#include <string>

#include "absl/functional/any_invocable.h"
#include "absl/status/status.h"
#include "holdfast/command.pb.h"
#include "server/apply/state_machine.h"
#include "server/request/scan_pool.h"
#include "server/schema/json_schema.h"

namespace holdfast::server {

class SchemaChecker {
 public:
  // The work that the thread of a call may do itself, for one write and for a batch. The first is
  // about what it costs to hand the write to another thread and back.
  static constexpr int64_t kStepsAtOnce = 3'000;
  static constexpr int64_t kStepsAtOnceForBatch = 16 * kStepsAtOnce;
  // Each schema gets one thread at a time, so that a costly one holds up no other.
  static constexpr int kThreads = 2;

  SchemaChecker(base::Runtime* runtime, const KvStateMachine* machine, size_t max_waiting)
      : machine_(*machine), pool_(runtime, kThreads, max_waiting, /*threads_per_caller=*/1) {}

  // Appends the findings to `encoded`, which is the command's encoding, and returns true. Returns
  // false, and appends nothing, if that would exceed the budget or a schema is not compiled yet.
  bool CheckAtOnce(const command::v1::Command& command, StepBudget* budget,
                   std::string* encoded) const;

  // On a thread of the pool, calls `is_wanted`, and if that returns true, `done` with the encoding
  // of the command and its new findings. Returns ScanPool's errors.
  absl::Status CheckLater(command::v1::Command command, absl::AnyInvocable<bool()> is_wanted,
                          absl::AnyInvocable<void(std::string encoded)> done);

  void Stop() { pool_.Stop(); }

 private:
  const KvStateMachine& machine_;
  ScanPool pool_;
};

}  // namespace holdfast::server
