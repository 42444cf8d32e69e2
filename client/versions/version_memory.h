// The memory of one chain of versions: who may change a node, and who frees it.
//
// Every node and record bears the stamp of the version that made it. What the version under
// construction made is not seen by anybody yet: it is changed in place, and freed at once when it
// is dropped. Everything else is copied before a change, and what the copy replaced is listed: it
// is freed when no version is left that shows it, which its stamp tells. That takes no reference
// count in any node.
//
// Threads: one at a time.
#pragma once

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <cstring>
#include <limits>
#include <span>
#include <string_view>
#include <utility>
#include <vector>

#include "base/check.h"
#include "client/versions/block_heap.h"
#include "holdfast/entry.h"

namespace holdfast::internal {

class VersionMemory {
 public:
  // What a block takes at most: glibc's 8 bytes of header, in steps of 16.
  static constexpr size_t Charge(size_t bytes) { return (bytes + 8 + 15) & ~size_t{15}; }

  // A node of the version under construction. Its first member is its stamp, which is set.
  void* Allocate(size_t bytes) {
    void* block = heap_.Allocate(bytes);
    Adopt(block, bytes);
    return block;
  }
  BlockHeap& heap() { return heap_; }
  // Makes a block of heap() a node of the version under construction, and sets its stamp.
  void Adopt(void* block, size_t bytes) {
    *static_cast<uint64_t*>(block) = stamp_;
    total_ += Charge(bytes);
    live_ += Charge(bytes);
    peak_ = std::max(peak_, total_);
  }
  bool Owns(const void* node) const { return StampOf(node) == stamp_; }
  // The node is no longer part of the version under construction.
  void Drop(const void* node, size_t bytes) {
    live_ -= Charge(bytes);
    if (Owns(node)) {
      Free(node, bytes);
    } else {
      replaced_.push_back({node, bytes});
    }
  }
  // At once: nobody else knows of it.
  void Free(const void* node, size_t bytes) {
    total_ -= Charge(bytes);
    if (StampOf(node) == loaded_stamp_) loaded_ -= std::min(loaded_, Charge(bytes));
    heap_.Free(node, bytes);
  }

  static uint64_t StampOf(const void* node) { return *static_cast<const uint64_t*>(node); }
  uint64_t stamp() const { return stamp_; }
  size_t total() const { return total_; }  // bytes, of all versions
  size_t live() const { return live_; }    // bytes, of the version under construction

  // What a version replaced of those before it.
  struct Block {
    const void* node;
    size_t bytes;
  };
  using Replaced = std::vector<Block>;
  // Begins the next version; tells what the one before it replaced.
  Replaced NextStamp() {
    ++stamp_;
    return std::exchange(replaced_, {});
  }
  // The version under construction has nothing in common with any other any more: what it replaced
  // is then still part of the one before it, and goes with that.
  void ForgetReplaced() {
    replaced_.clear();
    live_ = 0;
  }

  // Records that the version under construction consists of a batch, which another thread may have
  // allocated.
  void NoteLoaded() {
    loaded_stamp_ = stamp_;
    loaded_ = live_;
    loaded_at_trim_ = live_ >= kTrimmedBytesMin ? live_ : 0;
  }
  // Returns true, once, when malloc probably holds much memory that it will not use again.
  // That is so after a peak, and while a batch is replaced: glibc reuses a block only for the
  // thread that first allocated it. Most pages of a batch become free only with its last records.
  bool TakeTrimRequest() {
    const bool follows_peak = peak_ - total_ >= std::max(kTrimmedBytesMin, live_ / 8);
    const bool has_halved = loaded_at_trim_ >= kLoadedBytesMin && loaded_ <= loaded_at_trim_ / 2;
    if (!follows_peak && !has_halved) return false;
    peak_ = total_;
    loaded_at_trim_ = std::min(loaded_at_trim_, loaded_);
    return true;
  }

