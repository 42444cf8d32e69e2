// What every component of a member works with. A component takes it as its first argument and keeps
// a copy. Everything that it points at outlives the components.
#pragma once

#include <cstdint>
#include <functional>

#include "absl/status/status.h"
#include "base/ids.h"
#include "base/runtime.h"
#include "storage/damage.h"

namespace holdfast::raft {
class RaftNode;
}  // namespace holdfast::raft

namespace holdfast::server {

class Admission;
class Features;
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
  KvStateMachine* machine = nullptr;
  RequestPipeline* pipeline = nullptr;
  Admission* admission = nullptr;
  Peers* peers = nullptr;
  Features* features = nullptr;
  // Stops the process, because the store cannot be read or written. It returns only in tests.
  std::function<void(const absl::Status&)> on_fatal = [](const absl::Status&) {};

  // After a read has met damage, nobody knows what else is damaged.
  void StopIfDamaged(const absl::Status& status) const {
    if (storage::DamageOf(status).has_value()) on_fatal(status);
  }
};

}  // namespace holdfast::server
