#include "storage/mvcc/mvcc_record_cache.h"

#include <cstring>
#include <new>
#include <utility>

#include "base/check.h"
#include "base/prefetch.h"
#include "storage/mvcc/mvcc_codec.h"

namespace holdfast::storage::mvcc {

RecordCache::Entry* RecordCache::Entry::New(std::string_view key, std::string_view record) {
  auto* entry = new (::operator new(sizeof(Entry) + key.size() + record.size())) Entry;
  entry->key_bytes = static_cast<uint32_t>(key.size());
  entry->record_bytes = static_cast<uint32_t>(record.size());
  std::memcpy(entry->memory(), key.data(), key.size());
  if (!record.empty()) std::memcpy(entry->memory() + key.size(), record.data(), record.size());
  return entry;
}

RecordCache::Answer RecordCache::Find(const HashedKey& key, int64_t at, std::string* bytes) {
  Shard& shard = ShardOf(key);
  absl::MutexLock lock(&shard.mutex);
  const auto it = shard.entries.find(key);
  if (it == shard.entries.end()) return Answer::kUnknown;
  Entry& entry = *it->entry;
  // Younger than the view: what the view has lies behind it, in the database.
  if (entry.mod > at) return Answer::kUnknown;
  entry.used = true;
  entry.is_unread = false;
  if (entry.record_bytes == 0) return Answer::kNone;
  if (bytes != nullptr) bytes->assign(entry.record());
  return Answer::kFound;
}

// The first pass asks for the memory that the second one reads.
void RecordCache::Prefetch(absl::Span<const HashedKey> keys) {
  constexpr size_t kUsualEntryBytes = 384;
  for (const HashedKey& key : keys) {
    Shard& shard = ShardOf(key);
    absl::MutexLock lock(&shard.mutex);
    shard.entries.prefetch(key);
  }
  for (const HashedKey& key : keys) {
    Shard& shard = ShardOf(key);
    absl::MutexLock lock(&shard.mutex);
    const auto it = shard.entries.find(OnlyHash{key.hash});
    if (it != shard.entries.end()) base::PrefetchMemory(it->entry.get(), kUsualEntryBytes);
  }
}

void RecordCache::Offer(std::string_view key, std::string_view bytes, int64_t at) {
  const HashedKey hashed(key);
  Shard& shard = ShardOf(hashed);
  absl::MutexLock lock(&shard.mutex);
  // A fold that the view does not have may have changed this very key.
  if (at < shard.folded || shard.entries.contains(hashed)) return;
  Put(shard, hashed, bytes, /*is_unread=*/false);
}

void RecordCache::Store(const HashedKey& hashed, std::string_view bytes, int64_t revision) {
  Shard& shard = ShardOf(hashed);
  absl::MutexLock lock(&shard.mutex);
  CHECK(revision >= shard.folded);
  shard.folded = revision;
  bool had_record = false;
  if (const auto it = shard.entries.find(hashed); it != shard.entries.end()) {
    Entry& entry = *it->entry;
    Record record;
    if (bytes.size() == entry.record_bytes && DecodeRecord(bytes, &record)) {
      std::memcpy(entry.memory() + entry.key_bytes, bytes.data(), bytes.size());
      entry.mod = record.mod.main;
      entry.used = true;
      return;
    }
    had_record = entry.record_bytes > 0;
    Erase(shard, it);
  }
  Put(shard, hashed, bytes, /*is_unread=*/!had_record);
}

// All of them go, because a few survivors would keep most pages of their memory in use.
void RecordCache::DropUnread() {
  for (Shard& shard : shards_) {
    absl::MutexLock lock(&shard.mutex);
    if (shard.bytes <= shard_bytes_max_ / kSmallDivisor) continue;
    for (auto slot = shard.entries.begin(); slot != shard.entries.end();) {
      const auto current = slot++;
      if (current->entry->is_unread) Erase(shard, current);
    }
    shard.entries.rehash(0);
    shard.ring.shrink_to_fit();
  }
}

void RecordCache::Put(Shard& shard, const HashedKey& key, std::string_view bytes, bool is_unread) {
  if (key.key.size() + bytes.size() > kRecordBytesMax) return;
  Record record;
  // Bytes of no record: whoever reads them from the database says so.
  if (!bytes.empty() && !DecodeRecord(bytes, &record)) return;
  EntryPtr entry(Entry::New(key.key, bytes));
  entry->mod = record.mod.main;
  entry->is_unread = is_unread;
  entry->place = static_cast<uint32_t>(shard.ring.size());
  shard.ring.push_back(entry.get());
  shard.bytes += entry->bytes();
  shard.entries.insert(Slot{key.hash, std::move(entry)});
  while (shard.bytes > shard_bytes_max_) Evict(shard);
}

void RecordCache::Erase(Shard& shard, Slots::iterator slot) {
  const Entry& entry = *slot->entry;
  shard.bytes -= entry.bytes();
  Entry* last = shard.ring.back();
  last->place = entry.place;
  shard.ring[entry.place] = last;
  shard.ring.pop_back();
  shard.entries.erase(slot);
}

void RecordCache::Evict(Shard& shard) {
  CHECK(!shard.ring.empty());
  for (;;) {
    if (shard.hand >= shard.ring.size()) shard.hand = 0;
    // On in any case: the newest entry takes the place of the one that goes, and gets a whole
    // round.
    Entry* entry = shard.ring[shard.hand++];
    if (!std::exchange(entry->used, false)) {
      return Erase(shard, shard.entries.find(HashedKey(entry->key())));
    }
  }
}

size_t RecordCache::bytes() const {
  size_t bytes = 0;
  for (const Shard& shard : shards_) {
    absl::MutexLock lock(&shard.mutex);
    bytes += shard.bytes;
  }
  return bytes;
}

}  // namespace holdfast::storage::mvcc