 private:
  // A trim visits the heap of the whole process, so small mirrors never cause one.
  static constexpr size_t kTrimmedBytesMin = size_t{16} << 20;
  static constexpr size_t kLoadedBytesMin = size_t{256} << 10;

  BlockHeap heap_;
  uint64_t stamp_ = 1;  // 0 is no version's
  Replaced replaced_;
  size_t total_ = 0;
  size_t live_ = 0;
  size_t peak_ = 0;  // Of total_, since the last trim.
  // The last batch: its stamp, and how much of it is left, now and at the last trim.
  uint64_t loaded_stamp_ = 0;
  size_t loaded_ = 0;
  size_t loaded_at_trim_ = 0;
};

// Key, value and the rest in one block; shared by all versions that have it.
struct Record {
  uint64_t stamp;
  uint64_t create_revision;
  uint64_t mod_revision;
  uint64_t version;
  int64_t lease;
  uint32_t key_size : 31;
  uint32_t has_attributes : 1;
  uint32_t value_size;
  // The key and the value follow. With attributes, a Tail and the metadata follow those, unaligned.
  struct Tail {
    int64_t expires;
    size_t metadata_size;
  };

  static bool HasAttributes(const EntryView& entry) {
    return entry.expires != 0 || !entry.metadata.empty();
  }
  static size_t BytesFor(const EntryView& entry) {
    CHECK(entry.key.size() <= std::numeric_limits<int32_t>::max());
    CHECK(entry.value.size() <= std::numeric_limits<uint32_t>::max());
    return sizeof(Record) + entry.key.size() + entry.value.size() +
           (HasAttributes(entry) ? sizeof(Tail) + entry.metadata.size() : 0);
  }
  size_t data_bytes() const { return size_t{key_size} + value_size + metadata().size(); }
  // Fills a block of BytesFor(entry) bytes, except for its stamp.
  static Record* Write(const EntryView& entry, void* block) {
    Record* record = static_cast<Record*>(block);
    record->create_revision = entry.create_revision;
    record->mod_revision = entry.mod_revision;
    record->version = entry.version;
    record->lease = entry.lease;
    record->key_size = static_cast<uint32_t>(entry.key.size());
    record->has_attributes = HasAttributes(entry);
    record->value_size = static_cast<uint32_t>(entry.value.size());
    char* bytes = reinterpret_cast<char*>(record + 1);
    bytes = std::copy(entry.key.begin(), entry.key.end(), bytes);
    bytes = std::copy(entry.value.begin(), entry.value.end(), bytes);
    if (record->has_attributes) {
      const Tail tail = {entry.expires, entry.metadata.size()};
      std::memcpy(bytes, &tail, sizeof(tail));
      std::copy(entry.metadata.begin(), entry.metadata.end(), bytes + sizeof(tail));
    }
    return record;
  }

  const char* bytes() const { return reinterpret_cast<const char*>(this + 1); }
  std::string_view key() const { return {bytes(), key_size}; }
  std::string_view value() const { return {bytes() + key_size, value_size}; }
  int64_t expires() const { return has_attributes ? tail().expires : 0; }
  std::string_view metadata() const {
    if (!has_attributes) return {};
    return {bytes() + key_size + value_size + sizeof(Tail), tail().metadata_size};
  }
  size_t block_bytes() const {
    return sizeof(Record) + key_size + value_size +
           (has_attributes ? sizeof(Tail) + tail().metadata_size : 0);
  }
  Tail tail() const {
    Tail copy;
    std::memcpy(&copy, bytes() + key_size + value_size, sizeof(copy));
    return copy;
  }
};

// For a loop over more records than the processor's cache holds, which is at `index`. It requests
// the header and the start of the key of a record that the loop reaches soon.
inline void PrefetchAhead(std::span<const Record* const> records, size_t index) {
  constexpr size_t kDistance = 16;
  if (index + kDistance >= records.size()) return;
  const Record* const record = records[index + kDistance];
  __builtin_prefetch(record);
  __builtin_prefetch(reinterpret_cast<const char*>(record) + 64);
}

}  // namespace holdfast::internal
