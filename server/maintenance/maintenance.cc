#include "server/maintenance/maintenance.h"

#include <algorithm>

#include "base/log.h"
#include "server/metrics/metrics.h"

namespace holdfast::server {

Maintenance::Maintenance(const MemberContext& member, const Options& options)
    : space_(options.space),
      data_dir_(options.data_dir),
      compaction_{.policy = options.compaction,
                  .history_bytes = options.history_bytes,
                  .data_dir = options.data_dir,
                  .space = options.space,
                  .needed_from = options.needed_from},
      member_(member),
      divergence_checker_(member, &check_log_, options.data_dir),
      peer_checks_(member, &check_log_, &divergence_checker_),
      space_guard_(
          member, options.data_dir, options.space,
          [this] { return service_.DefragmentInBackground(); }, &history_.counted_max),
      service_(member, {.quota_bytes = std::max<int64_t>(space_.quota_bytes, 0),
                        .on_defragmented = [this] { space_guard_.LookNow(); }}) {
  member.machine->AddListener(&check_log_);
}

void Maintenance::RegisterMetrics(MetricsRegistry* registry) {
  registry->AddGauge(
      "etcd_server_quota_backend_bytes",
      "The quota; without one, the size at which the store would fill its disk.", [this] {
        return CapacityOf(space_, ReadDiskSpace(data_dir_), member_.machine->store()->disk_bytes());
      });
  registry->AddCounterOf(
      "etcd_server_proposals_failed_total", "Proposals that were turned away or timed out.",
      [this] { return static_cast<double>(member_.pipeline->failed_proposals()); });
  registry->AddGauge("holdfast_history_bytes",
                     "Approximate size of the revisions since the last compaction.",
                     [this] { return static_cast<double>(history_.bytes); });
  registry->AddGauge(
      "holdfast_history_max_bytes",
      "Size to which history older than 15 minutes is compacted; 0 if the size is not considered.",
      [this] { return static_cast<double>(history_.bytes_max); });
}

void Maintenance::OnServing(const std::vector<Url>& /*bound*/,
                            const std::shared_ptr<LocalChannel>& /*self*/) {
  compactor_ = std::make_unique<Compactor>(member_, compaction_, &history_);
  reclaimer_.emplace(member_.runtime, ReclaimSchedule::kInterval, [this] { ReclaimIfDue(); });
}

void Maintenance::ReclaimIfDue() {
  const std::shared_ptr<storage::MvccStore> store = member_.machine->store();
  const auto measure = [&] {
    const DiskSpace disk = ReadDiskSpace(data_dir_).value_or(DiskSpace());
    const uint64_t reserve =
        std::max(ReserveOf(space_, disk.total_bytes), ReserveOf({}, disk.total_bytes));
    const storage::AppliedState applied = store->applied();
    return ReclaimSchedule::State{
        .now = member_.runtime->Now(),
        .file_bytes = store->disk_bytes(),
        .in_use_bytes = store->in_use_bytes(),
        .spare_bytes = disk.free_bytes - std::min(disk.free_bytes, reserve),
        .revision = applied.revision,
        .compact_revision = applied.compact_revision};
  };
  const ReclaimSchedule::State before = measure();
  if (!reclaim_schedule_.IsDue(before)) return;
  if (const absl::Status status = store->Defragment(&stopping_); !status.ok())
    return member_.on_fatal(status);
  const ReclaimSchedule::State after = measure();
  reclaim_schedule_.NoteRewritten(after);
  LOG_INFO("defragmented the store from {} to {} MiB", before.file_bytes >> 20,
           after.file_bytes >> 20);
}

void Maintenance::Stop() {
  stopping_ = true;
  space_guard_.Stop();
  if (compactor_ != nullptr) compactor_->Stop();
  divergence_checker_.Stop();
  service_.Stop();
  reclaimer_.reset();  // Last, because it may be waiting for a defragmentation of the service.
}

}  // namespace holdfast::server
