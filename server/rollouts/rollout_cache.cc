#include "server/rollouts/rollout_cache.h"

#include <algorithm>
#include <iterator>
#include <utility>

#include "base/user_text.h"
#include "holdfast/command.pb.h"
#include "server/apply/cluster_version.h"
#include "server/metrics/metrics.h"
#include "server/rollouts/timing.h"

namespace holdfast::server {
namespace {

absl::Status ReadRolloutRecord(const storage::MvccStore::View& view, const std::string& key,
                               std::optional<v1::Rollout>* rollout, int64_t* revision) {
  const auto found = view.Get(key);
  if (!found.ok()) return found.status();
  const storage::KeyValue record = found->value_or(storage::KeyValue());
  *revision = record.mod_revision;
  *rollout = DecodeRollout(record.value, record.mod_revision);
  return absl::OkStatus();
}

absl::Status ReadStagedPrefix(const storage::MvccStore::View& view, const StagedPrefix* before,
                              StagedPrefix* staged) {
  const std::string& prefix = staged->rule.prefix();
  const auto rule = view.Get(RuleKey(prefix));
  if (!rule.ok()) return rule.status();
  staged->rule_revision = rule->value_or(storage::KeyValue()).mod_revision;
  absl::Status status =
      ReadRolloutRecord(view, RolloutKey(prefix), &staged->current, &staged->current_revision);
  status.Update(
      ReadRolloutRecord(view, WaitingKey(prefix), &staged->waiting, &staged->waiting_revision));
  const v1::Rollout* const rollout = staged->in_progress();
  if (!status.ok() || rollout == nullptr) return status;
  staged->steps = ParseSteps(rollout->rule().steps()).value_or(std::vector<RolloutStep>());
  staged->chosen.insert(rollout->chosen().begin(), rollout->chosen().end());
  const v1::Rollout* const known = before != nullptr ? before->in_progress() : nullptr;
  if (known != nullptr && known->id() == rollout->id() && known->keys() == rollout->keys() &&
      known->proposed_ms() == rollout->proposed_ms()) {
    staged->changes = before->changes;
    return absl::OkStatus();
  }
  absl::StatusOr<ChangeSet> changes = ReadChangeSet(RangesOf(view), rollout->id());
  if (!changes.ok()) return changes.status();
  staged->changes = std::make_shared<ChangeSet>(*std::move(changes));
  return absl::OkStatus();
}

}  // namespace

const StagedPrefix* StagingState::Find(std::string_view key) const {
  const auto after = prefixes.upper_bound(key);
  if (after == prefixes.begin() || !key.starts_with(std::prev(after)->first)) return nullptr;
  return &std::prev(after)->second;
}

absl::StatusOr<StagingState> ReadStagingState(const storage::MvccStore::View& view,
                                              const StagingState& before) {
  const absl::StatusOr<RuleTable> table = RuleTable::Read(RangesOf(view));
  if (!table.ok()) return table.status();
  StagingState state;
  state.revision = view.applied().revision;
  for (const auto& [prefix, rule] : table->rules()) {
    StagedPrefix& staged = state.prefixes[prefix];
    staged.rule = rule;
    if (absl::Status status = ReadStagedPrefix(view, before.Find(prefix), &staged); !status.ok()) {
      return status;
    }
  }
  return state;
}

RolloutCache::RolloutCache(const MemberContext& member)
    : member_(member),
      ticker_(member_.runtime, kRefreshEvery, [this] { Current().IgnoreError(); }) {}

RolloutCache::State RolloutCache::Recent() const {
  const std::lock_guard lock(mutex_);
  return state_;
}

absl::StatusOr<RolloutCache::State> RolloutCache::Current() {
  if (!VersionRules::Of(member_.machine->level()).reserves_staging_keys) return Recent();
  const std::lock_guard reading(read_mutex_);
  // The version is read first, so that the data read after it is at least as new.
  const uint64_t version = member_.machine->staging_version();
  const State before = Recent();
  if (before->version == version) return before;
  const std::shared_ptr<storage::MvccStore> store = member_.machine->store();
  absl::StatusOr<StagingState> read = ReadStagingState(*store->NewView(), *before);
  if (!read.ok()) {
    member_.StopIfDamaged(read.status());
    return read.status();
  }
  read->version = version;
  const State state = std::make_shared<StagingState>(*std::move(read));
  const std::lock_guard lock(mutex_);
  state_ = state;
  return state;
}

int64_t RolloutCache::BookmarkValue(const storage::KeySpan& keys) const {
  const State state = Recent();
  uint64_t sum = 0;
  for (const auto& [prefix, staged] : state->prefixes) {
    const v1::Rollout* const rollout = staged.in_progress();
    if (rollout != nullptr && TouchesPrefix(keys, rollout->scope())) {
      sum += static_cast<uint64_t>(staged.current_revision);
    }
  }
  return static_cast<int64_t>(sum);
}

int64_t RolloutCache::OldestNeededRevision() const {
  const State state = Recent();
  int64_t oldest = INT64_MAX;
  for (const auto& [prefix, staged] : state->prefixes) {
    const v1::Rollout* const rollout = staged.in_progress();
    if (rollout != nullptr && rollout->state() == v1::Rollout::WATCHING) {
      oldest = std::min(oldest, rollout->committed_revision() - 1);
    }
  }
  return oldest;
}

// A trial that makes progress changes its record about once in each step time.
absl::Duration RolloutCache::TimeOverdue(const StagedPrefix& staged,
                                         const v1::Rollout& rollout) const {
  if (rollout.state() != v1::Rollout::TRYING) return absl::ZeroDuration();
  const std::shared_ptr<storage::MvccStore> store = member_.machine->store();
  const auto found = store->NewView()->FindNote(staged.current_revision).value_or(std::nullopt);
  command::v1::Note note;
  if (found.has_value()) note.ParseFromString(found->bytes);
  const absl::Time changed =
      absl::FromUnixMillis(std::max<int64_t>(note.at_ms(), rollout.changed_ms()));
  const bool awaits_approval = std::cmp_less(rollout.step(), staged.steps.size()) &&
                               staged.steps[rollout.step()].is_approval;
  const absl::Duration usual =
      awaits_approval ? absl::Hours(1)
                      : 2 * absl::Milliseconds(rollout.rule().step_ms()) + kMirrorLostAfter;
  return std::max(member_.runtime->WallTime() - changed - usual, absl::ZeroDuration());
}

void RolloutCache::RegisterMetrics(MetricsRegistry* registry) {
  const auto add = [&](const char* name, const char* help, auto value_of) {
    registry->AddSamples(name, help, MetricKind::kGauge, [this, value_of] {
      const State state = Recent();
      std::vector<MetricSample> samples;
      for (const auto& [prefix, staged] : state->prefixes) {
        const v1::Rollout& last =
            staged.current ? *staged.current : v1::Rollout::default_instance();
        samples.push_back({{{"prefix", base::EscapeForMessage(prefix, 4 * kRulePrefixBytesMax)}},
                           static_cast<double>(value_of(staged, last))});
      }
      return samples;
    });
  };
  add("holdfast_rollout_step",
      "The step at which a change to a staged prefix is being tried, from 1; 0 if none is.",
      [](const StagedPrefix& /*staged*/, const v1::Rollout& last) {
        return last.state() == v1::Rollout::TRYING ? last.step() + 1 : 0;
      });
  add("holdfast_rollout_overdue_seconds",
      "For how long a trial has failed to make its usual progress.",
      [this](const StagedPrefix& staged, const v1::Rollout& last) {
        return absl::ToInt64Seconds(TimeOverdue(staged, last));
      });
  add("holdfast_rollout_watching", "1 while a committed change would be reverted on a failure.",
      [](const StagedPrefix& /*staged*/, const v1::Rollout& last) {
        return last.state() == v1::Rollout::WATCHING;
      });
  add("holdfast_rollout_waiting", "1 while a proposal waits for its rollout.",
      [](const StagedPrefix& staged, const v1::Rollout& /*last*/) {
        return staged.waiting.has_value();
      });
  add("holdfast_rollout_last_failure_timestamp_seconds",
      "When a rollout of the prefix was last halted or reverted; 0 if none ever was.",
      [](const StagedPrefix& /*staged*/, const v1::Rollout& last) {
        return last.last_failed_ms() / 1000;
      });
}

}  // namespace holdfast::server
