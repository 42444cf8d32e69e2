// The server component for maintenance: space limits, automatic compaction, consistency checks
// between the members, and etcd's Maintenance service.
#pragma once

#include <atomic>
#include <functional>
#include <memory>
#include <mutex>
#include <optional>
#include <string>
#include <vector>

#include "base/timer.h"
#include "replication/raft_node.h"
#include "server/apply/state_machine.h"
#include "server/maintenance/backup_inquiry.h"
#include "server/maintenance/compactor.h"
#include "server/maintenance/divergence_checker.h"
#include "server/maintenance/maintenance_service.h"
#include "server/maintenance/reclaim_schedule.h"
#include "server/maintenance/rest_schedule.h"
#include "server/maintenance/space_guard.h"
#include "server/request/admission.h"
#include "server/request/request_pipeline.h"
#include "server/request/response_helpers.h"
#include "server/rpc/component.h"

namespace holdfast::server {

class Maintenance : public Component {
 public:
  struct Options {
    std::string data_dir;
    SpaceLimits space;
    CompactionPolicy compaction;
    // The value of --history-bytes: the size to which the default compaction policy reduces the
    // history (past revisions).
    uint64_t history_bytes = 0;
    // Returns the oldest revision that a staged rollout (a change that is tried on some clients
    // first) may still need, or INT64_MAX if there is none. It must not block.
    std::function<int64_t()> needed_from = [] { return INT64_MAX; };
    // Returns about how much a truncation of the Raft log would free.
    std::function<uint64_t()> old_log_bytes = [] { return 0; };
    bool has_long_log = false;  // The Raft log is longer than that of a member at rest.
    bool has_joined = false;    // The member was added to a running cluster.
  };
  Maintenance(const MemberContext& member, const Options& options);
  ~Maintenance() override { Stop(); }

  std::vector<RpcService*> client_services() override { return {&service_}; }
  void RegisterMetrics(MetricsRegistry* registry) override;
  // Starts the compactor. That is done only after the log is replayed, because the compactor's
  // first sample would otherwise be of an old revision. It ignores both arguments.
  void OnServing(const std::vector<Url>& bound, const std::shared_ptr<LocalChannel>& self) override;
  void Stop() override;

  // Returns true from the first write that is rejected for lack of space until the NOSPACE alarm is
  // active. Thread-safe.
  bool space_alarm_is_due() const { return space_guard_.alarm_is_due(); }

  // History before the returned revision is kept only so that operators can roll back to it.
  // Mirrors (clients' local copies of a prefix) do not resume from it (Changes H10). Thread-safe.
  int64_t history_horizon() const { return history_.horizon; }

 private:
  SpaceUse MeasureSpace();
  void FreeLocalSpace(const SpacePlan& plan);
  ReclaimSchedule::State MeasureFiles() const;
  void ReclaimIfDue();
  void RestIfDue();
  std::optional<double> HistoryAgeSeconds() const;

  const SpaceLimits space_;
  const std::string data_dir_;
  const Compactor::Options compaction_;
  const std::function<uint64_t()> old_log_bytes_;
  const MemberContext member_;
  CheckLog check_log_;
  DivergenceChecker divergence_checker_;
  PeerCheckService peer_checks_;
  HistoryFigures history_;
  SpaceGuard space_guard_;
  std::unique_ptr<Compactor> compactor_;  // Created once clients can connect.
  MaintenanceService service_;
  const bool has_joined_;
  BackupInquiry backup_inquiry_{member_, &service_};
  absl::Duration next_trim_ = -absl::InfiniteDuration();  // Only the compactor uses it.
  std::mutex reclaim_mutex_;                              // Guards the schedule.
  ReclaimSchedule reclaim_schedule_;
  std::atomic<bool> reclaim_is_urgent_ = false;
  std::atomic<bool> stopping_ = false;
  std::optional<base::Ticker> reclaimer_;
  RestSchedule rest_schedule_;  // Only rest_ticker_ uses it.
  std::optional<base::Ticker> rest_ticker_;
};

}  // namespace holdfast::server
