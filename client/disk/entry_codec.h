// Encodes and decodes a key-value record in the format of the disk cache's files. `attributes` says
// whether the file's format includes the expiry and the metadata.
#pragma once

#include <cstdint>
#include <optional>
#include <string_view>

#include "absl/functional/function_ref.h"
#include "client/disk/byte_codec.h"
#include "holdfast/entry.h"

namespace holdfast::internal {

// Returns true if encoding the entry without `attributes` would lose data. In these two templates,
// `AnyEntry` is Entry or EntryView.
template <class AnyEntry>
bool HasAttributes(const AnyEntry& entry) {
  return entry.expires != 0 || !entry.metadata.empty();
}

template <class AnyEntry>
void EncodeEntry(const AnyEntry& entry, bool attributes, ByteEncoder& out) {
  out.Text(entry.key);
  out.Text(entry.value);
  out.U64(entry.create_revision);
  out.U64(entry.mod_revision);
  out.U64(entry.version);
  out.I64(entry.lease);
  if (!attributes) return;
  out.I64(entry.expires);
  out.Text(entry.metadata);
}

// The result points into the bytes of `in`. It is valid only if in.ok() is true afterwards.
inline EntryView DecodeEntry(ByteDecoder& in, bool attributes) {
  EntryView entry;
  entry.key = in.Text();
  entry.value = in.Text();
  entry.create_revision = in.U64();
  entry.mod_revision = in.U64();
  entry.version = in.U64();
  entry.lease = in.I64();
  if (!attributes) return entry;
  entry.expires = in.I64();
  entry.metadata = in.Text();
  return entry;
}

// The first byte of a changed key in a step of a log.
enum class ChangeKind : uint8_t { kDeleted = 0, kPlain = 1, kWithAttributes = 2 };

// Without a record, the key is deleted.
inline void EncodeChange(std::string_view key, const std::optional<EntryView>& record,
                         ByteEncoder& out) {
  const ChangeKind kind = !record.has_value()      ? ChangeKind::kDeleted
                          : HasAttributes(*record) ? ChangeKind::kWithAttributes
                                                   : ChangeKind::kPlain;
  out.U8(static_cast<uint8_t>(kind));
  record.has_value() ? EncodeEntry(*record, HasAttributes(*record), out) : out.Text(key);
}

// Visits each changed key up to the end of `in`, with its record, which is null for a deletion.
inline void DecodeChanges(ByteDecoder& in,
                          absl::FunctionRef<void(std::string_view, const EntryView*)> visit) {
  while (in.ok() && !in.at_end()) {
    const auto kind = static_cast<ChangeKind>(in.U8());
    const bool is_deleted = kind == ChangeKind::kDeleted;
    const EntryView record = is_deleted ? EntryView{.key = in.Text()}
                                        : DecodeEntry(in, kind == ChangeKind::kWithAttributes);
    if (in.ok()) visit(record.key, is_deleted ? nullptr : &record);
  }
}

}  // namespace holdfast::internal
