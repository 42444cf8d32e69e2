#include "storage/mvcc/mvcc_writer.h"

#include <algorithm>
#include <array>
#include <utility>

#include "base/check.h"
#include "base/strings.h"
#include "storage/damage.h"
#include "storage/mvcc/compaction_space.h"
#include "storage/mvcc/mvcc_range.h"

namespace holdfast::storage::mvcc {
namespace {

// Meta records in memory: some ten thousand sessions'.
constexpr size_t kKnownMetaBytesMax = size_t{2} << 20;
constexpr size_t kKnownMetaOverhead = 96;  // two strings and a slot

// A commit writes its events early beyond this, so that a deletion does not hold all its values.
constexpr size_t kBufferedEventBytesMax = size_t{2} << 20;

// Fewer keys are looked up one by one: there is nothing to share.
constexpr size_t kPrefetchKeysMin = 2;

// A store that is new, restored or of format 2 begins its segments with the next revision.
HistoryEnd EndOfSegments(const CommitState& state) {
  if (state.history_end.first_revision != 0) return state.history_end;
  return {.first_revision = state.applied.revision + 1, .last = {}, .tail = {}};
}

}  // namespace

RocksWriter::RocksWriter(Database& database, FoldPipeline& folds)
    : database_(database),
      folds_(folds),
      next_(folds.progress().newest),
      layers_(folds.buffers()),
      sight_{.database = &database, .buffers = layers_.get()},
      appender_(&database.segments(), database.segment_options(), EndOfSegments(next_)),
      expiry_cursor_(EncodeExpiryPrefix(next_.expiry.first)),
      reader_(&sight_, kNewest) {
  ++next_.number;
}

RocksWriter::~RocksWriter() {
  if (!written_) return;
  layers_->front()->Abandon(next_.number);
  database_.empty_spans().Clear();  // They may rest on the abandoned deletions.
  // No other writer could append after those events. The next start ignores them (Store S3).
  if (next_.history_end.tail.end != folds_.progress().newest.history_end.tail.end)
    database_.Fail(absl::AbortedError("a commit was abandoned after it had written history"))
        .IgnoreError();
}

void RocksWriter::BeginRevision() {
  CHECK(!open_);
  open_ = true;
  next_sub_ = 0;
}

bool RocksWriter::EndRevision() {
  CHECK(open_);
  open_ = false;
  if (next_sub_ == 0) return false;
  ++next_.applied.revision;
  next_sub_ = 0;
  return true;
}

void RocksWriter::NoteRevisions(int64_t since, std::string_view note) {
  CHECK(!open_);
  if (since < next_.applied.revision) notes_.Add(since + 1, next_.applied.revision, note);
}

ModRevision RocksWriter::NextMod() {
  CHECK(open_);
  CHECK(next_sub_ < UINT32_MAX);
  return {next_.applied.revision + 1, next_sub_++};
}

void RocksWriter::Prefetch(absl::Span<const std::string_view> keys) {
  CHECK(!open_);
  if (keys.size() < kPrefetchKeysMin) return;
  // It lands in the record cache. An error is not lost: whoever needs the key looks for it himself,
  // and meets it.
  reader_.LoadMany(keys).IgnoreError();
}

WriteBufferTable& RocksWriter::TableFor(ColumnFamily family, size_t bytes) {
  written_ = true;
  next_.bytes += bytes;
  if (family == ColumnFamily::kHistory) next_.history_bytes += bytes;
  return (*layers_->front())[family];
}

void RocksWriter::Append(const HashedKey& key, Record record, std::string_view previous,
                         uint64_t previous_position) {
  record.position = appender_.AssignPosition(record.mod);
  std::array<char, kRecordHeaderBytesMax> header;
  const size_t header_bytes = EncodeRecordHeader(record, header.data());
  const std::string_view bytes =
      TableFor(ColumnFamily::kCurrent,
               key.key.size() + header_bytes + record.metadata.size() + record.value.size())
          .Push(key, next_.number, Version::Kind::kValue,
                {{header.data(), header_bytes}, record.metadata, record.value})
          ->bytes();
  if (sink_) {
    EventView event;
    CHECK(MakeEventView(key.key, record, previous, &event));
    sink_(event);
  }
  if (!record.live && !appender_.CanPointTo(previous_position) &&
      !TakeRoomForDeleted(previous.size())) {
    previous = {};
    database_.NoteDropped(record.mod.main);
  }
  appender_.Append(key.key, bytes, previous, previous_position);
  if (appender_.buffered_bytes() < kBufferedEventBytesMax) return;
  WriteSegments().IgnoreError();  // The store has then failed, and Commit reports that.
  // A large deletion shares the disk with the compactions that run meanwhile.
  if (room_for_deleted_.has_value()) {
    const auto compaction =
        static_cast<int64_t>(NextCompactionBytes(database_.db(), database_.current()));
    room_for_deleted_ = std::min(*room_for_deleted_, database_.RoomForDeleted() - compaction);
  }
}

bool RocksWriter::TakeRoomForDeleted(size_t bytes) {
  if (!room_for_deleted_.has_value()) room_for_deleted_ = database_.RoomForDeleted();
  if (std::cmp_less(*room_for_deleted_, bytes)) return false;
  *room_for_deleted_ -= static_cast<int64_t>(bytes);
  return true;
}

absl::Status RocksWriter::Put(std::string_view key, std::string_view value, int64_t lease,
                              const Attributes& attributes, std::optional<KeyValue>* prev) {
  CHECK(attributes.empty() || (next_.expiry.uses_attributes && attributes.expires >= 0));
  const ModRevision mod = NextMod();
  if (prev != nullptr) prev->reset();
  const HashedKey hashed(key);
  const absl::StatusOr<bool> found = reader_.FindNewest(hashed, &previous_);
  if (!found.ok()) return found.status();
  const Record& old = previous_.record;
  // A tombstone that a compaction has passed may be gone on one member and still here on another.
  const bool existed = *found && (old.live || old.mod.main > next_.applied.compact_revision);
  const bool lives = existed && old.live;
  if (lives && prev != nullptr) {
    FillKeyValue(key, old, /*with_value=*/true, &prev->emplace());
  }
  if (!lives) database_.empty_spans().NoteCreation(key, mod.main);
  Record record;
  record.live = true;
  record.mod = mod;
  record.create_revision = lives ? old.create_revision : mod.main;
  record.version = lives ? old.version + 1 : 1;
  record.lease = lease;
  record.expires = attributes.expires;
  record.metadata = attributes.metadata;
  record.value = value;
  if (next_.live.has_value()) {
    if (lives) next_.live->Remove(key, old);
    next_.live->Add(key, record);
  }
  Schedule(key, lives ? old.expires : 0, attributes.expires);
  Attach(key, lives ? old.lease : 0, lease);
  existed ? Append(hashed, record, previous_.bytes, old.position) : Append(hashed, record, {}, 0);
  return absl::OkStatus();
}

void RocksWriter::Attach(std::string_view key, int64_t from_lease, int64_t to_lease) {
  if (from_lease == to_lease) return;
  if (from_lease != 0) {
    SetMeta(EncodeLeasePrefix(from_lease).append(key), Version::Kind::kDeletion, {});
  }
  if (to_lease != 0) {
    SetMeta(EncodeLeasePrefix(to_lease).append(key), Version::Kind::kFirstValue, {});
  }
}

void RocksWriter::Delete(const HashedKey& key, const Record& old, std::string_view previous) {
  if (next_.live.has_value()) next_.live->Remove(key.key, old);
  Attach(key.key, old.lease, 0);
  Schedule(key.key, old.expires, 0);
  Record tombstone;
  tombstone.mod = NextMod();
  Append(key, tombstone, previous, old.position);
}

absl::StatusOr<int64_t> RocksWriter::DeleteRange(std::string_view key, std::string_view range_end,
                                                 std::vector<KeyValue>* prev) {
  CHECK(open_);
  if (prev != nullptr) prev->clear();
  const auto note = [prev](std::string_view deleted, const Record& record) {
    if (prev != nullptr) {
      FillKeyValue(deleted, record, /*with_value=*/true, &prev->emplace_back());
    }
  };
  const KeySpan span = KeySpan::Of(key, range_end);
  if (span.kind == KeySpan::Kind::kSingle) {
    const HashedKey hashed(key);
    const absl::StatusOr<bool> found = reader_.FindNewest(hashed, &previous_);
    if (!found.ok()) return found.status();
    if (!*found || !previous_.record.live) return 0;
    note(key, previous_.record);
    Delete(hashed, previous_.record, previous_.bytes);
    return 1;
  }
  int64_t deleted = 0;
  RecordCursor cursor(reader_, span, kNewest);
  while (cursor.Next()) {
    note(cursor.key(), cursor.record());
    Delete(HashedKey(cursor.key()), cursor.record(), cursor.bytes());
    ++deleted;
  }
  if (!cursor.status().ok()) return cursor.status();
  return deleted;
}

absl::StatusOr<std::optional<KeyValue>> RocksWriter::Get(std::string_view key) const {
  return reader_.Get(key);
}

absl::Status RocksWriter::Range(const RangeOptions& options, RangeResult* result) const {
  // As in etcd, the open revision may be asked for by number once something was written in it.
  const ReadableRevisions readable{next_.applied.revision + (next_sub_ > 0 ? 1 : 0),
                                   next_.applied.compact_revision};
  return ReadRange(reader_, options, readable, result);
}

absl::Status RocksWriter::Compact(int64_t revision) {
  CHECK(!open_);
  if (revision <= next_.applied.compact_revision) return CompactedError();
  if (revision > next_.applied.revision) return FutureRevisionError();
  next_.applied.compact_revision = revision;
  return absl::OkStatus();
}

void RocksWriter::SkipTo(int64_t revision) {
  CHECK(!open_);
  CHECK(revision > next_.applied.revision);
  next_.applied.revision = next_.applied.compact_revision = revision;
}

std::string_view RocksWriter::MetaKey(std::string_view key) const {
  return meta_key_.assign(1, kUserMetaPrefix).append(key);
}

void RocksWriter::SetMeta(std::string_view key, Version::Kind kind, std::string_view value) {
  WriteBufferTable& table = TableFor(ColumnFamily::kMeta, 0);
  const size_t before = table.bytes();
  const Version* const version = table.Set(HashedKey(key), next_.number, kind, value);
  if (table.bytes() > before) next_.bytes += key.size() + value.size();
  if (version->older == nullptr) known_metas_.erase(base::ToAbsl(key));
}

void RocksWriter::PutMeta(std::string_view key, std::string_view value) {
  SetMeta(MetaKey(key), Version::Kind::kValue, value);
}

void RocksWriter::PutNewMeta(std::string_view key, std::string_view value) {
  SetMeta(MetaKey(key), Version::Kind::kFirstValue, value);
}

void RocksWriter::DeleteMeta(std::string_view key) {
  SetMeta(MetaKey(key), Version::Kind::kDeletion, {});
}

absl::StatusOr<std::optional<std::string>> RocksWriter::GetMeta(std::string_view key) const {
  const std::string_view meta_key = MetaKey(key);
  if (const Version* const newest =
          sight_.FindInBuffers(ColumnFamily::kMeta, HashedKey(meta_key))) {
    if (newest->kind == Version::Kind::kDeletion) return std::optional<std::string>();
    return std::optional<std::string>(newest->bytes());
  }
  if (const auto known = known_metas_.find(base::ToAbsl(meta_key)); known != known_metas_.end()) {
    return known->second;
  }
  auto found = reader_.GetMeta(key);
  if (found.ok()) KnowMeta(meta_key, *found);
  return found;
}

void RocksWriter::KnowMeta(std::string_view key, const std::optional<std::string>& value) const {
  const size_t bytes = key.size() + (value.has_value() ? value->size() : 0) + kKnownMetaOverhead;
  if (bytes > kKnownMetaBytesMax / 16) return;
  if (known_metas_bytes_ + bytes > kKnownMetaBytesMax) {
    known_metas_.clear();
    known_metas_bytes_ = 0;
  }
  known_metas_bytes_ += bytes;
  known_metas_.emplace(key, value);
}

absl::Status RocksWriter::ScanMeta(std::string_view prefix, std::string_view from,
                                   const MvccStore::MetaVisitor& visit) const {
  return reader_.ScanUserMeta(prefix, from, visit);
}

absl::Status RocksWriter::ScanRecords(std::string_view from,
                                      const std::function<bool(const KeyValueView&)>& visit) const {
  return reader_.ScanRecords(from, visit);
}

absl::Status RocksWriter::ScanLeaseKeys(int64_t lease, std::string_view from, std::string_view end,
                                        const MvccStore::KeyVisitor& visit) const {
  return reader_.ScanLeaseKeys(lease, from, end, visit);
}

absl::Status RocksWriter::WriteSegments() {
  if (absl::Status failure = database_.failure(); !failure.ok()) return failure;
  const absl::StatusOr<HistoryAppender::WriteResult> written = appender_.Write();
  if (!written.ok()) return database_.Fail(Annotate(written.status(), "cannot write the history"));
  for (const auto& [last, block] : written->blocks) {
    const HistoryKey key = EncodeHistoryKey(last);
    const std::string value = EncodeHistoryBlock(block);
    TableFor(ColumnFamily::kHistory, key.size() + value.size())
        .Push(HashedKey(AsView(key)), next_.number, Version::Kind::kValue, {value});
  }
  next_.history_end = written->end;
  return absl::OkStatus();
}

absl::Status RocksWriter::Commit(Index index, Term term) {
  CHECK(!open_);
  CHECK(index >= next_.applied.index);
  CHECK(term >= next_.applied.term);
  next_.applied.index = index;
  next_.applied.term = term;
  if (absl::Status status = WriteSegments(); !status.ok()) return status;
  if (!notes_.empty()) {
    SetMeta(EncodeNotesKey(notes_.last()), Version::Kind::kValue, notes_.Finish());
    notes_.Clear();
  }
  return Publish(FoldPipeline::Seal::kIfFull);
}

absl::Status RocksWriter::ReleaseMemory() {
  CHECK(!open_ && !written_);
  appender_.ReleaseMemory();
  std::exchange(known_metas_, {});
  known_metas_bytes_ = 0;
  if (absl::Status status = Publish(FoldPipeline::Seal::kAlways); !status.ok()) return status;
  if (absl::Status status = folds_.FoldUpTo(next_.number - 1); !status.ok()) return status;
  layers_ = folds_.buffers();
  sight_.buffers = layers_.get();
  folds_.TrimCacheSoon();
  return absl::OkStatus();
}

absl::Status RocksWriter::Publish(FoldPipeline::Seal seal) {
  previous_.pin.Reset();
  if (absl::Status status = folds_.Commit(next_, &layers_, seal); !status.ok()) return status;
  sight_.buffers = layers_.get();
  written_ = false;
  room_for_deleted_.reset();
  ++next_.number;
  return absl::OkStatus();
}

}  // namespace holdfast::storage::mvcc
