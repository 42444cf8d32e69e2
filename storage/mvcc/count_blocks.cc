#include "storage/mvcc/count_blocks.h"

#include <algorithm>
#include <array>

#include "storage/mvcc/key_index.h"
#include "storage/mvcc/mvcc_codec.h"

namespace holdfast::storage::mvcc {
namespace {

constexpr std::string_view kBlocksFailed = "cannot update the counts of keys";

absl::Status PutBlock(const Database& database, std::string_view begin, const CountBlock& block,
                      rocksdb::WriteBatch* batch) {
  const std::string key = std::string(1, kCountBlockPrefix).append(begin);
  return ToStatus(batch->Put(database.meta(), key, block.Encode()), kBlocksFailed);
}

// Recounts [begin, end) into blocks of half the maximum size. The first block has the key `begin`.
absl::Status PutNewBlocks(const Database& database, PrefixCursor& entries, std::string begin,
                          const std::optional<std::string>& end, rocksdb::WriteBatch* batch) {
  CountBlock block;
  for (entries.Seek(begin); entries.Valid() && (!end || entries.key() < *end); entries.Next()) {
    if (block.entries == CountBlock::kEntriesMax / 2) {
      if (absl::Status put = PutBlock(database, begin, block, batch); !put.ok()) return put;
      begin = entries.key();
      block = {};
    }
    const absl::StatusOr<KeyIndexEntry> entry = KeyIndexEntry::Decode(entries.value());
    if (!entry.ok()) return entry.status();
    block.live += entry->live ? 1 : 0;
    ++block.entries;
    block.changed_at = std::max(block.changed_at, entry->since);
  }
  return entries.status().ok() ? PutBlock(database, begin, block, batch) : entries.status();
}

}  // namespace

std::string CountBlock::Encode() const {
  std::array<char, 3 * kVarintBytesMax> bytes{};
  size_t size = 0;
  for (const uint64_t number : {live, entries, static_cast<uint64_t>(changed_at)}) {
    size += EncodeVarint(number, &bytes[size]);
  }
  return {bytes.data(), size};
}

std::optional<CountBlock> CountBlock::Decode(std::string_view bytes) {
  CountBlock block;
  uint64_t revision = 0;
  if (!TakeVarint(&bytes, &block.live) || !TakeVarint(&bytes, &block.entries) ||
      !TakeVarint(&bytes, &revision)) {
    return std::nullopt;
  }
  block.changed_at = static_cast<int64_t>(revision);
  return block;
}

PrefixCursor::PrefixCursor(const Database& database, const rocksdb::Snapshot* snapshot, char prefix)
    : prefix_(prefix), next_prefix_(static_cast<char>(prefix + 1)) {
  rocksdb::ReadOptions options;
  options.snapshot = snapshot;
  options.iterate_lower_bound = &lower_;
  options.iterate_upper_bound = &upper_;
  it_ = database.NewIterator(ColumnFamily::kMeta, options);
}

BlockCursor::BlockCursor(const Database& database, const rocksdb::Snapshot* snapshot)
    : following_(database, snapshot, kCountBlockPrefix) {}

absl::Status BlockCursor::Seek(std::string_view key) {
  following_.SeekBack(key);
  if (following_.Valid()) return Next();
  if (!following_.status().ok()) return following_.status();
  begin_.clear();
  block_ = {};
  following_.Seek("");
  return following_.status();
}

absl::Status BlockCursor::Next() {
  const std::optional<CountBlock> block = CountBlock::Decode(following_.value());
  if (!block.has_value()) return DamagedData("", "a count of keys cannot be decoded");
  begin_ = following_.key();
  block_ = *block;
  following_.Next();
  return following_.status();
}

std::optional<std::string_view> BlockCursor::end() const {
  return following_.Valid() ? std::optional(following_.key()) : std::nullopt;
}

absl::Status BlockUpdate::Add(std::string_view key, bool existed, bool exists, int64_t revision) {
  const auto end = blocks_.has_value() ? blocks_->end() : std::nullopt;
  if (!blocks_.has_value() || (end.has_value() && key >= *end)) {
    if (absl::Status status = Finish(); !status.ok()) return status;
    if (!blocks_.has_value()) blocks_.emplace(database_, nullptr);
    if (absl::Status status = blocks_->Seek(key); !status.ok()) return status;
  }
  CountBlock& block = blocks_->block();
  block.live = block.live + (exists ? 1 : 0) - (existed ? 1 : 0);
  block.entries += existed ? 0 : 1;
  block.changed_at = std::max(block.changed_at, revision);
  return absl::OkStatus();
}

absl::Status BlockUpdate::Finish() {
  if (!blocks_.has_value()) return absl::OkStatus();
  if (blocks_->block().entries > CountBlock::kEntriesMax) {
    too_large_.push_back({blocks_->begin(), std::optional<std::string>(blocks_->end())});
  }
  return PutBlock(database_, blocks_->begin(), blocks_->block(), batch_);
}

absl::Status BlockUpdate::SplitLargeBlocks() {
  if (too_large_.empty()) return absl::OkStatus();
  PrefixCursor entries(database_, nullptr, kKeyIndexPrefix);
  rocksdb::WriteBatch batch;
  for (const Span& span : too_large_) {
    absl::Status status = PutNewBlocks(database_, entries, span.begin, span.end, &batch);
    if (!status.ok()) return status;
  }
  return database_.Write(&batch);
}

absl::Status RebuildCountBlocks(Database& database) {
  rocksdb::WriteBatch batch;
  PrefixCursor old(database, nullptr, kCountBlockPrefix);
  absl::Status status;
  for (old.Seek(""); old.Valid(); old.Next()) {
    status.Update(ToStatus(batch.Delete(database.meta(), old.Prefixed(old.key())), kBlocksFailed));
  }
  status.Update(old.status());
  PrefixCursor entries(database, nullptr, kKeyIndexPrefix);
  if (status.ok()) status = PutNewBlocks(database, entries, "", std::nullopt, &batch);
  return status.ok() ? database.Write(&batch) : status;
}

}  // namespace holdfast::storage::mvcc
