#include "storage/mvcc/mvcc_codec.h"

#include "base/check.h"
#include "base/strings.h"

namespace holdfast::storage::mvcc {
namespace {

constexpr char kLiveKind = 'L';
constexpr char kTombstoneKind = 'T';
// The same two with a position.
constexpr char kPlacedLiveKind = 'l';
constexpr char kPlacedTombstoneKind = 't';
// A live record with attributes, without and with a position.
constexpr char kAttributedKind = 'A';
constexpr char kPlacedAttributedKind = 'a';
constexpr size_t kExpiryStateBytes = 16;
constexpr size_t kAppliedStateBytes = 4 * 8;

bool TakeInt64(std::string_view* in, int64_t* value) {
  uint64_t bits = 0;
  if (!TakeVarint(in, &bits)) return false;
  *value = static_cast<int64_t>(bits);
  return true;
}

bool TakeUint32(std::string_view* in, uint32_t* value) {
  uint64_t wide = 0;
  if (!TakeVarint(in, &wide) || wide > UINT32_MAX) return false;
  *value = static_cast<uint32_t>(wide);
  return true;
}

}  // namespace

bool TakeVarint(std::string_view* in, uint64_t* value) {
  uint64_t result = 0;
  for (size_t i = 0; i < in->size() && i < kVarintBytesMax; ++i) {
    const auto byte = static_cast<uint8_t>((*in)[i]);
    result |= static_cast<uint64_t>(byte & 0x7f) << (7 * i);
    if (byte < 0x80) {
      in->remove_prefix(i + 1);
      *value = result;
      return true;
    }
  }
  return false;
}

bool TakeSized(std::string_view* in, std::string_view* part) {
  uint64_t size = 0;
  if (!TakeVarint(in, &size) || size > in->size()) return false;
  *part = in->substr(0, size);
  in->remove_prefix(size);
  return true;
}

size_t EncodeVarint(uint64_t value, char* out) {
  size_t n = 0;
  while (value >= 0x80) {
    out[n++] = static_cast<char>(value | 0x80);
    value >>= 7;
  }
  out[n++] = static_cast<char>(value);
  return n;
}

size_t EncodeRecordHeader(const Record& record, char* out) {
  char* at = out;
  const bool attributed = record.expires != 0 || !record.metadata.empty();
  if (attributed) {
    *at++ = record.position != 0 ? kPlacedAttributedKind : kAttributedKind;
  } else if (record.position != 0) {
    *at++ = record.live ? kPlacedLiveKind : kPlacedTombstoneKind;
  } else {
    *at++ = record.live ? kLiveKind : kTombstoneKind;
  }
  at += EncodeVarint(static_cast<uint64_t>(record.mod.main), at);
  at += EncodeVarint(record.mod.sub, at);
  if (record.position != 0) at += EncodeVarint(record.position, at);
  if (record.live) {
    at += EncodeVarint(static_cast<uint64_t>(record.create_revision), at);
    at += EncodeVarint(static_cast<uint64_t>(record.version), at);
    at += EncodeVarint(static_cast<uint64_t>(record.lease), at);
  }
  if (attributed) {
    at += EncodeVarint(static_cast<uint64_t>(record.expires), at);
    at += EncodeVarint(record.metadata.size(), at);
  }
  return static_cast<size_t>(at - out);
}

bool DecodeRecord(std::string_view bytes, Record* record) {
  if (bytes.empty()) return false;
  const char kind = bytes.front();
  bytes.remove_prefix(1);
  *record = Record{};
  if (!TakeInt64(&bytes, &record->mod.main) || !TakeUint32(&bytes, &record->mod.sub)) return false;
  if (kind == kPlacedLiveKind || kind == kPlacedTombstoneKind || kind == kPlacedAttributedKind) {
    if (!TakeVarint(&bytes, &record->position) || record->position == 0) return false;
  }
  if (kind == kTombstoneKind || kind == kPlacedTombstoneKind) return bytes.empty();
  const bool attributed = kind == kAttributedKind || kind == kPlacedAttributedKind;
  if (kind != kLiveKind && kind != kPlacedLiveKind && !attributed) return false;
  record->live = true;
  if (!TakeInt64(&bytes, &record->create_revision) || !TakeInt64(&bytes, &record->version) ||
      !TakeInt64(&bytes, &record->lease)) {
    return false;
  }
  if (attributed &&
      !(TakeInt64(&bytes, &record->expires) && TakeSized(&bytes, &record->metadata))) {
    return false;
  }
  record->value = bytes;
  return true;
}

HistoryKey EncodeHistoryKey(ModRevision mod) {
  HistoryKey key;
  const auto main = static_cast<uint64_t>(mod.main);
  for (int i = 0; i < 8; ++i) key[i] = static_cast<char>(main >> (56 - 8 * i));
  for (int i = 0; i < 4; ++i) key[8 + i] = static_cast<char>(mod.sub >> (24 - 8 * i));
  return key;
}

bool DecodeHistoryKey(std::string_view bytes, ModRevision* mod) {
  if (bytes.size() != HistoryKey{}.size()) return false;
  mod->main = static_cast<int64_t>(base::ReadBigEndian64(bytes));
  mod->sub = base::ReadBigEndian32(bytes.substr(8));
  return true;
}

bool DecodeHistoryEntry(std::string_view bytes, HistoryEntry* entry) {
  if (!TakeSized(&bytes, &entry->key) || !TakeSized(&bytes, &entry->record)) return false;
  entry->previous = bytes;
  return true;
}

std::string EncodeFormat(uint32_t version) {
  std::string bytes;
  base::AppendBigEndian32(bytes, version);
  return bytes;
}

std::string EncodeAppliedState(const AppliedState& state) {
  std::string out;
  out.reserve(kAppliedStateBytes);
  base::AppendBigEndian64(out, state.index.value);
  base::AppendBigEndian64(out, state.term.value);
  base::AppendBigEndian64(out, static_cast<uint64_t>(state.revision));
  base::AppendBigEndian64(out, static_cast<uint64_t>(state.compact_revision));
  return out;
}

bool DecodeAppliedState(std::string_view bytes, AppliedState* state) {
  if (bytes.size() != kAppliedStateBytes) return false;
  state->index = Index(base::ReadBigEndian64(bytes));
  state->term = Term(base::ReadBigEndian64(bytes.substr(8)));
  state->revision = static_cast<int64_t>(base::ReadBigEndian64(bytes.substr(16)));
  state->compact_revision = static_cast<int64_t>(base::ReadBigEndian64(bytes.substr(24)));
  return true;
}

std::string EncodeLeasePrefix(int64_t lease) {
  std::string out(1, kLeasePrefix);
  base::AppendBigEndian64(out, static_cast<uint64_t>(lease));
  return out;
}

std::string EncodeExpiryPrefix(int64_t second) {
  std::string out(1, kExpiryPrefix);
  base::AppendBigEndian64(out, static_cast<uint64_t>(second));
  return out;
}

std::string EncodeExpiryState(const ExpiryState& state) {
  CHECK(state.uses_attributes);
  std::string out;
  for (const int64_t number : {state.keys, state.first}) {
    base::AppendBigEndian64(out, static_cast<uint64_t>(number));
  }
  return out;
}

bool DecodeExpiryState(std::string_view bytes, ExpiryState* state) {
  if (bytes.size() != kExpiryStateBytes) return false;
  *state = {.uses_attributes = true,
            .keys = static_cast<int64_t>(base::ReadBigEndian64(bytes)),
            .first = static_cast<int64_t>(base::ReadBigEndian64(bytes.substr(8)))};
  return true;
}

KeyValueView AsKeyValueView(std::string_view key, const Record& record) {
  CHECK(record.live);
  return {key,          record.value,   record.create_revision, record.mod.main, record.version,
          record.lease, record.expires, record.metadata};
}

bool MakeEventView(std::string_view key, const Record& record, std::string_view previous,
                   EventView* event) {
  *event = {.revision = record.mod.main, .sub = record.mod.sub, .is_delete = !record.live};
  if (record.live) {
    event->kv = AsKeyValueView(key, record);
  } else {
    event->kv.key = key;
    event->kv.mod_revision = record.mod.main;
  }
  if (previous.empty()) return true;
  Record before;
  if (!DecodeRecord(previous, &before)) return false;
  if (before.live) event->previous = AsKeyValueView(key, before);
  return true;
}

void FillKeyValue(std::string_view key, const Record& record, bool with_value, KeyValue* kv) {
  CHECK(record.live);
  kv->key.assign(key);
  if (with_value) {
    kv->value.assign(record.value);
  } else {
    kv->value.clear();
  }
  kv->create_revision = record.create_revision;
  kv->mod_revision = record.mod.main;
  kv->version = record.version;
  kv->lease = record.lease;
  kv->expires = record.expires;
  kv->metadata.assign(record.metadata);
}

}  // namespace holdfast::storage::mvcc
