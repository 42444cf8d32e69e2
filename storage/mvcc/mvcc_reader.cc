#include "storage/mvcc/mvcc_reader.h"

#include <algorithm>
#include <array>
#include <utility>

#include <fmt/format.h>

#include "absl/container/inlined_vector.h"
#include "base/check.h"
#include "base/prefix_end.h"
#include "base/strings.h"
#include "storage/mvcc/mvcc_events.h"
#include "storage/mvcc/mvcc_notes.h"
#include "storage/mvcc/mvcc_range.h"
#include "storage/mvcc/mvcc_table_file.h"

namespace holdfast::storage::mvcc {
namespace {

absl::Status Undecodable(std::string_view what, std::string_view key) {
  return DamagedData(
      "", fmt::format("the {} of key \"{}\" is not in a form this program ever wrote", what,
                      base::Printable(key)));
}

// What the writer has encoded a moment ago.
void Take(const Version& version, FoundRecord* found) {
  found->bytes = version.bytes();
  CHECK(DecodeRecord(found->bytes, &found->record));
}

}  // namespace

std::string UserMetaKey(std::string_view key) {
  std::string out;
  out.reserve(key.size() + 1);
  out.push_back(kUserMetaPrefix);
  out.append(key);
  return out;
}

absl::Status RecordReader::FindMany(
    absl::Span<const std::string_view> keys,
    absl::FunctionRef<bool(size_t index, const FoundRecord* found)> visit) const {
  FoundRecord found;
  const auto known = [&](size_t index, const HashedKey& key, const Version* newest) {
    bool exists = true;
    if (newest != nullptr) {
      Take(*newest, &found);
    } else if (!FindCached(key, &found, &exists)) {
      return InMemory::kAskDatabase;
    }
    return visit(index, exists ? &found : nullptr) ? InMemory::kDone : InMemory::kStop;
  };
  return FindInGroups(keys, known, visit);
}

absl::Status RecordReader::LoadMany(absl::Span<const std::string_view> keys) const {
  const auto known = [this](size_t, const HashedKey& key, const Version* newest) {
    const bool is_known =
        newest != nullptr ||
        sight_.database->records().Find(key, revision_, nullptr) != RecordCache::Answer::kUnknown;
    return is_known ? InMemory::kDone : InMemory::kAskDatabase;
  };
  return FindInGroups(keys, known, [](size_t, const FoundRecord*) { return true; });
}

// In groups, so that the CPU waits for the memory of many keys at once.
template <class Known>
absl::Status RecordReader::FindInGroups(
    absl::Span<const std::string_view> keys, Known known,
    absl::FunctionRef<bool(size_t index, const FoundRecord* found)> visit) const {
  constexpr size_t kGroup = 16;
  std::vector<size_t> unknown;
  for (size_t first = 0; first < keys.size(); first += kGroup) {
    absl::InlinedVector<HashedKey, kGroup> group;
    for (const std::string_view key : keys.subspan(first, kGroup)) group.emplace_back(key);
    for (const auto& layer : *sight_.buffers) (*layer)[ColumnFamily::kCurrent].Prefetch(group);
    std::array<const Version*, kGroup> newest{};
    absl::InlinedVector<HashedKey, kGroup> older;
    for (size_t i = 0; i < group.size(); ++i) {
      newest[i] = sight_.FindInBuffers(ColumnFamily::kCurrent, group[i]);
      if (newest[i] == nullptr) older.push_back(group[i]);
    }
    if (older.size() > 1) sight_.database->records().Prefetch(older);
    for (size_t i = 0; i < group.size(); ++i) {
      const InMemory result = known(first + i, group[i], newest[i]);
      if (result == InMemory::kStop) return absl::OkStatus();
      if (result == InMemory::kAskDatabase) unknown.push_back(first + i);
    }
  }
  if (unknown.empty()) return absl::OkStatus();
  // Sorted: neighbours lie in one block, and share its index and its filter.
  std::ranges::sort(unknown, [&keys](size_t a, size_t b) { return keys[a] < keys[b]; });
  // Store D1: the first round only asks for what lies on the disk, so that it all comes at once.
  if (unknown.size() > 1) {
    const absl::Status status = FindManyInDatabase(keys, /*wait=*/false, &unknown, visit);
    if (!status.ok()) return status;
  }
  return FindManyInDatabase(keys, /*wait=*/true, &unknown, visit);
}

absl::Status RecordReader::FindManyInDatabase(
    absl::Span<const std::string_view> keys, bool wait, std::vector<size_t>* left,
    absl::FunctionRef<bool(size_t index, const FoundRecord* found)> visit) const {
  const std::vector<size_t> order = std::exchange(*left, {});
  const Database& database = *sight_.database;
  rocksdb::ReadOptions options = sight_.options();
  // What lies behind it in a chunk is left out (Aborted), and then read one by one.
  options.value_size_soft_limit = kManyBytesMax;
  if (!wait) options.io_timeout = kWithoutWaiting;

  const size_t chunk = std::min(order.size(), kManyKeys);
  std::vector<rocksdb::Slice> slices(chunk);
  std::vector<rocksdb::PinnableSlice> pins(chunk);
  std::vector<rocksdb::Status> statuses(chunk);
  std::vector<size_t> ends(chunk);  // in `order`, of the indexes of one key
  FoundRecord found;
  for (size_t at = 0; at < order.size();) {
    const size_t begin = at;
    size_t n = 0;
    for (; n < chunk && at < order.size(); ++n) {
      const std::string_view key = keys[order[at]];
      while (at < order.size() && keys[order[at]] == key) ++at;
      slices[n] = rocksdb::Slice(key);
      ends[n] = at;
      pins[n].Reset();
    }
    database.db()->MultiGet(options, database.current(), n, slices.data(), pins.data(),
                            statuses.data(), /*sorted_input=*/true);
    size_t index = begin;
    for (size_t i = 0; i < n; ++i) {
      const std::string_view key = slices[i].ToStringView();
      if (!wait && statuses[i].IsTimedOut()) {
        for (; index < ends[i]; ++index) left->push_back(order[index]);
        continue;
      }
      bool exists = statuses[i].ok();
      if (statuses[i].IsAborted()) {
        statuses[i] =
            database.db()->Get(sight_.options(), database.current(), slices[i], &found.pin);
        exists = statuses[i].ok();
        found.bytes = found.pin.ToStringView();
      } else {
        found.bytes = pins[i].ToStringView();
      }
      if (!exists && !statuses[i].IsNotFound()) return ToStatus(statuses[i], "cannot read a key");
      if (exists && !DecodeRecord(found.bytes, &found.record)) return Undecodable("record", key);
      database.records().Offer(key, exists ? found.bytes : std::string_view(), revision_);
      for (; index < ends[i]; ++index) {
        if (visit(order[index], exists ? &found : nullptr)) continue;
        left->clear();
        return absl::OkStatus();
      }
      pins[i].Reset();
      found.pin.Reset();
    }
  }
  return absl::OkStatus();
}

bool RecordReader::FindCached(const HashedKey& key, FoundRecord* found, bool* exists) const {
  found->pin.Reset();
  switch (sight_.database->records().Find(key, revision_, found->pin.GetSelf())) {
    case RecordCache::Answer::kUnknown:
      return false;
    case RecordCache::Answer::kNone:
      *exists = false;
      return true;
    case RecordCache::Answer::kFound:
      break;
  }
  found->pin.PinSelf();
  found->bytes = found->pin.ToStringView();
  CHECK(DecodeRecord(found->bytes, &found->record));
  *exists = true;
  return true;
}

absl::StatusOr<bool> RecordReader::FindBase(const HashedKey& hashed, bool is_newest,
                                            FoundRecord* found) const {
  bool exists = false;
  if (FindCached(hashed, found, &exists)) return exists;
  const std::string_view key = hashed.key;
  const Database& database = *sight_.database;
  const rocksdb::Status status =
      database.db()->Get(sight_.options(), database.current(), rocksdb::Slice(key), &found->pin);
  if (!status.ok() && !status.IsNotFound()) return ToStatus(status, "cannot read a key");
  exists = status.ok();
  found->bytes = exists ? found->pin.ToStringView() : std::string_view();
  if (exists && !DecodeRecord(found->bytes, &found->record)) return Undecodable("record", key);
  if (is_newest) database.records().Offer(key, found->bytes, revision_);
  return exists;
}

absl::StatusOr<bool> RecordReader::FindNewest(const HashedKey& key, FoundRecord* found) const {
  return FindAnyAt(key, kNewest, found);
}

// Through the layers as far as they reach: what is not committed has no history entry yet.
absl::StatusOr<bool> RecordReader::FindAnyAt(const HashedKey& key, int64_t at,
                                             FoundRecord* found) const {
  bool in_layers = false;
  for (const std::shared_ptr<WriteBuffer>& layer : *sight_.buffers) {
    const WriteBufferTable::Node* const node = (*layer)[ColumnFamily::kCurrent].Find(key);
    if (node == nullptr) continue;
    for (const Version* version = node->At(sight_.commit); version != nullptr;
         version = version->older) {
      Take(*version, found);
      const bool is_wanted = found->record.mod.main <= at;
      if (!Spend(kStepWork + (is_wanted ? found->bytes.size() : 0))) return StoppedByMeter();
      if (is_wanted) return true;
      in_layers = true;
    }
  }
  absl::StatusOr<bool> exists = FindBase(key, /*is_newest=*/!in_layers, found);
  if (!exists.ok()) return exists;
  if (!Spend(kLookupWork + (*exists ? found->bytes.size() : 0))) return StoppedByMeter();
  return *exists ? WalkBack(at, found) : exists;
}

absl::StatusOr<bool> RecordReader::FindAt(std::string_view key, int64_t at,
                                          FoundRecord* found) const {
  absl::StatusOr<bool> exists = FindAnyAt(HashedKey(key), at, found);
  if (!exists.ok()) return exists;
  return *exists && found->record.live;
}

absl::Status RecordReader::ReadEntry(FoundRecord* found, HistoryEntry* entry) const {
  if (found->record.position != 0) {
    if (found->entries == nullptr) found->entries = std::make_unique<EntryReader>();
    return found->entries->Read(sight_.database->segments(), found->record.position, entry);
  }
  const ModRevision mod = found->record.mod;
  const HistoryKey key = EncodeHistoryKey(mod);
  const auto undo = sight_.Get(ColumnFamily::kHistory, AsView(key), &found->pin);
  if (!undo.ok()) return undo.status();
  const std::optional<std::string_view>& bytes = *undo;
  if (!bytes.has_value()) {
    return DamagedData("",
                       fmt::format("the history of revision {}.{} is missing", mod.main, mod.sub));
  }
  return DecodeHistoryEntry(*bytes, entry) ? absl::OkStatus() : Undecodable("history", AsView(key));
}

absl::StatusOr<bool> RecordReader::WalkBack(int64_t at, FoundRecord* found) const {
  while (found->record.mod.main > at) {
    const ModRevision mod = found->record.mod;
    HistoryEntry entry;
    if (absl::Status status = ReadEntry(found, &entry); !status.ok()) return status;
    if (!Spend(kLookupWork + entry.record.size() + entry.previous.size())) return StoppedByMeter();
    // A delete always had a record before it, so that one was dropped (Store S8).
    if (entry.previous.empty() && !found->record.live) return CompactedError();
    if (entry.previous.empty()) return false;
    found->bytes = entry.previous;
    if (!DecodeRecord(found->bytes, &found->record)) return Undecodable("history", entry.key);
    CHECK(found->record.mod < mod);
  }
  return true;
}

absl::StatusOr<std::optional<KeyValue>> RecordReader::Get(std::string_view key) const {
  FoundRecord found;
  const absl::StatusOr<bool> exists = FindNewest(HashedKey(key), &found);
  if (!exists.ok()) return exists.status();
  if (!*exists || !found.record.live) return std::optional<KeyValue>();
  std::optional<KeyValue> kv(std::in_place);
  FillKeyValue(key, found.record, /*with_value=*/true, &*kv);
  return kv;
}

absl::StatusOr<std::optional<std::string>> RecordReader::GetMeta(std::string_view key) const {
  rocksdb::PinnableSlice pin;
  const auto bytes = sight_.Get(ColumnFamily::kMeta, UserMetaKey(key), &pin);
  if (!bytes.ok()) return bytes.status();
  return std::optional<std::string>(*bytes);
}

absl::Status RecordReader::ScanLeaseKeys(int64_t lease, std::string_view from, std::string_view end,
                                         const MvccStore::KeyVisitor& visit) const {
  const std::string prefix = EncodeLeasePrefix(lease);
  const auto visit_key = [&visit](std::string_view key, std::string_view /*value*/) {
    return visit(key.substr(kLeasePrefixBytes));
  };
  return ScanMeta(prefix, prefix + std::string(from), visit_key,
                  end.empty() ? "" : prefix + std::string(end));
}

absl::Status RecordReader::ScanMeta(std::string_view prefix, std::string_view from,
                                    const MvccStore::MetaVisitor& visit, std::string end) const {
  if (end.empty()) end = base::PrefixEnd(prefix);
  ColumnFamilyCursor cursor(sight_, ColumnFamily::kMeta, {}, end);
  for (cursor.Seek(std::max(prefix, from)); cursor.Valid(); cursor.Step()) {
    if (!visit(cursor.key(), cursor.value())) break;
  }
  return ToStatus(cursor.status(), "cannot read state machine records");
}

absl::Status RecordReader::ScanUserMeta(std::string_view prefix, std::string_view from,
                                        const MvccStore::MetaVisitor& visit) const {
  return ScanMeta(UserMetaKey(prefix), UserMetaKey(from),
                  [&visit](std::string_view key, std::string_view value) {
                    return visit(key.substr(sizeof(kUserMetaPrefix)), value);
                  });
}

absl::Status RecordReader::ScanRecords(
    std::string_view from, const std::function<bool(const KeyValueView&)>& visit) const {
  return ScanRecordsAt(kNewest, from, visit);
}

absl::Status RecordReader::ScanRecordsAt(
    int64_t at, std::string_view from,
    const std::function<bool(const KeyValueView&)>& visit) const {
  KeySpan span;
  span.kind = KeySpan::Kind::kUnbounded;
  span.begin = from;
  RecordCursor cursor(*this, span, at);
  cursor.ReadInBulk();
  while (cursor.Next()) {
    if (!visit(AsKeyValueView(cursor.key(), cursor.record()))) return absl::OkStatus();
  }
  return cursor.status();
}

absl::Status RecordReader::ScanKeyHistory(std::string_view key, int64_t since,
                                          MvccStore::View::EventVisitor visit) const {
  FoundRecord found;
  const absl::StatusOr<bool> exists = FindNewest(HashedKey(key), &found);
  if (!exists.ok() || !*exists) return exists.status();
  while (found.record.mod.main > since) {
    const ModRevision mod = found.record.mod;
    HistoryEntry entry;
    EventView event;
    if (absl::Status status = ReadEntry(&found, &entry); !status.ok()) return status;
    if (!DecodeEvent(entry, &event)) return Undecodable("history", key);
    if (event.is_delete && entry.previous.empty()) return CompactedError();
    if (!visit(event) || entry.previous.empty()) break;
    CHECK(DecodeRecord(entry.previous, &found.record) && found.record.mod < mod);
  }
  return absl::OkStatus();
}

absl::Status RecordReader::ScanChanged(const KeySpan& keys, int64_t since,
                                       MvccStore::View::ChangeVisitor visit) const {
  if (keys.empty()) return absl::OkStatus();
  std::string end(keys.end);
  if (keys.kind == KeySpan::Kind::kSingle) end.assign(keys.begin).push_back('\0');
  if (keys.kind == KeySpan::Kind::kUnbounded) end.clear();
  ColumnFamilyCursor cursor(sight_, ColumnFamily::kCurrent, {}, end);
  for (cursor.Seek(keys.begin); cursor.Valid(); cursor.Step()) {
    const std::string_view key = cursor.key();
    Record record;
    if (!DecodeRecord(cursor.value(), &record)) return Undecodable("record", key);
    if (record.mod.main > since && !visit(key, record.mod.main)) return absl::OkStatus();
  }
  return ToStatus(cursor.status(), "cannot read a range");
}

absl::StatusOr<std::optional<RevisionNote>> RecordReader::FindNote(int64_t revision) const {
  ColumnFamilyCursor cursor(sight_, ColumnFamily::kMeta, {&kNotesPrefix, 1}, {});
  cursor.SeekBack(EncodeNotesKey(revision));
  if (!cursor.status().ok()) return ToStatus(cursor.status(), "cannot read the revision metadata");
  if (!cursor.Valid()) return std::optional<RevisionNote>();
  std::optional<RevisionNote> note = DecodeNote(cursor.value(), revision);
  if (!note.has_value()) return Undecodable("notes", cursor.key());
  return note;
}

RecordCursor::RecordCursor(const RecordReader& reader, const KeySpan& span, int64_t at)
    : reader_(reader), span_(span), at_(at) {
  CHECK(span.kind != KeySpan::Kind::kSingle);
}

void RecordCursor::OpenAt(std::string_view key, ColumnFamilyCursor::Access access) {
  const std::string_view end = span_.kind == KeySpan::Kind::kBounded ? span_.end : "";
  keys_ =
      std::make_unique<ColumnFamilyCursor>(reader_.sight_, ColumnFamily::kCurrent, "", end, access);
  keys_->Seek(key);
}

bool RecordCursor::Next() {
  if (span_.empty() || !status_.ok()) return false;
  if (keys_ == nullptr) {
    if (!reader_.Spend(RecordReader::kLookupWork)) {
      status_ = RecordReader::StoppedByMeter();
      return false;
    }
    // From the range's beginning on, because a seek also steps over what RocksDB itself has
    // deleted.
    crossed_.begin = crossed_.end = span_.begin;
    CrossKnownSpan(span_.begin);
    OpenAt(crossed_.end,
           bulk_ ? ColumnFamilyCursor::Access::kBulk : ColumnFamilyCursor::Access::kCached);
  } else if (keys_->Valid()) {
    keys_->Step();
  }
  if (!bulk_ && bytes_read_ > kCachedBytesMax && keys_->Valid()) {
    bulk_ = true;
    OpenAt(std::string(key()), ColumnFamilyCursor::Access::kBulk);
  }
  while (keys_->Valid()) {
    const absl::StatusOr<bool> exists = ReadKey();
    if (!exists.ok()) {
      status_ = exists.status();
      return false;
    }
    if (is_newest_ && !found_.record.live) {
      PassDeleted();
      continue;
    }
    if (!crossed_.end.empty()) ReportCrossed();
    if (*exists && found_.record.live) return true;
    keys_->Step();
  }
  status_ = ToStatus(keys_->status(), "cannot read a range");
  if (status_.ok()) ReportCrossed();
  return false;
}

void RecordCursor::PassDeleted() {
  if (crossed_.end.empty()) crossed_.begin = key();
  crossed_.end.assign(key()).push_back('\0');
  crossed_.since = std::max(crossed_.since, found_.record.mod.main);
  if (++crossing_steps_ % kStepsBetweenSkips == 0 && CrossKnownSpan(key())) {
    keys_->Seek(crossed_.end);
  } else {
    keys_->Step();
  }
}

bool RecordCursor::CrossKnownSpan(std::string_view key) {
  const auto known =
      reader_.sight_.database->empty_spans().Find(key, std::min(at_, reader_.revision_));
  if (!known.has_value()) return false;
  crossed_.end = known->end;
  if (span_.kind == KeySpan::Kind::kBounded && span_.end < known->end) crossed_.end = span_.end;
  crossed_.since = std::max(crossed_.since, known->since);
  return true;
}

void RecordCursor::ReportCrossed() {
  if (std::exchange(crossing_steps_, 0) >= kStepsWorthReporting)
    reader_.sight_.database->empty_spans().Add(crossed_, reader_.revision_);
  crossed_.end.clear();
  crossed_.since = 0;
}

absl::StatusOr<bool> RecordCursor::ReadKey() {
  found_.bytes = keys_->value();
  bytes_read_ += key().size() + found_.bytes.size();
  if (!DecodeRecord(found_.bytes, &found_.record)) return Undecodable("record", key());
  if (!reader_.Spend(RecordReader::kStepWork + found_.bytes.size())) {
    return RecordReader::StoppedByMeter();
  }
  is_newest_ = found_.record.mod.main <= at_;
  if (is_newest_) return true;
  return keys_->in_buffer() ? reader_.FindAnyAt(HashedKey(key()), at_, &found_)
                            : reader_.WalkBack(at_, &found_);
}

}  // namespace holdfast::storage::mvcc
