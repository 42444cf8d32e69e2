// The top-level object of holdfast-agent, which serves the etcd API to the programs of one machine
// from local mirrors (in-memory replicas of key prefixes). It owns the client library's engine (the
// object that holds its connections and threads), the mirrors that run on that engine, and the
// listeners that serve them.
//
// An Agent is never destroyed, because gRPC calls may be in flight until the process exits. No data
// is lost with those calls: Stop writes everything that has to reach the disk.
//
// Call all methods from one thread, which must not be one of the agent's own. They all block.
#pragma once

#include <atomic>
#include <memory>
#include <set>
#include <string>
#include <vector>

#include "absl/status/status.h"
#include "agent/common/runtime_scheduler.h"
#include "agent/config/config.h"
#include "agent/listener.h"
#include "agent/serve/agent_context.h"
#include "agent/start/directory.h"
#include "agent/start/graceful_reload.h"
#include "base/runtime.h"
#include "wire/net/listen_socket.h"

namespace holdfast::agent {

class Agent {
 public:
  // Loads the mirrors from the disk cache, where earlier runs have saved them. `directory` holds
  // the lock on that cache. `sockets` has one entry for each of `config.listeners`, in the same
  // order.
  Agent(base::Runtime* runtime, Config config, Directory directory,
        std::vector<server::ListenSockets> sockets);
  ~Agent() = delete;

  // Restores the state of the previous agent process (its recent watch events and cached token
  // permissions), and then starts to accept connections. The state comes from `predecessor` (the
  // connection to that process) during a graceful reload, and otherwise from the files that the
  // last shutdown left. Call it once, before the other methods. It returns without waiting for a
  // shutdown. After an error, the process has to exit.
  absl::Status Serve(const Predecessor& predecessor);

  std::string MissingFiles() const { return mirrors_.MissingFiles(); }

  // Performs a graceful reload: starts a new agent process, passes it the sockets and this agent's
  // state, and returns its pid (rule H1 in docs/internals/agent.md). `options` has the command and
  // environment of the new process. After success, the caller only has to call Stop. After an
  // error, this agent keeps serving. It fills in `options.descriptors` itself.
  absl::StatusOr<pid_t> GracefulReload(SuccessorOptions options);
  // Stops accepting connections, ends the watches, waits for the calls in flight, and saves the
  // mirrors and their recent watch events (Agent H3). After a graceful reload, the events are not
  // saved, because the new process has them.
  void Stop();

 private:
  std::unique_ptr<SiteReaders> MakeSiteReaders();
  absl::Status TakeOverFrom(const Predecessor& predecessor);
  absl::Status AwaitMirrors(const v1::AgentEstate& state);
  absl::Status AwaitMirror(const AgentMirror& mirror, const v1::AgentEstate::Ring& old,
                           absl::Duration wait_until);
  absl::Status AwaitAddedMirrors(const v1::AgentEstate& state, absl::Duration wait_until);
  // Waits briefly for the cluster, and returns the mirrors that it has confirmed as current.
  std::set<const AgentMirror*> CatchUpWithCluster();
  absl::Status CheckKeepsOverrides(const v1::AgentEstate& state) const;
  absl::Status AwaitFirstFiles();
  absl::Status CheckReloadFits();
  void RestoreEventBuffers(const v1::AgentEstate& state);
  // `handoff` is the previous process's state in a graceful reload, and otherwise null.
  void StartWatches(const v1::AgentEstate* handoff);
  v1::AgentEstate ExportEventBuffers(bool for_disk);
  AgentMirror* MirrorFor(const v1::AgentEstate::Ring& buffer) const;
  uint32_t CountConnections() const;

  base::Runtime* const runtime_;
  const Config config_;
  Directory directory_;
  std::vector<server::ListenSockets> sockets_;  // Moved to the listeners by Serve.
  std::vector<int> listening_;
  std::vector<std::unique_ptr<Listener>> listeners_;
  bool has_successor_ = false;
  std::atomic<bool> has_listeners_ = false;  // Once true, listeners_ no longer changes.

  RuntimeScheduler timers_{runtime_, "hf-timers"};
  internal::Engine engine_;
  MemberClient members_;
  TokenAuthorizer authorizer_{runtime_, &members_,
                              directory_.lock().valid() ? config_.client.disk_dir : "",
                              [this] { return mirrors_.updates(); }};
  EndlessStreams endless_streams_{&timers_};
  ReadCounts reads_;
  LoginCounts logins_;
  AgentMirrors mirrors_;
  TimeKeeper time_{runtime_, &members_, directory_.lock().valid() ? config_.client.disk_dir : ""};
  // These two are null unless this is a site agent.
  const std::unique_ptr<SiteReaders> site_readers_ = MakeSiteReaders();
  const std::unique_ptr<SiteLoads> site_loads_ =
      config_.is_site_agent ? std::make_unique<SiteLoads>(runtime_) : nullptr;
  const AgentContext context_{*runtime_,
                              config_,
                              engine_,
                              timers_,
                              mirrors_,
                              members_,
                              authorizer_,
                              endless_streams_,
                              reads_,
                              logins_,
                              time_,
                              std::make_shared<workers_kv::MemoryBudget>(runtime_, config_.memory),
                              site_readers_.get(),
                              site_loads_.get()};
};

}  // namespace holdfast::agent
