// MvccStore::Writer: puts the effect of log entries into the newest layer, where nobody else sees
// it before the commit. Events go to the appender.
#pragma once

#include <cstdint>
#include <functional>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "absl/container/flat_hash_map.h"
#include "absl/status/status.h"
#include "absl/status/statusor.h"
#include "storage/mvcc/history_appender.h"
#include "storage/mvcc/mvcc_codec.h"
#include "storage/mvcc/mvcc_database.h"
#include "storage/mvcc/mvcc_folds.h"
#include "storage/mvcc/mvcc_notes.h"
#include "storage/mvcc/mvcc_reader.h"
#include "storage/mvcc/mvcc_store.h"

namespace holdfast::storage::mvcc {

class RocksWriter : public MvccStore::Writer {
 public:
  // Both outlive the writer's last use.
  RocksWriter(Database& database, FoldPipeline& folds);
  ~RocksWriter() override;
  RocksWriter(const RocksWriter&) = delete;
  RocksWriter& operator=(const RocksWriter&) = delete;

  int64_t revision() const override { return next_.applied.revision; }
  int64_t compact_revision() const override { return next_.applied.compact_revision; }
  void BeginRevision() override;
  bool EndRevision() override;
  void NoteRevisions(int64_t since, std::string_view note) override;
  void UseAttributes() override { next_.expiry.uses_attributes = true; }
  const ExpiryState& expiry() const override { return next_.expiry; }
  void Prefetch(absl::Span<const std::string_view> keys) override;
  absl::Status Put(std::string_view key, std::string_view value, int64_t lease,
                   const Attributes& attributes, std::optional<KeyValue>* prev) override;
  absl::StatusOr<int64_t> Expire(int64_t until, size_t max_keys, size_t max_bytes) override;
  absl::StatusOr<int64_t> DeleteRange(std::string_view key, std::string_view range_end,
                                      std::vector<KeyValue>* prev) override;
  absl::StatusOr<std::optional<KeyValue>> Get(std::string_view key) const override;
  absl::Status Range(const RangeOptions& options, RangeResult* result) const override;
  absl::Status Compact(int64_t revision) override;
  void SkipTo(int64_t revision) override;
  void PutMeta(std::string_view key, std::string_view value) override;
  void PutNewMeta(std::string_view key, std::string_view value) override;
  void DeleteMeta(std::string_view key) override;
  absl::StatusOr<std::optional<std::string>> GetMeta(std::string_view key) const override;
  absl::Status ScanMeta(std::string_view prefix, std::string_view from,
                        const MvccStore::MetaVisitor& visit) const override;
  absl::Status ScanRecords(std::string_view from,
                           const std::function<bool(const KeyValueView&)>& visit) const override;
  absl::Status ScanLeaseKeys(int64_t lease, std::string_view from, std::string_view end,
                             const MvccStore::KeyVisitor& visit) const override;
  void SetEventSink(EventSink sink) override { sink_ = std::move(sink); }
  absl::Status Commit(Index index, Term term) override;
  absl::Status ReleaseMemory() override;

 private:
  absl::Status Publish(FoldPipeline::Seal seal);
  // The place of the next event in the open revision.
  ModRevision NextMod();
  // The newest layer's table, for a version of so many bytes.
  WriteBufferTable& TableFor(ColumnFamily family, size_t bytes);
  // Enters one event of `key`: record and history. `previous`: its encoded record before, or
  // empty; `previous_position`: that one's.
  void Append(const HashedKey& key, Record record, std::string_view previous,
              uint64_t previous_position);
  // Takes the room for a copy of a deleted record. False: there is none (Store S8).
  bool TakeRoomForDeleted(size_t bytes);
  // Writes the events to their files, and their blocks to the layer.
  absl::Status WriteSegments();
  void Delete(const HashedKey& key, const Record& old, std::string_view previous);
  // Moves `key` from one lease to another; 0: none.
  void Attach(std::string_view key, int64_t from_lease, int64_t to_lease);
  // Moves `key` in the expiry index from one second to another; 0: none.
  void Schedule(std::string_view key, int64_t from_second, int64_t to_second);
  // Valid until the next call.
  std::string_view MetaKey(std::string_view key) const;
  // `key`: of the meta family, prefix byte included.
  void SetMeta(std::string_view key, Version::Kind kind, std::string_view value);
  void KnowMeta(std::string_view key, const std::optional<std::string>& value) const;

  Database& database_;
  FoldPipeline& folds_;
  CommitState next_;  // what the next Commit would publish, but for index and term
  std::shared_ptr<const WriteBuffers> layers_;
  MergedView sight_;       // of layers_
  bool written_ = false;   // to the layer, since the last commit
  bool open_ = false;      // between BeginRevision and EndRevision
  uint32_t next_sub_ = 0;  // of the open revision; 0: nothing written in it
  NoteRuns notes_;
  std::optional<int64_t> room_for_deleted_;  // what is left in this commit; nullopt: not asked yet
  HistoryAppender appender_;
  // What the database holds of meta records that were asked for, so that the next batch need not
  // look for them again. One that enters a layer leaves this. Emptied when it is full.
  mutable absl::flat_hash_map<std::string, std::optional<std::string>> known_metas_;
  mutable size_t known_metas_bytes_ = 0;
  // The expiry index has no entry below this one. A scan that began earlier would have to step over
  // every entry that was deleted.
  std::string expiry_cursor_;
  EventSink sink_;
  RecordReader reader_;
  FoundRecord previous_;          // scratch of Put
  mutable std::string meta_key_;  // scratch of MetaKey
};

}  // namespace holdfast::storage::mvcc
