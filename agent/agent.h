// One agent: the library's engine, the copies on it, and the listeners before them.
//
// It is never destroyed: calls of gRPC may be under way until the process ends, and nothing is lost
// with them. What has to reach the disk, Stop writes.
// Threads: the methods from one, which is none of its own. All block.
#pragma once

#include <atomic>
#include <memory>
#include <vector>

#include "absl/status/status.h"
#include "agent/config/config.h"
#include "agent/runtime_scheduler.h"
#include "agent/serve/listener.h"
#include "agent/serve/parts.h"
#include "agent/start/directory.h"
#include "agent/start/hand_over.h"
#include "base/runtime.h"
#include "wire/listen_socket.h"

namespace holdfast::agent {

class Agent {
 public:
  // Loads the copies. `sockets`: of each listener.
  Agent(base::Runtime* runtime, Config config, Directory directory,
        std::vector<server::ListenSockets> sockets);
  ~Agent() = delete;

  // Takes up what the predecessor has, or else what the last stop has left; then accepts.
  absl::Status Serve(const Predecessor& predecessor);

  // Agent H1. After OK, Stop is all that is left to do.
  absl::StatusOr<pid_t> HandOver(Succession succession);
  // Agent H3.
  void Stop();

 private:
  absl::Status Succeed(const Predecessor& predecessor);
  absl::Status AwaitCopies(const v1::AgentEstate& estate);
  void InheritRings(const v1::AgentEstate& estate);
  v1::AgentEstate Rings(bool for_disk);
  Copy* CopyOf(const v1::AgentEstate::Ring& ring) const;
  uint32_t Callers() const;

  base::Runtime* const runtime_;
  const Config config_;
  Directory directory_;
  std::vector<server::ListenSockets> sockets_;  // until they are accepted on
  std::vector<int> listening_;
  std::vector<std::unique_ptr<Listener>> listeners_;
  std::atomic<bool> has_listeners_ = false;  // and they stay as they are

  RuntimeScheduler timers_{runtime_, "hf-timers"};
  internal::Engine engine_;
  Members members_;
  Readers readers_{runtime_, &members_, directory_.lock().valid() ? config_.client.disk_dir : "",
                   [this] { return copies_.store_seen(); }};
  EndlessStreams endless_{&timers_};
  ReadCounts reads_;
  Copies copies_;
  TimeKeeper time_{runtime_, &members_, directory_.lock().valid() ? config_.client.disk_dir : ""};
  const Parts parts_{*runtime_,
                     config_,
                     engine_,
                     timers_,
                     copies_,
                     members_,
                     readers_,
                     endless_,
                     reads_,
                     time_,
                     std::make_shared<workers_kv::MemoryBudget>(runtime_, config_.memory)};
};

}  // namespace holdfast::agent
