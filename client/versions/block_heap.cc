#include "client/versions/block_heap.h"

#include <sys/mman.h>
#include <unistd.h>

#include <algorithm>
#include <array>
#include <bit>
#include <cstdlib>
#include <functional>
#include <iterator>
#include <vector>

#include "base/check.h"

namespace holdfast::internal {
namespace {

// A new slab adds an eighth to those of its kind, within these limits. It comes from malloc, so the
// largest get huge pages if malloc is told to use them.
constexpr size_t kSlabGrowthDivisor = 8;
constexpr size_t kSlabBytesMin = size_t{16} << 10;
constexpr size_t kSlabBytesMax = size_t{2} << 20;
constexpr size_t kPageBytesMin = 4096;
constexpr size_t kSlotStep = 16;
// Larger blocks leave holes that malloc can use again, or return as whole pages.
constexpr size_t kSlotBytesMax = 2048;
// Each size of slot needs a slab, which a smaller heap would notice.
constexpr size_t kHeapBytesForSlabs = size_t{4} << 20;
// A slab is searched for free pages once its size, divided by this, has been freed in it.
constexpr size_t kSlabTrimDivisor = 16;
// MADV_POPULATE_WRITE, which older C libraries do not define. Linux before 5.14 rejects it.
constexpr int kAdvicePopulateWrite = 23;

void* MallocOrDie(size_t bytes) {
  void* const block = std::malloc(bytes);
  CHECK_MSG(block != nullptr, "out of memory: mirror less data, or give the process more memory");
  return block;
}

size_t SystemPageBytes() {
  static const auto bytes = static_cast<size_t>(sysconf(_SC_PAGESIZE));
  return bytes;
}

// Returns the start and the length of the whole pages between two addresses.
std::pair<char*, size_t> WholePages(char* begin, const char* end) {
  const size_t page = SystemPageBytes();
  const size_t skipped = -reinterpret_cast<uintptr_t>(begin) & (page - 1);
  const auto length = static_cast<size_t>(end - begin);
  if (length <= skipped) return {begin, 0};
  return {begin + skipped, (length - skipped) & ~(page - 1)};
}

// A failure costs only time or memory.
void AdvisePages(char* begin, const char* end, int advice) {
  if (const auto [start, length] = WholePages(begin, end); length > 0)
    madvise(start, length, advice);
}

}  // namespace

// The slots hold no list of the free ones, so their pages can be returned at any time.
class BlockHeap::Slab {
 public:
  Slab(size_t bytes, size_t slot_bytes, uint64_t serial)
      : bytes_(bytes), slot_bytes_(slot_bytes), serial_(serial) {
    AdvisePages(begin_, end(), kAdvicePopulateWrite);  // That costs half as much as page faults.
  }
  ~Slab() {
    AdvisePages(begin_, end(), MADV_DONTNEED);  // malloc may keep the memory.
    std::free(begin_);
  }
  Slab(const Slab&) = delete;
  Slab& operator=(const Slab&) = delete;

  const char* begin() const { return begin_; }
  const char* end() const { return begin_ + bytes_; }
  size_t bytes() const { return bytes_; }
  size_t slot_bytes() const { return slot_bytes_; }
  Rank rank() const { return {slot_bytes_, serial_}; }
  void AddToSerial(uint64_t offset) { serial_ += offset; }
  bool is_empty() const { return used_ == 0; }
  bool is_full() const { return used_ == slots_; }

  // REQUIRES: the slab is not full.
  void* Take() {
    while (is_used_[first_word_with_room_] == ~uint64_t{0}) ++first_word_with_room_;
    uint64_t& word = is_used_[first_word_with_room_];
    const size_t slot = first_word_with_room_ * kWordBits + std::countr_one(word);
    word |= word + 1;
    ++used_;
    return begin_ + slot * slot_bytes_;
  }

  void Give(const char* block) {
    const size_t slot = static_cast<size_t>(block - begin_) / slot_bytes_;
    CHECK(IsUsed(slot));
    is_used_[slot / kWordBits] &= ~(uint64_t{1} << slot % kWordBits);
    first_word_with_room_ = std::min(first_word_with_room_, slot / kWordBits);
    --used_;
    freed_bytes_ += slot_bytes_;
  }

  void Trim() {
    if (freed_bytes_ < bytes_ / kSlabTrimDivisor) return;
    freed_bytes_ = 0;
    char* free_from = begin_;
    for (size_t slot = 0; slot < slots_; ++slot) {
      if (!IsUsed(slot)) continue;
      char* const block = begin_ + slot * slot_bytes_;
      if (block != free_from) AdvisePages(free_from, block, MADV_DONTNEED);
      free_from = block + slot_bytes_;
    }
    AdvisePages(free_from, end(), MADV_DONTNEED);
  }

