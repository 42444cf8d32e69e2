// What keeps a member in order: space, compaction, the check of the members against each other, and
// etcd's Maintenance service.
#pragma once

#include <functional>
#include <memory>
#include <string>
#include <vector>

#include "replication/raft_node.h"
#include "server/apply/state_machine.h"
#include "server/maintenance/compactor.h"
#include "server/maintenance/divergence_checker.h"
#include "server/maintenance/maintenance_service.h"
#include "server/maintenance/space_guard.h"
#include "server/request/admission.h"
#include "server/request/answer.h"
#include "server/request/request_pipeline.h"
#include "server/rpc/component.h"

namespace holdfast::server {

class Maintenance : public Component {
 public:
  struct Options {
    std::string data_dir;
    SpaceLimits space;
    CompactionPolicy compaction;
    uint64_t history_bytes = 0;
    std::function<int64_t()> needed_from = [] { return INT64_MAX; };  // as Compactor has it
  };
  Maintenance(const MemberContext& member, const Options& options);
  ~Maintenance() override { Stop(); }

  std::vector<RpcService*> client_services() override { return {&service_}; }
  void RegisterMetrics(MetricsRegistry* registry) override;
  // The log is replayed: before that, the compactor's first sample would be of an old revision.
  void OnServing(const std::vector<Url>& bound, const std::shared_ptr<LocalChannel>& self) override;
  void Stop() override;

  // As SpaceGuard::alarm_is_due.
  bool space_alarm_is_due() const { return space_guard_.alarm_is_due(); }

  // History before this revision is kept for people to go back to, not for mirrors to resume from
  // (Changes H10). Any thread.
  int64_t history_horizon() const { return history_.horizon; }

 private:
  const SpaceLimits space_;
  const std::string data_dir_;
  const Compactor::Options compaction_;
  const MemberContext member_;
  CheckLog check_log_;
  DivergenceChecker divergence_checker_;
  PeerCheckService peer_checks_;
  HistoryFigures history_;
  SpaceGuard space_guard_;
  std::unique_ptr<Compactor> compactor_;  // once clients can connect
  MaintenanceService service_;
};

}  // namespace holdfast::server
