#include "tests/simulation/rollout_records.h"

#include <google/protobuf/util/json_util.h>

#include "base/check.h"
#include "holdfast/rollouts.pb.h"
#include "tests/simulation/report.h"

namespace holdfast::simulation {
namespace {

using Records = std::map<int64_t, RolloutRecord>;

RolloutRecord::End EndOf(v1::Rollout::State state) {
  switch (state) {
    case v1::Rollout::COMMITTED:
      return RolloutRecord::End::kCommitted;
    case v1::Rollout::HALTED:
      return RolloutRecord::End::kHalted;
    case v1::Rollout::REVERTED:
      return RolloutRecord::End::kReverted;
    case v1::Rollout::UNCHANGED:
    case v1::Rollout::REPLACED:
      return RolloutRecord::End::kDropped;
    default:
      return RolloutRecord::End::kNone;
  }
}

RolloutRecord& RecordOf(Records& records, int64_t id, Moment seen_at) {
  RolloutRecord& record = records[id];
  record.proposed_at = record.id == 0 ? seen_at : std::min(record.proposed_at, seen_at);
  record.id = id;
  return record;
}

// Adds the rollout states that the versions of one key hold. A rollout has also ended if the next
// one replaces its record, or if the record is deleted.
void AddStates(Records& records, const std::vector<Version>& versions) {
  RolloutRecord* before = nullptr;
  for (const Version& version : versions) {
    v1::Rollout rollout;
    if (version.value.has_value())
      CHECK(google::protobuf::util::JsonStringToMessage(*version.value, &rollout).ok());
    if (before != nullptr && before->id != rollout.id() && before->ended_at == kNever) {
      before->ended_at = version.seen_at;
      before->ended_revision = version.revision;
      before->end = before->committed_revision != 0 ? RolloutRecord::End::kCommitted
                                                    : RolloutRecord::End::kDropped;
    }
    before = nullptr;
    if (rollout.id() == 0) continue;
    RolloutRecord& record = *(before = &RecordOf(records, rollout.id(), version.seen_at));
    // A later proposal can edit the list of failed changes in the record of an ended rollout.
    if (record.ended_at != kNever && record.end == EndOf(rollout.state())) continue;
    if (rollout.state() == v1::Rollout::TRYING)
      record.started_at = std::min(record.started_at, version.seen_at);
    record.end = EndOf(rollout.state());
    record.ended_at = record.end == RolloutRecord::End::kNone ? kNever : version.seen_at;
    record.ended_revision = version.revision;
    record.prefix = rollout.prefix();
    record.outcome = rollout.outcome();
    const bool is_committed =
        rollout.state() == v1::Rollout::WATCHING || rollout.state() == v1::Rollout::COMMITTED;
    if (is_committed && record.committed_revision == 0)
      record.committed_revision = version.revision;
    if (rollout.state() == v1::Rollout::REVERTED) record.reverted_revision = version.revision;
  }
}

}  // namespace

Case CountRollout(const Case& check) {
  Count(check.excused() ? fmt::format("rollouts whose outcome was excused: {}", check.excuse())
                        : "rollouts whose outcome was judged");
  return check;
}

Records RolloutsIn(const Timeline& timeline) {
  Records records;
  // Waiting rollouts come first, because the record of a rollout that has started is the newer one.
  for (const std::string_view kind : {"holdfast/waiting/", "holdfast/rollouts/"}) {
    for (const auto& [key, versions] : timeline.keys()) {
      if (key.starts_with(kind)) AddStates(records, versions);
    }
  }
  constexpr std::string_view kSets = "holdfast/sets/";
  for (const auto& [key, versions] : timeline.keys()) {
    if (!key.starts_with(kSets) || key.starts_with("holdfast/sets/before/")) continue;
    const auto record = records.find(std::stoll(key.substr(kSets.size())));
    const std::optional<std::string>& change = versions.front().value;
    if (record == records.end() || !change.has_value()) continue;
    record->second.changes[key.substr(key.find('/', kSets.size()) + 1)] =
        change->starts_with('+') ? std::optional(change->substr(1)) : std::nullopt;
  }
  return records;
}

}  // namespace holdfast::simulation
