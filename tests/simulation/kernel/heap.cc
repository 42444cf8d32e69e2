// The simulation's memory allocator. Hash tables order their entries by address, so a run is
// repeatable only if its addresses are, and the C library's allocator places its heap at random.
// Only one real thread runs at a time, so there are no locks.
#include <malloc.h>
#include <sys/mman.h>

#include <algorithm>
#include <array>
#include <bit>
#include <cstdlib>
#include <cstring>

#include "tests/simulation/kernel/internal.h"

namespace holdfast::simulation::kernel {
namespace {

constexpr uintptr_t kHeapBegin = uintptr_t{0x2000} << 32;
constexpr size_t kStartupHeapBytes = size_t{1} << 30;
// A run that needs more than this has runaway memory use. Killed processes never free their memory.
constexpr size_t kRunHeapBytes = size_t{8} << 30;
constexpr size_t kSmallBlockMax = 512;
constexpr size_t kSizeClasses = 160;

struct alignas(16) BlockHeader {
  uint64_t block_bytes;
  uint16_t size_class;
  uint16_t measurement;  // The number of the Measurement that counts the block, or 0.
  uint32_t offset;       // The offset of the caller's bytes in the block.
};

struct Heap {
  char* begin = nullptr;
  char* unused = nullptr;
  char* end = nullptr;
  std::array<char*, kSizeClasses> free_blocks = {};
};
constinit Heap heap;

struct Measurement {
  const Process* process = nullptr;
  uint16_t number = 1;
  uint64_t bytes = 0;
  uint64_t peak = 0;
};
constinit Measurement measurement;

void MapHeap(uintptr_t address, size_t bytes) {
  const long mapped =
      Real(SYS_mmap, address, bytes, PROT_READ | PROT_WRITE,
           MAP_PRIVATE | MAP_ANONYMOUS | MAP_NORESERVE | MAP_FIXED_NOREPLACE, -1, 0);
  if (mapped == -1) abort();
  char* const begin = std::bit_cast<char*>(mapped);
  heap = {.begin = begin, .unused = begin, .end = begin + bytes};
}

// Size classes are 16 bytes apart for small blocks. Above that, there are four for each power of
// two.
BlockHeader ClassFor(size_t bytes) {
  const auto round_up = [bytes](size_t step) { return (bytes + step - 1) / step; };
  if (bytes <= kSmallBlockMax)
    return {round_up(16) * 16, static_cast<uint16_t>(round_up(16)), 0, 0};
  const size_t shift = std::bit_width(bytes - 1) - 3;
  const size_t steps = round_up(size_t{1} << shift);
  return {steps << shift, static_cast<uint16_t>(shift * 4 + steps), 0, 0};
}

BlockHeader* HeaderOf(void* bytes) { return static_cast<BlockHeader*>(bytes) - 1; }

void* Allocate(size_t bytes, size_t alignment = sizeof(BlockHeader), bool zeroed = false) {
  if (heap.begin == nullptr) MapHeap(kHeapBegin, kStartupHeapBytes);
  if (bytes > kRunHeapBytes) return nullptr;
  alignment = std::max(alignment, sizeof(BlockHeader));
  BlockHeader header = ClassFor(std::max<size_t>(bytes, 1) + alignment);
  char*& free_block = heap.free_blocks[header.size_class];
  char* block = free_block;
  if (block != nullptr) {
    std::memcpy(&free_block, block, sizeof(free_block));
    if (zeroed) std::memset(block, 0, header.block_bytes);
  } else {
    if (header.block_bytes > static_cast<size_t>(heap.end - heap.unused)) return nullptr;
    block = heap.unused;
    heap.unused += header.block_bytes;
  }
  header.offset = alignment - (reinterpret_cast<uintptr_t>(block) & (alignment - 1));
  if (measurement.process != nullptr && measurement.process == ThisProcess()) {
    header.measurement = measurement.number;
    measurement.bytes += header.block_bytes;
    measurement.peak = std::max(measurement.peak, measurement.bytes);
  }
  *HeaderOf(block + header.offset) = header;
  return block + header.offset;
}

void Release(void* bytes) {
  if (bytes < heap.begin || bytes >= heap.end) return;
  const BlockHeader header = *HeaderOf(bytes);
  if (header.measurement == measurement.number) measurement.bytes -= header.block_bytes;
  char* const block = static_cast<char*>(bytes) - header.offset;
  std::memcpy(block, &heap.free_blocks[header.size_class], sizeof(block));
  heap.free_blocks[header.size_class] = block;
}

size_t UsableBytes(void* bytes) {
  return bytes == nullptr ? 0 : HeaderOf(bytes)->block_bytes - HeaderOf(bytes)->offset;
}

}  // namespace

void BeginFreshHeap() {
  MapHeap(kHeapBegin + kStartupHeapBytes, kRunHeapBytes);
  Real(SYS_madvise, heap.begin, kRunHeapBytes, MADV_HUGEPAGE);
}

extern "C" {

void* malloc(size_t bytes) noexcept { return Allocate(bytes); }
void free(void* block) noexcept { Release(block); }
size_t malloc_usable_size(void* block) noexcept { return UsableBytes(block); }
int malloc_trim(size_t) noexcept { return 0; }
void* memalign(size_t alignment, size_t bytes) noexcept { return Allocate(bytes, alignment); }
void* aligned_alloc(size_t alignment, size_t bytes) noexcept { return Allocate(bytes, alignment); }

void* calloc(size_t count, size_t each) noexcept {
  size_t bytes = 0;
  if (__builtin_mul_overflow(count, each, &bytes)) return nullptr;
  return Allocate(bytes, sizeof(BlockHeader), /*zeroed=*/true);
}

int posix_memalign(void** block, size_t alignment, size_t bytes) noexcept {
  *block = Allocate(bytes, alignment);
  return *block == nullptr ? ENOMEM : 0;
}

void* realloc(void* block, size_t bytes) noexcept {
  if (block != nullptr && bytes <= UsableBytes(block)) return block;
  void* const larger = Allocate(bytes);
  if (block == nullptr || larger == nullptr) return larger;
  std::memcpy(larger, block, UsableBytes(block));
  Release(block);
  return larger;
}

}  // extern "C"

}  // namespace holdfast::simulation::kernel

uint64_t holdfast::simulation::PeakAllocation(const Process* process,
                                              const std::function<void()>& work) {
  kernel::measurement = {process, static_cast<uint16_t>(kernel::measurement.number + 1)};
  work();
  kernel::measurement.process = nullptr;
  return kernel::measurement.peak;
}
