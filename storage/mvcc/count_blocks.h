// Stores the number of keys for each block of a few hundred consecutive keys in RocksDB (Store K2).
// Counting a range adds up its blocks, and reads the index of keys (key_index.h) only at the two
// ends. The blocks are in the column family `meta`:
//
//   kCountBlockPrefix ('\5') + the block's first key -> live keys, entries, changed_at (varints)
//
// A block extends to the start of the next one. Keys before the first block belong to a block that
// starts at the empty key.
#pragma once

#include <cstdint>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include <rocksdb/iterator.h>
#include <rocksdb/write_batch.h>

#include "absl/status/status.h"
#include "storage/mvcc/mvcc_database.h"

namespace holdfast::storage::mvcc {

struct CountBlock {
  // A block whose `entries` exceeds this size is split into blocks of half this size.
  static constexpr uint64_t kEntriesMax = 512;

  uint64_t live = 0;       // The keys that exist.
  uint64_t entries = 0;    // Index entries, including deleted keys. May be too high.
  int64_t changed_at = 0;  // `live` is correct from this revision on.

  std::string Encode() const;
  // Returns nullopt if `bytes` is malformed.
  static std::optional<CountBlock> Decode(std::string_view bytes);
};

// Iterates over the keys in the column family `meta` that start with the byte `prefix`. Keys are
// passed and returned without that byte.
class PrefixCursor {
 public:
  // `snapshot` may be null, to read the latest state. Seek before reading.
  PrefixCursor(const Database& database, const rocksdb::Snapshot* snapshot, char prefix);
  PrefixCursor(const PrefixCursor&) = delete;
  PrefixCursor& operator=(const PrefixCursor&) = delete;

  void Seek(std::string_view key) { it_->Seek(Prefixed(key)); }
  // Moves to the last key at or before `key`.
  void SeekBack(std::string_view key) { it_->SeekForPrev(Prefixed(key)); }
  void Next() { it_->Next(); }
  bool Valid() const { return it_->Valid(); }
  absl::Status status() const { return ToStatus(it_->status(), "cannot read the index of keys"); }
  std::string_view key() const { return it_->key().ToStringView().substr(1); }
  std::string_view value() const { return it_->value().ToStringView(); }
  // Returns `key` as RocksDB stores it, with the prefix byte.
  std::string Prefixed(std::string_view key) const { return std::string(1, prefix_).append(key); }

 private:
  const char prefix_;
  const char next_prefix_;
  const rocksdb::Slice lower_{&prefix_, 1};
  const rocksdb::Slice upper_{&next_prefix_, 1};
  std::unique_ptr<rocksdb::Iterator> it_;
};

// Walks the blocks in key order.
class BlockCursor {
 public:
  // `snapshot` may be null, to read the latest state. Call Seek first.
  BlockCursor(const Database& database, const rocksdb::Snapshot* snapshot);

  // Moves to the block that contains `key`.
  absl::Status Seek(std::string_view key);
  // Moves to the next block. REQUIRES: end() has a value.
  absl::Status Next();

  // Returns the key at which the current block starts.
  const std::string& begin() const { return begin_; }
  // Returns the start of the next block, or nullopt for the last block.
  std::optional<std::string_view> end() const;
  // Returns a copy of the current block that the cursor holds. Changing it writes nothing.
  CountBlock& block() { return block_; }

 private:
  PrefixCursor following_;
  std::string begin_;
  CountBlock block_;
};

// Updates the blocks during one fold, which writes a write buffer (recent commits that the store
// holds in memory) into RocksDB as one batch. Only the folding thread may use it.
class BlockUpdate {
 public:
  // Both arguments must outlive this object.
  BlockUpdate(Database& database, rocksdb::WriteBatch* batch)
      : database_(database), batch_(batch) {}

  // Call this for each key that was created or deleted, in key order. `revision` is that of the
  // key's last creation or deletion. `existed` and `exists` say whether the key is live before and
  // after the fold.
  absl::Status Add(std::string_view key, bool existed, bool exists, int64_t revision);
  // Adds the last changed block to the batch. Call it before the batch is written.
  absl::Status Finish();
  // Splits the changed blocks that exceed kEntriesMax, in a write of its own. Call it after the
  // batch is written. A block that a crash leaves too large is still correct.
  absl::Status SplitLargeBlocks();

 private:
  struct Span {
    std::string begin;
    std::optional<std::string> end;
  };

  Database& database_;
  rocksdb::WriteBatch* const batch_;
  std::optional<BlockCursor> blocks_;  // At the block that is being changed.
  std::vector<Span> too_large_;
};

// Replaces all blocks with new ones that are computed from the index of keys.
absl::Status RebuildCountBlocks(Database& database);

}  // namespace holdfast::storage::mvcc
