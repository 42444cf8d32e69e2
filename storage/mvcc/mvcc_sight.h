// The three column families as of one commit (Store F2): what the layers say of a key, and where
// they say nothing, what RocksDB does.
//
// Threads: a Sight any; a cursor one at a time.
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
#include "storage/mvcc/mvcc_layer.h"

namespace holdfast::storage::mvcc {

// What is pointed at outlives it.
struct Sight {
  const Database* database = nullptr;
  // Of a commit that the layers reach back to. Null for the writer, whose layers cover whatever a
  // fold may bring.
  const rocksdb::Snapshot* snapshot = nullptr;
  const Layers* layers = nullptr;
  CommitNumber commit = kEveryCommit;

  rocksdb::ReadOptions options() const;
  // Null: RocksDB has to be asked.
  const Version* FindInLayers(Family family, const HashedKey& key) const;
  // nullopt: there is none. The bytes lie in a layer, or in `pin`.
  absl::StatusOr<std::optional<std::string_view>> Get(Family family, std::string_view key,
                                                      rocksdb::PinnableSlice* pin) const;
};

// The keys of one family in [begin, end), in their order or against it. The writer may add versions
// between two steps, at keys that the cursor has reached.
class FamilyCursor {
 public:
  // kBulk reads table files in large pieces, and leaves the block cache to other readers.
  enum class Access { kCached, kBulk };

  // `end` empty: none. All arguments outlive this.
  FamilyCursor(const Sight& sight, Family family, std::string_view begin, std::string_view end,
               Access access = Access::kCached);
  FamilyCursor(const FamilyCursor&) = delete;
  FamilyCursor& operator=(const FamilyCursor&) = delete;

  // To the first key from this one on; Step then goes up. REQUIRES: it is not below `begin`.
  void Seek(std::string_view key);
  // To the last key up to this one; Step then goes down. REQUIRES: it is below `end`.
  void SeekBack(std::string_view key);
  void Step();

  // False at the end, or on an error: see status().
  bool Valid() const { return valid_; }
  rocksdb::Status status() const { return base_->status(); }
  // Valid until it moves.
  std::string_view key() const { return key_; }
  std::string_view value() const {
    return in_layer() ? version_->bytes() : base_->value().ToStringView();
  }
  bool in_layer() const { return version_ != nullptr; }

 private:
  struct Head {
    const LayerTable* table = nullptr;
    const LayerTable::Node* node = nullptr;  // null: nothing more; else one that the sight has
    const Version* version = nullptr;
  };

  const LayerTable::Node* Behind(const Head& head) const;
  // To this node, or the first behind it that the sight has.
  void Place(Head* head, const LayerTable::Node* node) const;
  // To the nearest key that is not deleted.
  void Settle();
  void LeaveKey();

  const CommitNumber commit_;
  const rocksdb::Slice begin_;
  const rocksdb::Slice end_;
  std::unique_ptr<rocksdb::Iterator> base_;
  absl::InlinedVector<Head, 4> heads_;  // oldest first
  bool up_ = true;
  bool valid_ = false;
  bool base_at_key_ = false;
  std::string_view key_;
  const Version* version_ = nullptr;  // null: RocksDB's counts
};

}  // namespace holdfast::storage::mvcc
