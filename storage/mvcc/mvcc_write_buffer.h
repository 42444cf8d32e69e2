// An in-memory write buffer, which holds the store's commits until they are written to RocksDB in
// one batch (a "fold", Store F1). It has a table of keys for each column family. Each key has a
// list of the versions that were written to it, newest first. A hash table finds a key, and a skip
// list keeps the keys in order, with one node per key however often it is written.
//
// Each version carries the number of its commit, and a reader skips versions newer than the commit
// that it reads. So the writer puts uncommitted versions into the same table, and a commit copies
// nothing.
//
// One writer and any number of readers may use a buffer concurrently, without locks. Nothing is
// freed or moved until the buffer is destroyed.
#pragma once

#include <array>
#include <atomic>
#include <cstddef>
#include <cstdint>
#include <initializer_list>
#include <memory>
#include <string_view>
#include <vector>

#include "absl/types/span.h"

namespace holdfast::storage::mvcc {

// Numbers the commits since the store was opened, starting at 1.
using CommitNumber = uint64_t;
// The writer reads at this commit number, so that it also sees its uncommitted versions.
inline constexpr CommitNumber kEveryCommit = UINT64_MAX;

// The store's RocksDB column families: the newest record of each key, the history of events (or its
// index), and all other state.
enum class ColumnFamily : uint8_t { kCurrent, kHistory, kMeta };

// A key with its hash, which is computed once for all the tables that the key is looked up in.
struct HashedKey {
  explicit HashedKey(std::string_view key);
  std::string_view key;
  size_t hash;
};

// A bump allocator that frees its memory only when it is destroyed.
class Arena {
 public:
  // The result is aligned to eight bytes.
  char* Allocate(size_t bytes);
  size_t bytes() const { return bytes_; }

 private:
  static constexpr size_t kBlockBytes = size_t{64} << 10;
  static constexpr size_t kAlignment = 8;

  std::vector<std::unique_ptr<char[]>> blocks_;
  char* free_ = nullptr;
  size_t free_bytes_ = 0;
  size_t bytes_ = 0;
};

// One value or deletion of a key. The value's bytes directly follow this struct in memory.
struct Version {
  enum class Kind : uint8_t {
    kValue,
    // The key had no value before. If it is deleted again before the fold, nothing is written to
    // RocksDB.
    kFirstValue,
    kDeletion,
  };

  Version* older = nullptr;
  CommitNumber commit = 0;
  uint32_t size = 0;  // The length of the value in bytes.
  Kind kind = Kind::kValue;

  std::string_view bytes() const { return {reinterpret_cast<const char*>(this + 1), size}; }
  // Returns the value's bytes for writing.
  char* memory() { return reinterpret_cast<char*>(this + 1); }
};

// The keys and versions of one column family in a write buffer.
class WriteBufferTable {
 public:
  // One key with its versions.
  class Node {
   public:
    std::string_view key() const { return key_; }
    // Returns the newest version at or before `commit`, or null if there is none.
    const Version* At(CommitNumber commit) const {
      const Version* version = newest_.load(std::memory_order_acquire);
      while (version != nullptr && version->commit > commit) version = version->older;
      return version;
    }
    // Prefetches the start of the newest version into the CPU cache.
    void Prefetch() const;
    // Returns the next node in key order, or null after the last one.
    const Node* Next() const { return next_[0].load(std::memory_order_acquire); }

   private:
    friend class WriteBufferTable;
    std::atomic<Version*> newest_ = nullptr;
    std::string_view key_;
    std::atomic<Node*>* next_ = nullptr;  // One link for each skip list level of this node.
  };

  WriteBufferTable();
  WriteBufferTable(const WriteBufferTable&) = delete;
  WriteBufferTable& operator=(const WriteBufferTable&) = delete;

  // These find `key` itself, the first key at or after it, and the last key before it. Each returns
  // null if there is none.
  const Node* Find(const HashedKey& key) const;
  const Node* FirstFrom(std::string_view key) const;
  const Node* LastBefore(std::string_view key) const;
  // Prefetches these keys and their newest versions into the CPU cache, all at once. It is meant
  // for a few dozen keys.
  void Prefetch(absl::Span<const HashedKey> keys) const;

  // Only the writer may call the methods from here on.
  //
  // Adds a new newest version, whose value is a copy of the concatenated `parts`, and returns it.
  // REQUIRES: `commit` is the commit in progress.
  const Version* Push(const HashedKey& key, CommitNumber commit, Version::Kind kind,
                      std::initializer_list<std::string_view> parts);
  // Like Push(), for keys where only the last version of a commit matters. It may overwrite the
  // previous version of the same commit in place.
  const Version* Set(const HashedKey& key, CommitNumber commit, Version::Kind kind,
                     std::string_view bytes);
  // Discards everything that was written for `commit`.
  void Abandon(CommitNumber commit);
  // Returns the memory of the keys and versions, without the hash tables.
  size_t bytes() const { return nodes_.bytes() + versions_.bytes(); }

 private:
  // A quarter of the nodes of each level are also in the next.
  static constexpr size_t kHeightMax = 12;
  static constexpr size_t kSlotsMin = 64;

  struct Slot {
    std::atomic<Node*> node = nullptr;
    size_t hash = 0;  // Written once, before `node`.
  };
  // A hash table with open addressing. Its size is a power of two, and it is at most half full.
  using Slots = std::vector<Slot>;
  using Path = std::array<Node*, kHeightMax>;

  Node* Lookup(const HashedKey& key) const;
  // Sets `path` to the last node before `key` on each level, or to head_ if there is none.
  void Descend(std::string_view key, Path* path) const;
  Node* NewNode(std::string_view key, size_t height);
  Node* FindOrAdd(const HashedKey& key);
  void AddToHashTable(Node* node, size_t hash);
  const Version* PushOn(Node* node, CommitNumber commit, Version::Kind kind,
                        std::initializer_list<std::string_view> parts);

  Arena nodes_;  // Separate from the values, so that a search touches little memory.
  Arena versions_;
  Node* const head_;
  // The path to just after the last added key, where the next key often belongs.
  Path last_added_{};
  size_t keys_ = 0;
  // Old, smaller hash tables are kept, because a reader may still use one. It has all the keys that
  // this reader may see.
  std::vector<std::unique_ptr<Slots>> all_slots_;
  std::atomic<Slots*> slots_ = nullptr;
};

// One write buffer, with a table for each column family.
class WriteBuffer {
 public:
  WriteBufferTable& operator[](ColumnFamily family) { return tables_[static_cast<size_t>(family)]; }
  const WriteBufferTable& operator[](ColumnFamily family) const {
    return tables_[static_cast<size_t>(family)];
  }

  // Discards everything that was written for `commit`. Only the writer may call it.
  void Abandon(CommitNumber commit);
  // Returns the memory of its keys and versions. Only the writer may call it.
  size_t bytes() const;

 private:
  std::array<WriteBufferTable, 3> tables_;
};

// Newest first. The writer writes to the first one.
using WriteBuffers = std::vector<std::shared_ptr<WriteBuffer>>;

}  // namespace holdfast::storage::mvcc
