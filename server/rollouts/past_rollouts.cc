#include "server/rollouts/past_rollouts.h"

#include <fmt/format.h>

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

// Finds a proposal that has never started.
absl::StatusOr<std::vector<v1::Rollout>> FindDropped(const MvccStore::View& view,
                                                     const StagedPrefix& staged, int64_t id) {
  std::vector<v1::Rollout> found;
  std::optional<v1::Rollout> successor;
  int64_t ended_at = 0;
  const auto visit_version = [&](std::optional<v1::Rollout> version, int64_t revision) {
    if (!version.has_value() || version->id() != id) {
      successor = std::move(version);
      ended_at = revision;
      return true;
    }
    // If no later version exists, the view is newer than `staged` and the proposal is still
    // waiting.
    if (successor.has_value()) {
      version->set_state(v1::Rollout::REPLACED);
      version->set_outcome(fmt::format("{} changes the same keys", NameOfRollout(*successor)));
    } else if (ended_at != 0) {
      const auto note = RevisionMetadataAt(view, ended_at).value_or(std::nullopt);
      const bool is_unchanged = note.has_value() && note->why().empty();
      version->set_state(is_unchanged ? v1::Rollout::UNCHANGED : v1::Rollout::HALTED);
      version->set_outcome(note.has_value() ? note->why() : "");
    }
    found.push_back(*std::move(version));
    return false;
  };
  absl::Status status =
      ForEachVersion(view, WaitingKey(staged.rule.prefix()), id - 1, visit_version);
  if (!status.ok()) return status;
  return found;
}

}  // namespace

absl::StatusOr<std::vector<v1::Rollout>> ListRollouts(const MvccStore::View& view,
                                                      const StagedPrefix& staged, size_t past) {
  std::vector<v1::Rollout> all;
  if (staged.waiting.has_value()) all.push_back(*staged.waiting);
  if (!staged.current.has_value()) return all;
  all.push_back(*staged.current);
  if (past == 0) return all;
  const size_t wanted = all.size() + past;
  const auto add = [&](std::optional<v1::Rollout> version, int64_t /*revision*/) {
    // A deletion means that an earlier rule was removed.
    if (!version.has_value()) return false;
    if (version->id() < all.back().id()) all.push_back(*std::move(version));
    return all.size() < wanted;
  };
  absl::Status status = ForEachVersion(view, RolloutKey(staged.rule.prefix()), 0, add);
  if (!status.ok()) return status;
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
