// The storage format of revision metadata (who made a change, when and why), which the store treats
// as an opaque "note" on a revision (Changes H1). Each commit writes its notes as one record in the
// column family `meta`:
//
//   key:    kNotesPrefix ('\3'), then the commit's last revision with a note, inverted (8 bytes,
//           big endian)
//   value:  runs of consecutive revisions with the same note, in ascending order. Each run has its
//           first revision, the number of revisions, the note's length and the note.
//
// The revision is inverted so that new notes sort next to the meta records that every commit
// writes. RocksDB's compactions then do not rewrite the old notes each time. A release without
// revision metadata never reads these keys, so they need no new store format.
//
// Only one thread at a time may use a NoteRuns object.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>

#include "storage/mvcc/mvcc_store.h"

namespace holdfast::storage::mvcc {

// Returns the key of the record whose last note is on `last_revision`.
std::string EncodeNotesKey(int64_t last_revision);
// Returns the last revision, or nullopt if `key` is not the key of a notes record.
std::optional<int64_t> DecodeNotesKey(std::string_view key);

// Returns the first note at or after `revision` in `runs`, a record's value. Returns nullopt if
// there is none or the value is malformed.
std::optional<RevisionNote> DecodeNote(std::string_view runs, int64_t revision);

// Builds the record value for one commit.
class NoteRuns {
 public:
  // Gives the revisions [first, last] this note. REQUIRES: last() < first <= last.
  void Add(int64_t first, int64_t last, std::string_view note);
  bool empty() const { return last_ == 0; }
  // Returns the last revision that has a note, or 0 if there is none.
  int64_t last() const { return last_; }
  // Returns the encoded value. It is valid until Clear(), which must be the next call.
  // REQUIRES: !empty().
  std::string_view Finish();
  void Clear();

 private:
  void CloseRun();

  std::string closed_;
  // The run that may still grow.
  int64_t first_ = 0;
  int64_t last_ = 0;
  std::string note_;
};

}  // namespace holdfast::storage::mvcc