  size_t ResidentBytes() const {
    const auto [start, length] = WholePages(begin_, end());
    std::array<unsigned char, kSlabBytesMax / kPageBytesMin> pages = {};
    if (mincore(start, length, pages.data()) != 0) return bytes_;
    return SystemPageBytes() * std::ranges::count_if(pages, [](auto page) { return page & 1; });
  }

 private:
  static constexpr size_t kWordBits = 64;

  bool IsUsed(size_t slot) const {
    return (is_used_[slot / kWordBits] >> slot % kWordBits & 1) != 0;
  }

  const size_t bytes_;
  const size_t slot_bytes_;
  uint64_t serial_;
  const size_t slots_ = bytes_ / slot_bytes_;
  char* const begin_ = static_cast<char*>(MallocOrDie(bytes_));
  std::vector<uint64_t> is_used_ = std::vector<uint64_t>(slots_ / kWordBits + 1);
  size_t first_word_with_room_ = 0;  // No earlier word has room.
  size_t used_ = 0;
  size_t freed_bytes_ = 0;  // Since the last search for free pages.
};

BlockHeap::BlockHeap() = default;
BlockHeap::BlockHeap(BlockHeap&& other) noexcept = default;
BlockHeap& BlockHeap::operator=(BlockHeap&& other) noexcept = default;
BlockHeap::~BlockHeap() = default;

BlockHeap::Slab& BlockHeap::SlabWithRoom(size_t slot_bytes) {
  const auto oldest = with_room_.lower_bound({slot_bytes, 0});
  if (oldest != with_room_.end() && oldest->first.first == slot_bytes) return *oldest->second;
  size_t& total = slab_bytes_[slot_bytes];
  const size_t bytes = std::clamp(total / kSlabGrowthDivisor, kSlabBytesMin, kSlabBytesMax);
  total += bytes;
  auto owned = std::make_unique<Slab>(bytes, slot_bytes, next_serial_++);
  Slab& slab = *owned;
  slabs_.emplace(slab.end(), std::move(owned));
  with_room_.emplace(slab.rank(), &slab);
  return slab;
}

bool BlockHeap::HasOtherRoom(const Slab& slab) const {
  const auto second = std::next(with_room_.lower_bound({slab.slot_bytes(), 0}));
  return second != with_room_.end() && second->second->slot_bytes() == slab.slot_bytes();
}

void BlockHeap::Remove(const Slab& slab) {
  slab_bytes_[slab.slot_bytes()] -= slab.bytes();
  with_room_.erase(slab.rank());
  slabs_.erase(slab.end());
}

void* BlockHeap::Allocate(size_t bytes) {
  bytes_ += bytes;
  if (bytes_ < kHeapBytesForSlabs || bytes > kSlotBytesMax) return MallocOrDie(bytes);
  Slab& slab = SlabWithRoom((bytes + kSlotStep - 1) / kSlotStep * kSlotStep);
  void* const block = slab.Take();
  if (slab.is_full()) with_room_.erase(slab.rank());
  return block;
}

void BlockHeap::Free(const void* block, size_t bytes) {
  bytes_ -= bytes;
  const auto* const address = static_cast<const char*>(block);
  const auto found = slabs_.upper_bound(address);
  if (found == slabs_.end() || std::less()(address, found->second->begin()))
    return std::free(const_cast<void*>(block));
  Slab& slab = *found->second;
  if (slab.is_full()) with_room_.emplace(slab.rank(), &slab);
  slab.Give(address);
  // The last slab with room stays, or a block that comes and goes would get a new one each time.
  if (slab.is_empty() && HasOtherRoom(slab)) Remove(slab);
}

void BlockHeap::Absorb(BlockHeap other) {
  for (const auto& [end, slab] : other.slabs_) {
    slab->AddToSerial(next_serial_);
    slab_bytes_[slab->slot_bytes()] += slab->bytes();
    if (!slab->is_full()) with_room_.emplace(slab->rank(), slab.get());
  }
  slabs_.merge(other.slabs_);
  next_serial_ += other.next_serial_;
  bytes_ += other.bytes_;
}

void BlockHeap::Trim() {
  for (auto next = with_room_.begin(); next != with_room_.end();) {
    Slab& slab = *(next++)->second;
    slab.is_empty() ? Remove(slab) : slab.Trim();
  }
}

size_t BlockHeap::ResidentSlabBytes() const {
  size_t bytes = 0;
  for (const auto& [end, slab] : slabs_) bytes += slab->ResidentBytes();
  return bytes;
}

}  // namespace holdfast::internal
