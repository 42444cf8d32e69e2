#include "tests/simulation/rollout_records.h"

#include <google/protobuf/util/json_util.h>

#include "absl/strings/str_split.h"
#include "base/check.h"
#include "holdfast/rollouts.pb.h"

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

void AddTrial(const v1::Rollout& rollout, Moment seen_at, RolloutRecord& record) {
  record.incarnation = rollout.incarnation();
  record.accept = rollout.accept();
  record.hurried = rollout.hurried();
  record.is_suspected = rollout.is_suspected();
  record.steps = absl::StrSplit(rollout.rule().steps(), ", ", absl::SkipEmpty());
  record.step_time = absl::Milliseconds(rollout.rule().step_ms());
  record.give_up_time = absl::Milliseconds(rollout.rule().give_up_ms());
  for (int i = static_cast<int>(record.chosen.size()); i < rollout.chosen_size(); ++i)
    record.chosen.push_back({rollout.chosen(i), seen_at});
  const auto step = static_cast<size_t>(rollout.step());
  if (rollout.has_step_first() && rollout.step_first() < rollout.chosen_size() &&
      step < record.steps.size() && record.LabelOfStep(step).empty())
    record.first_of_step.try_emplace(step, rollout.step_first());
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
    AddTrial(rollout, version.seen_at, record);
    const bool is_committed =
        rollout.state() == v1::Rollout::WATCHING || rollout.state() == v1::Rollout::COMMITTED;
    if (is_committed && record.committed_revision == 0) {
      record.committed_revision = version.revision;
      record.committed_at = version.seen_at;
    }
    if (rollout.state() == v1::Rollout::REVERTED) record.reverted_revision = version.revision;
  }
}

}  // namespace

bool IsCancelledByLaterProposal(const RolloutRecord& rollout, const Records& all,
                                const Timeline& timeline) {
  for (const auto& [id, later] : all) {
    if (id <= rollout.id || later.proposed_at > rollout.ended_at) continue;
    for (const auto& [key, value] : later.changes) {
      if (rollout.changes.contains(key) && value != rollout.changes.at(key) &&
          value == timeline.ValueAt(key, id))
        return true;
    }
  }
  return false;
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
    RolloutRecord& rollout = record->second;
    const std::string changed = key.substr(key.find('/', kSets.size()) + 1);
    const std::optional<std::string>& value = rollout.changes[changed] =
        change->starts_with('+') ? std::optional(change->substr(1)) : std::nullopt;
    const int64_t unwritten_at =
        (rollout.committed_revision != 0 ? rollout.committed_revision : rollout.ended_revision) - 1;
    if (timeline.ValueAt(key, rollout.ended_revision - 1).has_value() &&
        timeline.ValueAt(changed, unwritten_at) != value)
      rollout.differences[changed] = value;
  }
  return records;
}

}  // namespace holdfast::simulation
