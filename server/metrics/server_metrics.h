// What a member tells about itself on /metrics: etcd's names where dashboards and tools read them,
// ours beside them (docs/reference/metrics.md has the table).
#pragma once

#include <cstdint>
#include <mutex>

#include "replication/raft_node.h"
#include "server/apply/apply_listener.h"
#include "server/apply/state_machine.h"
#include "server/metrics/measured_storage.h"
#include "server/metrics/metrics.h"
#include "server/metrics/rpc_metrics.h"
#include "server/request/response_helpers.h"
#include "storage/log_store.h"
#include "wire/http/client_acceptor.h"

namespace holdfast::server {

// What was applied here, whoever asked for it: as etcd's mvcc counters, which also count the
// operations of transactions. Added to the state machine before its first Apply.
class AppliedMetrics : public ApplyListener {
 public:
  bool WantsEvents() override { return true; }
  void OnEvent(const storage::EventView& event) override {
    (event.is_delete ? deletes : puts).Add();
  }

  Counter puts;
  Counter deletes;
};

class ServerMetrics {
 public:
  // What is pointed at outlives this. Before the state machine's first Apply.
  // `clients_end`: where the clients' part of the descriptors ends.
  ServerMetrics(const MemberContext& member, const storage::LogStore* log,
                const StorageMetrics* storage, int clients_end);

  // The page, for whoever has more to tell.
  MetricsRegistry* registry() { return &registry_; }
  // Told by the ports.
  RpcMetrics* rpcs() { return &rpcs_; }
  ConnectionCounts* clients() { return &clients_; }
  ConnectionCounts* peers() { return &peers_; }

 private:
  void RegisterRaft();
  void RegisterStore();
  void RegisterIdentity();
  void RegisterFreshness();
  double LeaderChanges();

  const MemberContext member_;
  const storage::LogStore* const log_;
  const StorageMetrics* const storage_;
  AppliedMetrics applied_;
  RpcMetrics rpcs_;
  ConnectionCounts clients_;
  ConnectionCounts peers_;

  // A leader is of one term, so terms that had one are what is counted, as often as somebody
  // looks: a leader that came and went between two scrapes is missed.
  std::mutex mutex_;
  uint64_t led_term_ = 0;
  uint64_t leader_changes_ = 0;
  MetricsRegistry registry_;  // last: it reads everything above
};

}  // namespace holdfast::server
