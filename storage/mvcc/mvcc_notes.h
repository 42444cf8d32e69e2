// The notes of revisions (Changes H1): one record of the meta family for each commit.
//
//   key:    kNotesPrefix, then the commit's last noted revision, inverted (8 bytes, big endian)
//   value:  runs in rising order: first revision, how many, length of the note, the note
//
// Inverted, so that new notes lie next to the meta records that every commit writes, and RocksDB's
// compactions do not take the old ones along each time. A program that knows no notes never looks
// at these keys, so they need no new format.
//
// Threads: one at a time.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>

#include "storage/mvcc/mvcc_store.h"

namespace holdfast::storage::mvcc {

std::string EncodeNotesKey(int64_t last_revision);
// nullopt: a key of another kind.
std::optional<int64_t> DecodeNotesKey(std::string_view key);

// The first note from `revision` on. nullopt: none, or bytes that no encoder made.
std::optional<RevisionNote> DecodeNote(std::string_view runs, int64_t revision);

// Collects the value of one commit.
class NoteRuns {
 public:
  // REQUIRES: last() < first <= last.
  void Add(int64_t first, int64_t last, std::string_view note);
  bool empty() const { return last_ == 0; }
  int64_t last() const { return last_; }
  // Valid until Clear, which is all that may follow. REQUIRES: !empty().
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
