#include "storage/mvcc/mvcc_notes.h"

#include <algorithm>
#include <array>

#include "base/check.h"
#include "base/strings.h"
#include "storage/mvcc/mvcc_codec.h"

namespace holdfast::storage::mvcc {

std::string EncodeNotesKey(int64_t last_revision) {
  std::string key(1, kNotesPrefix);
  base::AppendBigEndian64(key, ~static_cast<uint64_t>(last_revision));
  return key;
}

std::optional<int64_t> DecodeNotesKey(std::string_view key) {
  if (key.size() != 1 + sizeof(uint64_t) || key.front() != kNotesPrefix) return std::nullopt;
  return static_cast<int64_t>(~base::ReadBigEndian64(key.substr(1)));
}

std::optional<RevisionNote> DecodeNote(std::string_view runs, int64_t revision) {
  const auto wanted = static_cast<uint64_t>(revision);
  uint64_t first = 0;
  uint64_t count = 0;
  std::string_view note;
  while (TakeVarint(&runs, &first) && TakeVarint(&runs, &count) && TakeSized(&runs, &note)) {
    if (wanted < first + count) {
      return RevisionNote{static_cast<int64_t>(std::max(first, wanted)), std::string(note)};
    }
  }
  return std::nullopt;
}

void NoteRuns::Add(int64_t first, int64_t last, std::string_view note) {
  CHECK(last_ < first && first <= last);
  if (empty() || first != last_ + 1 || note != note_) {
    if (!empty()) CloseRun();
    first_ = first;
    note_.assign(note);
  }
  last_ = last;
}

void NoteRuns::CloseRun() {
  std::array<char, 3 * kVarintBytesMax> head{};
  size_t size = EncodeVarint(static_cast<uint64_t>(first_), head.data());
  size += EncodeVarint(static_cast<uint64_t>(last_ - first_ + 1), head.data() + size);
  size += EncodeVarint(note_.size(), head.data() + size);
  closed_.append(head.data(), size).append(note_);
}

std::string_view NoteRuns::Finish() {
  CloseRun();
  return closed_;
}

void NoteRuns::Clear() {
  closed_.clear();
  last_ = 0;
}

}  // namespace holdfast::storage::mvcc
