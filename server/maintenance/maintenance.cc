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
                  .needed_from = options.needed_from,
                  .measure = [this] { return MeasureSpace(); },
                  .free_local_space = [this](const SpacePlan& plan) { FreeLocalSpace(plan); }},
      old_log_bytes_(options.old_log_bytes),
      member_(member),
      divergence_checker_(member, &check_log_, options.data_dir),
      peer_checks_(member, &check_log_, &divergence_checker_),
      space_guard_(member, options.data_dir, options.space, &history_.counted_max),
      service_(member, {.quota_bytes = std::max<int64_t>(space_.quota_bytes, 0),
                        .on_defragmented = [this] { space_guard_.LookNow(); },
                        .data_dir = options.data_dir,
                        .measure_room = [this] { return space_guard_.MeasureRoom(); }}),
      has_joined_(options.has_joined),
      rest_schedule_(options.has_long_log) {
  member.machine->AddListener(&check_log_);
}

void Maintenance::RegisterMetrics(MetricsRegistry* registry) {
  registry->AddCounterOf(
      "holdfast_divergence_passes_total",
      "Passes of the divergence check that this member has finished as the leader.",
      [this] { return static_cast<double>(divergence_checker_.passes()); });
  registry->AddGauge("holdfast_divergence_pass_records",
                     "Records that the current pass of the divergence check has covered.",
                     [this] { return static_cast<double>(divergence_checker_.pass_records()); });
  registry->AddGauge("holdfast_backup_last_success_timestamp_seconds",
                     "When a backup last succeeded, in Unix time. 0 if this member knows of none.",
                     [this] { return service_.backed_up_at(); });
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
  registry->AddGauge(
      "holdfast_history_room_bytes",
      "Size that the history can reach before recent revisions are compacted.", [this] {
        const SpaceUse use = space_guard_.MeasureRoom();
        return std::max(
            static_cast<double>(history_.bytes) + static_cast<double>(use.room - use.margin), 0.0);
      });
  registry->AddGauge("holdfast_history_age_seconds", "How far back a rollback reaches.",
                     [this] { return HistoryAgeSeconds(); });
  registry->AddCounterOf(
      "holdfast_history_early_compactions_total",
      "Compactions of recent history that this member proposed for lack of disk space.",
      [this] { return static_cast<double>(history_.early_compactions); });
  registry->AddGauge("holdfast_quota_used_bytes", "The size that counts against a quota.",
                     [this] { return static_cast<double>(space_guard_.CountedBytes()); });
  const auto disk = [this] { return ReadDiskSpace(data_dir_).value_or(DiskSpace()); };
  registry->AddGauge("holdfast_disk_free_bytes", "The free space on the data directory's disk.",
                     [disk] { return static_cast<double>(disk().free_bytes); });
  registry->AddGauge("holdfast_disk_size_bytes", "The size of the data directory's disk.",
                     [disk] { return static_cast<double>(disk().total_bytes); });
  registry->AddGauge("holdfast_paused_for_space",
                     "1 while this member takes no entries, because its disk is short of space.",
                     [this] { return member_.node->status().is_paused ? 1.0 : 0.0; });
}

// Returns the age of the oldest revision that has a time.
std::optional<double> Maintenance::HistoryAgeSeconds() const {
  const std::shared_ptr<storage::MvccStore> store = member_.machine->store();
  const auto view = store->NewView();
  const auto found = view->FindNote(std::max<int64_t>(view->applied().compact_revision, 1));
  if (!found.ok()) return std::nullopt;
  command::v1::Note note;
  if (!note.ParseFromString(found->value_or(storage::RevisionNote()).bytes) || note.at_ms() == 0)
    return 0;
  return std::max(
      0.0, absl::ToDoubleSeconds(member_.runtime->WallTime() - absl::FromUnixMillis(note.at_ms())));
}

void Maintenance::OnServing(const std::vector<Url>& /*bound*/,
                            const std::shared_ptr<LocalChannel>& /*self*/) {
  reclaimer_.emplace(member_.runtime, ReclaimSchedule::kInterval, [this] { ReclaimIfDue(); });
  rest_ticker_.emplace(member_.runtime, RestSchedule::kInterval, [this] { RestIfDue(); });
  compactor_ = std::make_unique<Compactor>(member_, compaction_, &history_);
  if (has_joined_) backup_inquiry_.StartAsking();
}

SpaceUse Maintenance::MeasureSpace() {
  // In this order, space that is freed in between counts twice, and no history is lost for it.
  const ReclaimSchedule::State files = MeasureFiles();
  const uint64_t old_log = old_log_bytes_();
  SpaceUse use = space_guard_.MeasureRoom();
  use.old_log = static_cast<int64_t>(old_log);
  const std::lock_guard lock(reclaim_mutex_);
  use.dead_records = static_cast<int64_t>(reclaim_schedule_.ReclaimableBytes(files));
  return use;
}

void Maintenance::FreeLocalSpace(const SpacePlan& plan) {
  constexpr absl::Duration kBetweenTrims = absl::Seconds(1);
  if (plan.trim_log && member_.machine->store()->FlushFits() &&
      member_.runtime->Now() >= next_trim_) {
    next_trim_ = member_.runtime->Now() + kBetweenTrims;
    member_.node->TrimLog();
  }
  reclaim_is_urgent_ = plan.reclaim_dead_records;
  if (plan.reclaim_dead_records && reclaimer_.has_value()) reclaimer_->Wake();
}

ReclaimSchedule::State Maintenance::MeasureFiles() const {
  const std::shared_ptr<storage::MvccStore> store = member_.machine->store();
  const DiskSpace disk = ReadDiskSpace(data_dir_).value_or(DiskSpace());
  const uint64_t reserve =
      std::max(ReserveOf(space_, disk.total_bytes), ReserveOf({}, disk.total_bytes));
  const storage::AppliedState applied = store->applied();
  return {.now = member_.runtime->Now(),
          .file_bytes = store->disk_bytes(),
          .in_use_bytes = store->in_use_bytes(),
          .spare_bytes = disk.free_bytes - std::min(disk.free_bytes, reserve),
          .revision = applied.revision,
          .compact_revision = applied.compact_revision};
}

void Maintenance::ReclaimIfDue() {
  const std::shared_ptr<storage::MvccStore> store = member_.machine->store();
  if (!store->FlushFits()) return;
  ReclaimSchedule::State before = MeasureFiles();
  before.is_urgent = reclaim_is_urgent_.exchange(false);
  if (const std::lock_guard lock(reclaim_mutex_); !reclaim_schedule_.IsDue(before)) return;
  if (const absl::Status status = store->Defragment(&stopping_); !status.ok())
    return member_.on_fatal(status);
  const ReclaimSchedule::State after = MeasureFiles();
  const std::lock_guard lock(reclaim_mutex_);
  reclaim_schedule_.NoteRewritten(after);
  LOG_INFO("defragmented the store from {} to {} MiB", before.file_bytes >> 20,
           after.file_bytes >> 20);
}

void Maintenance::RestIfDue() {
  const std::shared_ptr<storage::MvccStore> store = member_.machine->store();
  if (store->FlushFits() && rest_schedule_.IsDue(store->written_bytes())) member_.node->Rest();
}

void Maintenance::Stop() {
  stopping_ = true;
  rest_ticker_.reset();
  backup_inquiry_.Stop();
  space_guard_.Stop();
  if (compactor_ != nullptr) compactor_->Stop();
  divergence_checker_.Stop();
  service_.Stop();
  reclaimer_.reset();  // Last, because it may be waiting for a defragmentation of the service.
}

}  // namespace holdfast::server
