// Encodes and decodes a key-value record in the format of the disk cache's files. `attributes` says
// whether the file's format includes the expiry and the metadata.
#pragma once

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

}  // namespace holdfast::internal
