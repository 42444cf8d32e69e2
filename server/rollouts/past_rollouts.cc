#include "server/rollouts/past_rollouts.h"

#include <fmt/format.h>

#include <algorithm>
#include <functional>
#include <iterator>
#include <map>
#include <optional>
#include <string>
#include <utility>

#include "server/apply/revision_metadata.h"

namespace holdfast::server {
namespace {

using storage::MvccStore;

// Visits the versions of a rollout record, newest first, until `visit` returns false. For a
// deletion, `visit` gets nullopt.
template <class Visit>
absl::Status ForEachVersion(const MvccStore::View& view, const std::string& key, int64_t since,
                            Visit visit) {
  absl::Status status = view.ScanKeyHistory(key, since, [&](const storage::EventView& event) {
    return visit(event.is_delete ? std::nullopt : DecodeRollout(event.kv.value, event.revision),
                 event.revision);
  });
  return absl::IsOutOfRange(status) ? absl::OkStatus() : status;
}

// Visits the proposals since `first_id` that have stopped waiting, newest first, until `visit`
// returns false. Each has the state that it has ended in, unless its rollout has started.
template <class Visit>
absl::Status ForEachFormerProposal(const MvccStore::View& view, const StagedPrefix& staged,
                                   int64_t first_id, Visit visit) {
  std::optional<v1::Rollout> successor;
  int64_t ended_at = 0;
  const auto visit_version = [&](std::optional<v1::Rollout> version, int64_t revision) {
    const std::optional<v1::Rollout> next = std::exchange(successor, version);
    const int64_t next_revision = std::exchange(ended_at, revision);
    if (!version.has_value() || (next.has_value() && next->id() == version->id())) return true;
    // If no later version exists, the proposal is still waiting.
    if (next.has_value()) {
      version->set_state(v1::Rollout::REPLACED);
      version->set_outcome(fmt::format("{} changes the same keys", NameOfRollout(*next)));
    } else if (next_revision != 0) {
      const auto note = RevisionMetadataAt(view, next_revision).value_or(std::nullopt);
      const bool is_unchanged = note.has_value() && note->why().empty();
      version->set_state(is_unchanged ? v1::Rollout::UNCHANGED : v1::Rollout::HALTED);
      version->set_outcome(note.has_value() ? note->why() : "");
    }
    return version->id() >= first_id && visit(*std::move(version));
  };
  return ForEachVersion(view, WaitingKey(staged.rule.prefix()), first_id - 1, visit_version);
}

// Finds a proposal that has never started.
absl::StatusOr<std::vector<v1::Rollout>> FindDropped(const MvccStore::View& view,
                                                     const StagedPrefix& staged, int64_t id) {
  std::vector<v1::Rollout> found;
  absl::Status status = ForEachFormerProposal(view, staged, id, [&](v1::Rollout proposal) {
    if (proposal.id() == id) found.push_back(std::move(proposal));
    return found.empty();
  });
  if (!status.ok()) return status;
  return found;
}

}  // namespace

absl::StatusOr<std::vector<v1::Rollout>> ListRollouts(const MvccStore::View& view,
                                                      const StagedPrefix& staged, size_t past) {
  std::vector<v1::Rollout> all;
  if (staged.waiting.has_value()) all.push_back(*staged.waiting);
  if (staged.current.has_value()) all.push_back(*staged.current);
  if (past == 0) return all;
  // The newest version of each rollout comes first, and the started ones before the proposals.
  std::map<int64_t, v1::Rollout, std::greater<>> earlier;
  int64_t first_id = 1;
  const auto add = [&](v1::Rollout rollout) {
    const int64_t id = rollout.id();
    if (!std::ranges::contains(all, id, &v1::Rollout::id))
      earlier.try_emplace(id, std::move(rollout));
    if (earlier.size() > past) earlier.erase(std::prev(earlier.end()));
    if (earlier.size() == past) first_id = std::max(first_id, earlier.rbegin()->first);
    return id > first_id;
  };
  const auto add_started = [&](std::optional<v1::Rollout> version, int64_t revision) {
    if (version.has_value()) return add(*std::move(version));
    first_id = revision;  // A deletion means that an earlier rule was removed.
    return false;
  };
  absl::Status status = ForEachVersion(view, RolloutKey(staged.rule.prefix()), 0, add_started);
  if (status.ok()) status = ForEachFormerProposal(view, staged, first_id, add);
  if (!status.ok()) return status;
  for (auto& [id, rollout] : earlier) all.push_back(std::move(rollout));
  std::ranges::sort(all, std::greater(), &v1::Rollout::id);
  return all;
}

absl::StatusOr<std::vector<v1::Rollout>> FindRollout(const MvccStore::View& view,
                                                     const StagedPrefix& staged, int64_t id) {
  std::vector<v1::Rollout> found;
  for (const auto* const known : {&staged.waiting, &staged.current}) {
    if (known->has_value() && (*known)->id() == id) return std::vector{**known};
  }
  const auto visit_version = [&](std::optional<v1::Rollout> version, int64_t /*revision*/) {
    if (!version.has_value()) return false;
    if (version->id() == id) found.push_back(*std::move(version));
    return found.empty();
  };
  absl::Status status = ForEachVersion(view, RolloutKey(staged.rule.prefix()), id, visit_version);
  if (!status.ok()) return status;
  return found.empty() ? FindDropped(view, staged, id) : found;
}

}  // namespace holdfast::server
