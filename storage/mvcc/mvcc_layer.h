// The commits that RocksDB has not got yet (Store F1): for each column family a table of keys, each
// with the versions that were written of it, newest first. A key is found by its hash, and stands
// in a skip list once, however often it is written.
//
// A version carries the number of its commit. A reader passes over those above his own, so the
// writer puts what he has not committed into the same table, and a commit copies nothing.
//
// Threads: one writer, and any number of readers beside him, without locks. Nothing is freed or
// moved before the layer goes.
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

// Counts the commits since the store was opened, from 1.
using CommitNumber = uint64_t;
// The writer's sight: also what he has not committed.
inline constexpr CommitNumber kEveryCommit = UINT64_MAX;

enum class Family : uint8_t { kCurrent, kHistory, kMeta };

// Hashed once for all the tables that it is looked up in.
struct HashedKey {
  explicit HashedKey(std::string_view key);
  std::string_view key;
  size_t hash;
};

class Arena {
 public:
  // Eight byte alignment.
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

// Its bytes lie right behind it.
struct Version {
  enum class Kind : uint8_t {
    kValue,
    kFirstValue,  // of a key that had none: if it is deleted before the fold, nothing is written
    kDeletion,
  };

  Version* older = nullptr;
  CommitNumber commit = 0;
  uint32_t size = 0;
  Kind kind = Kind::kValue;

  std::string_view bytes() const { return {reinterpret_cast<const char*>(this + 1), size}; }
  char* memory() { return reinterpret_cast<char*>(this + 1); }
};

class LayerTable {
 public:
  class Node {
   public:
    std::string_view key() const { return key_; }
    // The newest version up to that commit; null: none.
    const Version* At(CommitNumber commit) const {
      const Version* version = newest_.load(std::memory_order_acquire);
      while (version != nullptr && version->commit > commit) version = version->older;
      return version;
    }
    // Asks the CPU for the start of the newest version.
    void Prefetch() const;
    const Node* Next() const { return next_[0].load(std::memory_order_acquire); }

   private:
    friend class LayerTable;
    std::atomic<Version*> newest_ = nullptr;
    std::string_view key_;
    std::atomic<Node*>* next_ = nullptr;  // one for each level that it stands in
  };

  LayerTable();
  LayerTable(const LayerTable&) = delete;
  LayerTable& operator=(const LayerTable&) = delete;

  // Each: null if there is none.
  const Node* Find(const HashedKey& key) const;
  const Node* FirstFrom(std::string_view key) const;
  const Node* LastBefore(std::string_view key) const;
  // Loads these keys and their newest versions into the CPU's cache, all at once. For a few dozen.
  void Prefetch(absl::Span<const HashedKey> keys) const;

  // The rest is the writer's. A new newest version, of these parts together.
  // REQUIRES: `commit` is the one under way.
  const Version* Push(const HashedKey& key, CommitNumber commit, Version::Kind kind,
                      std::initializer_list<std::string_view> parts);
  // The same where only the last version of a commit counts: it may take the room of the one
  // before.
  const Version* Set(const HashedKey& key, CommitNumber commit, Version::Kind kind,
                     std::string_view bytes);
  // Takes back all that was written for this commit.
  void Abandon(CommitNumber commit);
  size_t bytes() const { return nodes_.bytes() + versions_.bytes(); }

 private:
  static constexpr size_t kHeightMax = 12;  // a quarter of the nodes of one level stand in the next
  static constexpr size_t kSlotsMin = 64;

  struct Slot {
    std::atomic<Node*> node = nullptr;
    size_t hash = 0;  // written before `node`, once
  };
  using Slots = std::vector<Slot>;  // open addressing; a power of two, at most half of them taken
  using Path = std::array<Node*, kHeightMax>;

  Node* Lookup(const HashedKey& key) const;
  // The last node of each level below `key`; head_ if there is none.
  void Descend(std::string_view key, Path* path) const;
  Node* NewNode(std::string_view key, size_t height);
  Node* FindOrAdd(const HashedKey& key);
  void Index(Node* node, size_t hash);
  const Version* PushOn(Node* node, CommitNumber commit, Version::Kind kind,
                        std::initializer_list<std::string_view> parts);

  Arena nodes_;  // apart from the values: a search stays within little memory
  Arena versions_;
  Node* const head_;
  Path last_added_{};  // leads to the place behind it, where the next key often belongs
  size_t keys_ = 0;
  // A reader may still be in a smaller one, which has all the keys that he may see.
  std::vector<std::unique_ptr<Slots>> all_slots_;
  std::atomic<Slots*> slots_ = nullptr;
};

class Layer {
 public:
  LayerTable& operator[](Family family) { return tables_[static_cast<size_t>(family)]; }
  const LayerTable& operator[](Family family) const { return tables_[static_cast<size_t>(family)]; }

  // The writer's.
  void Abandon(CommitNumber commit);
  size_t bytes() const;

 private:
  std::array<LayerTable, 3> tables_;
};

// Newest first; the first is the one that is written to.
using Layers = std::vector<std::shared_ptr<Layer>>;

}  // namespace holdfast::storage::mvcc
