#include "server/apply/epochs.h"

#include <xxhash.h>

#include <algorithm>

#include "base/strings.h"

namespace holdfast::server {
namespace {

// Returns an empty Note if the revision has no metadata.
absl::StatusOr<command::v1::Note> StoredRevisionMetadata(const storage::MvccStore::View& view,
                                                         int64_t revision) {
  const auto found = view.FindNote(revision);
  if (!found.ok()) return found.status();
  command::v1::Note note;
  const bool own = found->has_value() && (*found)->revision == revision;
  if (!own || !note.ParseFromString((*found)->bytes)) note.Clear();
  return note;
}

}  // namespace

absl::StatusOr<uint64_t> EpochAt(const storage::MvccStore::View& view, int64_t revision) {
  const auto note = StoredRevisionMetadata(view, revision);
  if (!note.ok()) return note.status();
  return note->epoch();
}

absl::StatusOr<NewestEpoch> NewestEpoch::Of(const storage::MvccStore::View& view) {
  const storage::AppliedState& applied = view.applied();
  const auto note = StoredRevisionMetadata(view, applied.revision);
  if (!note.ok()) return note.status();
  NewestEpoch epoch;
  if (note->epoch() != 0) {
    epoch.Begin(note->epoch(), Term(note->epoch_term()), applied.revision);
  } else {
    // The current term may have written revisions already. A new id would differ from that of the
    // other members, so this member has none until the next term.
    const bool empty = applied.revision == storage::AppliedState().revision;
    epoch.Begin(0, empty ? Term() : applied.term, applied.revision);
  }
  return epoch;
}

std::string_view NewestEpoch::Extend(const command::v1::Command& command, Index index, Term term,
                                     int64_t first_revision) {
  if (term == term_) return metadata_;
  std::string source;
  for (const uint64_t part : {command.origin(), command.sequence(), index.value, term.value}) {
    base::AppendBigEndian64(source, part);
  }
  Begin(std::max<uint64_t>(XXH3_64bits(source.data(), source.size()), 1), term, first_revision);
  return metadata_;
}

void NewestEpoch::Begin(uint64_t id, Term term, int64_t since) {
  id_ = id;
  term_ = term;
  since_ = since;
  command::v1::Note note;
  note.set_epoch(id);
  note.set_epoch_term(term.value);
  metadata_ = id == 0 ? "" : note.SerializeAsString();
}

}  // namespace holdfast::server
