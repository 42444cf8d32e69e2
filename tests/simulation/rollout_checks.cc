// Checks the rollouts of each store (G6, G9, G10 and G15).
#include "tests/simulation/mirror_reports.h"
#include "tests/simulation/steps.h"
#include "tests/simulation/world.h"

namespace holdfast::simulation {
namespace {

void CheckCommittedKeys(const RolloutRecord& rollout, const Timeline& timeline) {
  for (const auto& [key, value] : rollout.changes) {
    // A key that already has its value when the rollout starts leaves the change at that time.
    const Version* const entry = timeline.Find(fmt::format("holdfast/sets/{}/{}", rollout.id, key),
                                               rollout.committed_revision - 1);
    const bool has_left = entry != nullptr && !entry->value.has_value();
    const int64_t revision = has_left ? entry->revision : rollout.committed_revision;
    // A large value is abbreviated differently when it is part of a proposal.
    Judge<"G15/committed-change-is-missing">()
        .Unless(key.ends_with("large") || key.starts_with("/fleet/routes"),
                "the timeline abbreviates the value")
        .Expect(timeline.ValueAt(key, revision) == value,
                "rollout {} is committed, but {} is not as proposed", rollout.id, key);
  }
}

void CheckRevocationsStay(const ObservedRollout& rollout) {
  const RolloutRecord& record = rollout.record;
  const std::set<int64_t>& revisions = rollout.world.seen.served_fail_closed;
  const auto served = revisions.lower_bound(record.committed_revision);
  if (record.prefix != kAppConfig || served == revisions.end()) return;
  Judge<"G6/revert-undoes-revocation">()
      .Unless(rollout.FollowsCommand({"halt"}), "the operator has decided its outcome")
      .Expect(*served >= record.reverted_revision,
              "a fail-closed mirror served rollout {}, and it was reverted: {}", record.id,
              record.outcome);
}

}  // namespace

void CheckRollouts(const World& world) {
  for (const Store& store : world.cluster.stores()) {
    const std::map<int64_t, RolloutRecord> all = RolloutsIn(store.timeline);
    for (const auto& [id, record] : all) {
      // An inherited rollout is judged in the store in which it was proposed.
      if (record.proposed_at < store.serves_since || record.end == RolloutRecord::End::kDropped)
        continue;
      const bool is_complete = record.end != RolloutRecord::End::kNone &&
                               store.timeline.HasEvents(id - 1, record.ended_revision);
      Count(is_complete ? "rollouts that were judged"
                        : "rollouts whose end or whose history is unknown");
      if (!is_complete) continue;
      const ObservedRollout rollout = {world, store.timeline, all, record};
      CheckEvidence(rollout);
      CheckReason(rollout);
      if (record.committed_revision == 0) continue;
      CheckCommittedKeys(record, store.timeline);
      CheckRevocationsStay(rollout);
    }
  }
}

}  // namespace holdfast::simulation
