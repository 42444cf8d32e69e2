// The server component for reading and writing keys: etcd's KV service, the batch stream (which
// carries many requests in one message), and the write sessions that make a retried write take
// effect once.
#pragma once

#include <functional>
#include <memory>
#include <vector>

#include "replication/raft_node.h"
#include "server/apply/state_machine.h"
#include "server/kv/exchange_service.h"
#include "server/kv/kv_service.h"
#include "server/kv/session_clock.h"
#include "server/kv/session_metrics.h"
#include "server/kv/session_service.h"
#include "server/request/admission.h"
#include "server/request/request_pipeline.h"
#include "server/request/response_helpers.h"
#include "server/rpc/component.h"

namespace holdfast::server {

class KeyValues : public Component {
 public:
  struct Options {
    // etcd's --max-txn-ops and --max-request-bytes. A request beyond either is rejected.
    size_t max_txn_ops = 128;
    size_t max_request_bytes = size_t{1536} * 1024;
    // What the memory limit allows for the response of one read, and for those of all reads.
    size_t response_memory = SIZE_MAX;
    size_t responses_memory = SIZE_MAX;
    size_t write_memory = SIZE_MAX;  // The same for applying one write.
    // A write session expires once it has gone unused for this long.
    absl::Duration session_ttl = absl::Hours(1);
    // Raft's election timeout. The clock by which sessions expire advances only while a quorum has
    // confirmed the leader within this time.
    absl::Duration election_timeout = absl::Seconds(1);
    // As ResolveFirstRevision. Null: every revision means itself.
    std::function<int64_t(int64_t revision)> resolve_revision = nullptr;
  };
  KeyValues(const MemberContext& member, const Options& options);
  ~KeyValues() override { Stop(); }

  std::vector<RpcService*> client_services() override {
    return {kv_->service(), exchange_->service(), &sessions_};
  }
  void RegisterMetrics(MetricsRegistry* registry) override;
  void Stop() override;

 private:
  const std::unique_ptr<KvService> kv_;
  const std::unique_ptr<ExchangeService> exchange_;  // It reads through kv_.
  SessionService sessions_;
  SessionMetrics session_metrics_;
  SessionClock session_clock_;
};

}  // namespace holdfast::server
