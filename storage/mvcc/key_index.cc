#include "storage/mvcc/key_index.h"

#include <array>
#include <filesystem>
#include <memory>
#include <string>
#include <system_error>

#include "base/log.h"
#include "base/strings.h"
#include "storage/mvcc/count_blocks.h"

namespace holdfast::storage::mvcc {
namespace {

constexpr size_t kRebuildBatchBytes = size_t{1} << 20;
constexpr size_t kRebuildReadBytes = size_t{1} << 20;
constexpr std::string_view kRebuildFailed = "cannot rebuild the index of keys";

std::string IndexKeyOf(std::string_view key) { return std::string(1, kKeyIndexPrefix).append(key); }

// Walks the records and the old entries side by side, and writes the differences.
class IndexRebuild {
 public:
  explicit IndexRebuild(Database& database) : database_(database) {
    rocksdb::ReadOptions options;
    options.fill_cache = false;
    options.readahead_size = kRebuildReadBytes;
    records_ = database.NewIterator(ColumnFamily::kCurrent, options);
    entries_ = database.NewIterator(ColumnFamily::kMeta, options);
  }

  absl::Status Run() {
    records_->SeekToFirst();
    entries_->Seek(IndexKeyOf(""));
    absl::Status status = ReadStatus();
    while (status.ok() && (records_->Valid() || HasEntry())) {
      status = Step();
      status.Update(ReadStatus());
      if (status.ok() && batch_.GetDataSize() >= kRebuildBatchBytes) status = Write();
    }
    return status.ok() && batch_.Count() > 0 ? Write() : status;
  }

 private:
  bool HasEntry() const { return entries_->Valid() && entries_->key()[0] == kKeyIndexPrefix; }
  absl::Status ReadStatus() const {
    return ToStatus(records_->status().ok() ? entries_->status() : records_->status(),
                    kRebuildFailed);
  }

  absl::Status Step() {
    int order = HasEntry() ? 1 : -1;  // Negative if the record's key comes first.
    if (HasEntry() && records_->Valid()) {
      order = records_->key().ToStringView().compare(entries_->key().ToStringView().substr(1));
    }
    rocksdb::Status added;
    Record record;
    if (order > 0) {
      added = batch_.Delete(database_.meta(), entries_->key());
    } else if (!DecodeRecord(records_->value().ToStringView(), &record)) {
      return DamagedData("", "a record cannot be decoded");
    } else if (order < 0 || entries_->value() != KeyIndexEntry::Of(record).Encode()) {
      added = PutKeyIndexEntry(database_, records_->key().ToStringView(), KeyIndexEntry::Of(record),
                               &batch_);
    }
    if (order >= 0) entries_->Next();
    if (order <= 0) records_->Next();
    return ToStatus(added, kRebuildFailed);
  }

  absl::Status Write() {
    absl::Status status = database_.Write(&batch_);
    batch_.Clear();
    return status;
  }

  Database& database_;
  std::unique_ptr<rocksdb::Iterator> records_;
  std::unique_ptr<rocksdb::Iterator> entries_;
  rocksdb::WriteBatch batch_;
};

// Requires as much free space as the records take, which is more than the index needs. A member
// whose disk is full must still be able to start.
absl::Status CheckSpaceForIndex(const Database& database) {
  uint64_t needed = 0;
  database.db()->GetIntProperty(database.current(), rocksdb::DB::Properties::kLiveSstFilesSize,
                                &needed);
  std::error_code error;
  const uint64_t available = std::filesystem::space(database.db()->GetName(), error).available;
  if (error || available >= needed) return absl::OkStatus();
  return absl::ResourceExhaustedError("the disk may have no room for the index of keys");
}

}  // namespace

std::string KeyIndexEntry::Encode() const {
  std::array<char, kVarintBytesMax> bytes{};
  const uint64_t number = static_cast<uint64_t>(since) << 1U | (live ? 1U : 0U);
  return {bytes.data(), EncodeVarint(number, bytes.data())};
}

absl::StatusOr<KeyIndexEntry> KeyIndexEntry::Decode(std::string_view bytes) {
  uint64_t number = 0;
  if (!TakeVarint(&bytes, &number)) return DamagedData("", "the index of keys cannot be decoded");
  return KeyIndexEntry{(number & 1U) != 0, static_cast<int64_t>(number >> 1U)};
}

rocksdb::Status PutKeyIndexEntry(const Database& database, std::string_view key,
                                 const KeyIndexEntry& entry, rocksdb::WriteBatch* batch) {
  const std::array<rocksdb::Slice, 2> key_parts = {rocksdb::Slice(&kKeyIndexPrefix, 1), key};
  const std::string bytes = entry.Encode();
  const rocksdb::Slice value(bytes);
  return batch->Put(database.meta(), rocksdb::SliceParts(key_parts.data(), 2),
                    rocksdb::SliceParts(&value, 1));
}

rocksdb::Status PutKeyIndexRevision(const Database& database, int64_t revision,
                                    rocksdb::WriteBatch* batch) {
  std::string bytes;
  base::AppendBigEndian64(bytes, static_cast<uint64_t>(revision));
  return batch->Put(database.meta(), kKeyIndexRevisionKey, bytes);
}

absl::StatusOr<int64_t> KeyIndexRevision(const Database& database,
                                         const rocksdb::Snapshot* snapshot) {
  rocksdb::ReadOptions options;
  options.snapshot = snapshot;
  std::string bytes;
  const rocksdb::Status found =
      database.db()->Get(options, database.meta(), kKeyIndexRevisionKey, &bytes);
  if (!found.ok() && !found.IsNotFound()) return ToStatus(found, "cannot read the index of keys");
  // Without a stored revision there are no entries, which is the correct index for an empty store.
  if (bytes.size() != sizeof(uint64_t)) return AppliedState().revision;
  return static_cast<int64_t>(base::ReadBigEndian64(bytes));
}

absl::Status OpenKeyIndex(Database& database, int64_t revision) {
  const absl::StatusOr<int64_t> reached = KeyIndexRevision(database, nullptr);
  if (!reached.ok()) return reached.status();
  if (*reached != revision) {
    if (absl::Status status = CheckSpaceForIndex(database); !status.ok()) return status;
    LOG_INFO("building the index of keys, which reads the whole store once");
    absl::Status status = IndexRebuild(database).Run();
    if (status.ok()) status = RebuildCountBlocks(database);
    // Store the revision last, so that an interrupted rebuild is repeated.
    rocksdb::WriteBatch batch;
    status.Update(ToStatus(PutKeyIndexRevision(database, revision, &batch), kRebuildFailed));
    if (status.ok()) status = database.Write(&batch);
    if (!status.ok()) return status;
  }
  database.EnableKeyIndex();
  return absl::OkStatus();
}

}  // namespace holdfast::storage::mvcc
