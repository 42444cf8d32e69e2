// The shared parts of a member that every server component works with. A component takes the
// context as its first argument and keeps a copy. Everything that the context points to outlives
// the components.
#pragma once

#include <cstdint>
#include <functional>

#include "absl/status/status.h"
#include "base/ids.h"
#include "base/runtime.h"
#include "storage/damage.h"

namespace holdfast::raft {
class FreshnessFile;
class RaftNode;
}  // namespace holdfast::raft

namespace holdfast::server {

class Admission;
class ClientAccess;
class KvStateMachine;
class Peers;
class RequestPipeline;

struct MemberIds {
  uint64_t cluster_id = 0;
  NodeId self = {};
};

struct MemberContext {
  base::Runtime* runtime = nullptr;  // The only source of time, randomness and threads.
  MemberIds ids = {};
  raft::RaftNode* node = nullptr;
  KvStateMachine* machine = nullptr;    // Applies the Raft log, and owns the MVCC store.
  RequestPipeline* pipeline = nullptr;  // Runs proposals and linearizable reads through Raft.
  Admission* admission = nullptr;       // Checks the member's state and the caller's permissions.
  Peers* peers = nullptr;               // Sends requests to the other members.
  // Stops the process, because the store cannot be read or written. It returns only in tests.
  std::function<void(const absl::Status&)> on_fatal = [](const absl::Status&) {};
  ClientAccess* access = nullptr;  // Remembers rejected clients. It may be null.
  absl::Duration slow_request = absl::InfiniteDuration();  // A request that takes longer is logged.
  // Estimates the age of the data after a reboot. It may be null.
  const raft::FreshnessFile* freshness_file = nullptr;

  // Stops the process if `status` reports corrupt data, because other data may then be corrupt too.
  void StopIfDamaged(const absl::Status& status) const {
    if (storage::DamageOf(status).has_value()) on_fatal(status);
  }
};

}  // namespace holdfast::server
