// Allocates the records and index nodes of one mirror.
//
// In malloc's heap, records lie between short-lived blocks of other sizes. Those leave holes that
// no record fits, in pages that cannot be returned, so the heap stays as large as it was at its
// peak. This heap keeps small blocks in slabs, each of which serves one size. A new block takes the
// first free slot of the oldest slab, so the other slabs empty as their records are replaced.
//
// Large blocks come from malloc, and so do all blocks while the heap is small.
//
// Only one thread at a time may use a heap. Any thread may read its blocks.
#pragma once

#include <cstddef>
#include <cstdint>
#include <map>
#include <memory>
#include <utility>

namespace holdfast::internal {

class BlockHeap {
 public:
  BlockHeap();
  // A heap that was moved from may only be assigned to or destroyed.
  BlockHeap(BlockHeap&& other) noexcept;
  BlockHeap& operator=(BlockHeap&& other) noexcept;
  // REQUIRES: every block has been freed.
  ~BlockHeap();

  // Returns a block that is aligned to 16 bytes. Stops the process if there is no memory.
  void* Allocate(size_t bytes);
  // `bytes` is what was passed to Allocate.
  void Free(const void* block, size_t bytes);
  // Takes over the blocks of `other`, which do not move.
  void Absorb(BlockHeap other);

  // Returns the pages without a block to the system, in each slab in which much has been freed.
  void Trim();
  // Returns how much of the slabs is in memory, as the kernel reports it.
  size_t ResidentSlabBytes() const;

 private:
  class Slab;
  using Rank = std::pair<size_t, uint64_t>;  // The size of a slab's slots, and its serial number.

  Slab& SlabWithRoom(size_t slot_bytes);
  bool HasOtherRoom(const Slab& slab) const;
  // REQUIRES: the slab is empty.
  void Remove(const Slab& slab);

  std::map<const char*, std::unique_ptr<Slab>> slabs_;  // By the address of their end.
  std::map<Rank, Slab*> with_room_;
  std::map<size_t, size_t> slab_bytes_;  // The total, by the size of the slots.
  uint64_t next_serial_ = 0;
  size_t bytes_ = 0;  // Of all blocks, including those from malloc.
};

}  // namespace holdfast::internal
