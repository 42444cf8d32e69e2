#include "server/apply/revision_metadata.h"

#include <fmt/format.h>

#include "base/user_text.h"

namespace holdfast::server {

using command::v1::Note;
using storage::MvccStore;

absl::StatusOr<std::optional<Note>> RevisionMetadataAt(const MvccStore::View& view,
                                                       int64_t revision) {
  const auto found = view.FindNote(revision);
  if (!found.ok()) return found.status();
  Note note;
  if (!found->has_value() || (*found)->revision != revision ||
      !note.ParseFromString((*found)->bytes)) {
    return std::nullopt;
  }
  note.clear_epoch();
  note.clear_epoch_term();
  if (note.ByteSizeLong() == 0) return std::nullopt;
  return note;
}

bool IsDecision(const Note& note) {
  return note.kind() == Note::PUSH || note.kind() == Note::ROLLOUT_REVERT ||
         note.kind() == Note::ROLLBACK || note.kind() == Note::UNDO;
}

bool DecisionReader::IsDecisionAt(int64_t revision) {
  if (revision == revision_) return is_decision_;
  const auto note = RevisionMetadataAt(*view_, revision);
  status_.Update(note.status());
  revision_ = revision;
  is_decision_ = note.ok() && note->has_value() && IsDecision(**note);
  return is_decision_;
}

std::string DescribeRevision(const MvccStore::View& view, int64_t revision) {
  std::string text = fmt::format("at revision {}", revision);
  const auto found = RevisionMetadataAt(view, revision);
  if (!found.ok() || !found->has_value()) return text;
  const Note& note = **found;
  const std::string& who = note.user().empty() ? note.certificate() : note.user();
  if (!who.empty()) text += " by " + base::EscapeForMessage(who);
  if (!note.from().empty()) text += " from " + base::EscapeForMessage(note.from());
  return text;
}

}  // namespace holdfast::server
