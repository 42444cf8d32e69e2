#include "server/rollouts/saved_reports.h"

#include <algorithm>

#include "server/rollouts/timing.h"

namespace holdfast::server {

void SaveReports(const FleetStatus& fleet, const FleetStatus::Group& losses, v1::Rollout* record) {
  record->clear_saved_reports();
  const auto has_room = [record] { return record->saved_reports_size() < kSavedReportsMax; };
  const auto save = [record](const FleetStatus::Mirror& mirror) {
    v1::Rollout::SavedReport* const saved = record->add_saved_reports();
    saved->set_member(mirror.member);
    *saved->mutable_report() = mirror.report;
    return saved->mutable_report();
  };
  for (const FleetStatus::Mirror* const loss : losses) {
    if (!has_room()) return;
    const int64_t silent_ms = absl::ToInt64Milliseconds(fleet.TimeSinceReport(*loss));
    save(*loss)->set_heard_ms_ago(static_cast<uint32_t>(std::min<int64_t>(silent_ms, UINT32_MAX)));
  }
  for (int i = record->chosen_size() - 1; i >= 0 && has_room(); --i) {
    if (!fleet.IsAtRisk(record->chosen(i))) continue;
    v1::Census::Mirror* const report = save(*fleet.Find(record->chosen(i)));
    report->set_may_have_left(true);
    report->clear_heard_ms_ago();
    report->clear_had_no_offer();
  }
}

bool HasOutdatedReport(const FleetStatus& fleet) {
  return std::ranges::any_of(fleet.rollout().saved_reports(), [&fleet](const auto& saved) {
    const FleetStatus::Mirror* const mirror = fleet.Find(saved.report().id());
    return mirror != nullptr && mirror->report.state() == v1::Census::Mirror::LEFT;
  });
}

void RestoreReports(const v1::Rollout& record, absl::Duration now, ControllerMemory* memory) {
  for (const v1::Rollout::SavedReport& saved : record.saved_reports()) {
    // A saved report is no evidence that its mirror is alive.
    const absl::Duration age =
        kAliveWithin + absl::Milliseconds(int64_t{saved.report().heard_ms_ago()} + 1);
    memory->members.try_emplace(saved.member());
    ControllerMemory::Mirror restored = {saved.report(), now - age, saved.member()};
    ControllerMemory::Mirror& known =
        memory->mirrors.try_emplace(saved.report().id(), restored).first->second;
    // A member that has restarted hears of all earlier crashes at once, from the next process. Only
    // the saved reports still show whether they have happened together.
    const bool is_only_known_from_successor =
        known.report.state() == v1::Census::Mirror::CRASHED && known.report.client() == 0;
    if (memory->since != now || !is_only_known_from_successor) continue;
    MergeReport(known.report, /*is_newer=*/true, &restored.report);
    known = restored;
  }
}

}  // namespace holdfast::server
