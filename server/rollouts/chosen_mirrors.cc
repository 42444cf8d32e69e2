#include "server/rollouts/chosen_mirrors.h"

#include <algorithm>
#include <map>

#include "server/rollouts/timing.h"

namespace holdfast::server {
namespace {

// The id of a service is odd, or 0 if it is unknown.
constexpr uint32_t kCanaryService = 2;

uint32_t RecordedServiceOf(const v1::Census::Mirror& report) {
  return report.canary() ? kCanaryService : report.kind();
}

// Returns the service of each chosen mirror that is not released, by its id.
std::map<uint64_t, uint32_t> UnreleasedMirrors(const v1::Rollout& record) {
  std::map<uint64_t, uint32_t> mirrors;
  if (record.state() != v1::Rollout::TRYING) return mirrors;
  for (int i = 0; i < std::min(record.chosen_size(), record.chosen_services_size()); ++i)
    mirrors[record.chosen(i)] = record.chosen_services(i);
  for (const uint64_t id : record.released()) mirrors.erase(id);
  return mirrors;
}

}  // namespace

void RecordChosenMirrors(const FleetStatus& fleet, v1::Rollout* record) {
  const std::map<uint64_t, uint32_t> unreleased = UnreleasedMirrors(fleet.rollout());
  record->clear_chosen_services();
  record->clear_released();
  for (const uint64_t id : record->chosen()) {
    const auto recorded = unreleased.find(id);
    const bool was_released = recorded == unreleased.end();
    const FleetStatus::Mirror* const mirror = fleet.Find(id);
    record->add_chosen_services(mirror != nullptr ? RecordedServiceOf(mirror->report)
                                : was_released    ? 0
                                                  : recorded->second);
    if (mirror != nullptr ? fleet.IsReleased(*mirror) : was_released) record->add_released(id);
  }
}

bool HasUnheardMirror(const v1::Rollout& record, const ControllerMemory& memory) {
  return std::ranges::any_of(UnreleasedMirrors(record), [&memory](const auto& entry) {
    return !memory.mirrors.contains(entry.first);
  });
}

void GiveUpOnUnheardMirrors(const v1::Rollout& record, absl::Duration now,
                            ControllerMemory* memory) {
  if (now - memory->since <= kUnheardLostAfter) return;
  for (const auto& [id, service] : UnreleasedMirrors(record)) {
    if (memory->mirrors.contains(id)) continue;
    ControllerMemory::Mirror& mirror = memory->mirrors[id];
    mirror.report.set_id(id);
    mirror.report.set_kind(service);
    mirror.report.set_canary(service == kCanaryService);
    mirror.last_seen_at = now - kUnheardLostAfter;
    memory->members.try_emplace(mirror.member);
  }
}

}  // namespace holdfast::server
