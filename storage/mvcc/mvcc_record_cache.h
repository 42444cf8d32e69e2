// What RocksDB holds of the keys that were read or folded last, for readers and for the writer: a
// lookup there (memtables, filters, index and data blocks, each found through a cache of its own)
// costs several microseconds, one here a tenth of that.
//
// Why it is right. An entry is a key's record as of the newest fold, or of the one under way. Who
// asks has found nothing in his layers; so the entry answers him exactly if its record is not
// younger than his view. A fold puts its records in (Store) before anybody goes without its layer.
// What a reader brings is taken only if his view has all that folds have brought to the entry's
// shard (Offer): so nothing old can come in behind a fold's back.
// A tombstone that a compaction removes may live on here: it says no less than its absence.
//
// Memory: `max_bytes` at most, with the overhead of an entry counted as kEntryOverhead; who was not
// used for longest goes, roughly (CLOCK). A record larger than kRecordBytesMax is not kept.
// Threads: Find, Offer and DropUnread any; Store one at a time.
#pragma once

#include <array>
#include <cstddef>
#include <cstdint>
#include <memory>
#include <string>
#include <string_view>
#include <vector>

#include "absl/base/thread_annotations.h"
#include "absl/container/flat_hash_set.h"
#include "absl/synchronization/mutex.h"
#include "storage/mvcc/mvcc_write_buffer.h"

namespace holdfast::storage::mvcc {

class RecordCache {
 public:
  static constexpr size_t kRecordBytesMax = size_t{64} << 10;  // larger ones would empty it
  static constexpr size_t kEntryOverhead = 64;

  explicit RecordCache(size_t max_bytes) : shard_bytes_max_(max_bytes / kShards) {}

  enum class Answer {
    kUnknown,
    kNone,   // the key has no record
    kFound,  // in `bytes`, as encoded; a tombstone, perhaps
  };
  // As of revision `at` (INT64_MAX: of the newest commit; then only the writer may ask). `bytes` is
  // a copy, unless it is null.
  Answer Find(const HashedKey& key, int64_t at, std::string* bytes);
  // Loads the entries of these keys into the CPU's cache, all at once. For a few dozen.
  void Prefetch(absl::Span<const HashedKey> keys);

  // What the database holds, as a view at revision `at` found it; `bytes` empty: nothing.
  void Offer(std::string_view key, std::string_view bytes, int64_t at);

  // The key's record in a fold of everything up to `revision`.
  void Store(const HashedKey& hashed, std::string_view bytes, int64_t revision);

  // Frees the records that were written once and never looked up, such as those of an import
  // (Store R1). A cache that is at most an eighth full keeps them.
  void DropUnread();

  size_t bytes() const;  // for metrics and tests

 private:
  static constexpr size_t kShards = 64;
  static constexpr size_t kSmallDivisor = 8;

  // Key and record lie right behind it: to look at one is one line of memory, not three.
  struct Entry {
    int64_t mod = 0;  // of the record
    uint32_t key_bytes = 0;
    uint32_t record_bytes = 0;  // 0: the key has none
    uint32_t place = 0;         // in Shard::ring
    // Since the hand last came by. Not at first: who is read once must not drive out who is read
    // often.
    bool used = false;
    bool is_unread = false;  // A fold has brought it, and nothing has asked for it since.

    static Entry* New(std::string_view key, std::string_view record);
    char* memory() { return reinterpret_cast<char*>(this + 1); }
    const char* memory() const { return reinterpret_cast<const char*>(this + 1); }
    std::string_view key() const { return {memory(), key_bytes}; }
    std::string_view record() const { return {memory() + key_bytes, record_bytes}; }
    size_t bytes() const { return key_bytes + record_bytes + kEntryOverhead; }
  };
  struct Free {
    void operator()(Entry* entry) const { ::operator delete(entry); }
  };
  using EntryPtr = std::unique_ptr<Entry, Free>;
  // With its hash: a table whose entries come and go is put in order again and again, and each
  // look at a key would wait for memory.
  struct Slot {
    size_t hash = 0;
    EntryPtr entry;
  };
  // Finds an entry without reading it.
  struct OnlyHash {
    size_t hash = 0;
  };
  struct Hash {
    using is_transparent = void;
    size_t operator()(OnlyHash key) const { return key.hash; }
    size_t operator()(const HashedKey& key) const { return key.hash; }
    size_t operator()(const Slot& slot) const { return slot.hash; }
  };
  struct Same {
    using is_transparent = void;
    bool operator()(const Slot& a, OnlyHash b) const { return a.hash == b.hash; }
    bool operator()(const Slot& a, const HashedKey& b) const {
      return a.hash == b.hash && a.entry->key() == b.key;
    }
    bool operator()(const Slot& a, const Slot& b) const {
      return a.hash == b.hash && a.entry->key() == b.entry->key();
    }
  };
  using Slots = absl::flat_hash_set<Slot, Hash, Same>;
  struct alignas(64) Shard {
    mutable absl::Mutex mutex;
    Slots entries ABSL_GUARDED_BY(mutex);
    std::vector<Entry*> ring ABSL_GUARDED_BY(mutex);
    size_t hand ABSL_GUARDED_BY(mutex) = 0;
    size_t bytes ABSL_GUARDED_BY(mutex) = 0;
    // Of the last fold that touched a key of this shard.
    int64_t folded ABSL_GUARDED_BY(mutex) = 0;
  };

  Shard& ShardOf(const HashedKey& key) { return shards_[(key.hash >> 48) % kShards]; }
  void Put(Shard& shard, const HashedKey& key, std::string_view bytes, bool is_unread)
      ABSL_EXCLUSIVE_LOCKS_REQUIRED(shard.mutex);
  static void Erase(Shard& shard, Slots::iterator slot) ABSL_EXCLUSIVE_LOCKS_REQUIRED(shard.mutex);
  static void Evict(Shard& shard) ABSL_EXCLUSIVE_LOCKS_REQUIRED(shard.mutex);

  const size_t shard_bytes_max_;
  std::array<Shard, kShards> shards_;
};

}  // namespace holdfast::storage::mvcc
