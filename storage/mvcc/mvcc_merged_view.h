// Reads the store's three column families as of one commit (Store F2). Recent commits are in
// in-memory write buffers until a "fold" writes them to RocksDB. So a read looks in the buffers
// first, and falls back to RocksDB for keys that they do not have.
//
// A MergedView is thread-safe. Only one thread at a time may use a cursor.
#pragma once

#include <cstdint>
#include <memory>
#include <optional>
#include <string_view>

#include <rocksdb/iterator.h>
#include <rocksdb/options.h>
#include <rocksdb/slice.h>

#include "absl/container/inlined_vector.h"
#include "absl/status/statusor.h"
#include "storage/mvcc/mvcc_database.h"
#include "storage/mvcc/mvcc_write_buffer.h"

namespace holdfast::storage::mvcc {

// The data of one commit: a RocksDB snapshot and the write buffers on top of it. Everything that it
// points to must outlive it.
struct MergedView {
  const Database* database = nullptr;
  // A snapshot of a commit after which `buffers` has every write. It is null for the writer, whose
  // buffers cover whatever a fold may add to RocksDB.
  const rocksdb::Snapshot* snapshot = nullptr;
  const WriteBuffers* buffers = nullptr;
  // Versions of later commits are invisible. The default also shows uncommitted versions.
  CommitNumber commit = kEveryCommit;

  // Returns the options for reading RocksDB at `snapshot`.
  rocksdb::ReadOptions options() const;
  // Returns the key's newest visible version in the buffers, or null if RocksDB must be asked. The
  // version may be a deletion.
  const Version* FindInBuffers(ColumnFamily family, const HashedKey& key) const;
  // Returns the key's value, or nullopt if it has none. The bytes are in a write buffer or in
  // `pin`.
  absl::StatusOr<std::optional<std::string_view>> Get(ColumnFamily family, std::string_view key,
                                                      rocksdb::PinnableSlice* pin) const;
};

// Iterates over the keys of one column family in [begin, end), forward or backward. Between two
// steps, the writer may add versions to keys that the cursor has already reached. A new cursor is
// not valid until Seek() or SeekBack().
class ColumnFamilyCursor {
 public:
  // kCached reads through RocksDB's block cache. kBulk reads table files in large chunks, and
  // leaves the block cache to other readers.
  enum class Access { kCached, kBulk };

  // An empty `end` means no upper bound. All arguments must outlive this object.
  ColumnFamilyCursor(const MergedView& view, ColumnFamily family, std::string_view begin,
                     std::string_view end, Access access = Access::kCached);
  ColumnFamilyCursor(const ColumnFamilyCursor&) = delete;
  ColumnFamilyCursor& operator=(const ColumnFamilyCursor&) = delete;

  // Moves to the first key at or after `key`. Step() then moves forward. REQUIRES: `key` is not
  // before `begin`.
  void Seek(std::string_view key);
  // Moves to the last key at or before `key`. Step() then moves backward. REQUIRES: `key` is before
  // `end`.
  void SeekBack(std::string_view key);
  void Step();

  // Returns false at the end and on an error. status() distinguishes the two.
  bool Valid() const { return valid_; }
  rocksdb::Status status() const { return base_->status(); }
  // The key and the value are valid until the cursor moves.
  std::string_view key() const { return key_; }
  std::string_view value() const {
    return in_buffer() ? version_->bytes() : base_->value().ToStringView();
  }
  // Returns whether the current value comes from a write buffer instead of RocksDB.
  bool in_buffer() const { return version_ != nullptr; }

 private:
  // The cursor's position in one write buffer.
  struct Head {
    const WriteBufferTable* table = nullptr;
    // Null at the end. Otherwise it has a version that the view can see.
    const WriteBufferTable::Node* node = nullptr;
    const Version* version = nullptr;
  };

  const WriteBufferTable::Node* NextNode(const Head& head) const;
  // Moves `head` to `node`, or to the first node after it that the view can see.
  void MoveHead(Head* head, const WriteBufferTable::Node* node) const;
  // Moves to the nearest key that is not deleted.
  void FindLiveKey();
  void SkipCurrentKey();

  const CommitNumber commit_;
  const rocksdb::Slice begin_;
  const rocksdb::Slice end_;
  std::unique_ptr<rocksdb::Iterator> base_;
  absl::InlinedVector<Head, 4> heads_;  // Oldest buffer first.
  bool forward_ = true;
  bool valid_ = false;
  bool base_at_key_ = false;
  std::string_view key_;
  const Version* version_ = nullptr;  // Null if the value comes from RocksDB.
};

}  // namespace holdfast::storage::mvcc
