// The heap of a mirror's records: its blocks do not overlap, and its memory follows them.
#include "client/versions/block_heap.h"

#include <gtest/gtest.h>

#include <cstddef>
#include <cstdint>
#include <cstring>
#include <span>
#include <utility>
#include <vector>

#include "base/rng.h"
#include "tests/seed.h"

namespace holdfast::internal {
namespace {

constexpr size_t kHeapTestMiB = size_t{1} << 20;

// Blocks that are each filled with one byte other than 0, which is checked when they are freed.
class FilledBlocks {
 public:
  FilledBlocks() = default;
  FilledBlocks(const FilledBlocks&) = delete;
  FilledBlocks& operator=(const FilledBlocks&) = delete;
  ~FilledBlocks() {
    while (size() > 0) Free(size() - 1);
  }

  BlockHeap& heap() { return heap_; }
  size_t size() const { return blocks_.size(); }

  void Add(size_t bytes) {
    const auto fill = static_cast<unsigned char>(1 + added_++ % 255);
    auto* const block = static_cast<unsigned char*>(heap_.Allocate(bytes));
    EXPECT_EQ(reinterpret_cast<uintptr_t>(block) % 16, 0u);
    std::memset(block, fill, bytes);
    blocks_.push_back({{block, bytes}, fill});
  }
  // The last block takes the place of the freed one.
  void Free(size_t index) {
    const Block block = std::exchange(blocks_[index], blocks_.back());
    blocks_.pop_back();
    const unsigned char* const data = block.bytes.data();
    EXPECT_TRUE(data[0] == block.fill && std::memcmp(data, data + 1, block.bytes.size() - 1) == 0);
    heap_.Free(data, block.bytes.size());
  }
  void Absorb(FilledBlocks& other) {
    heap_.Absorb(std::exchange(other.heap_, {}));
    blocks_.append_range(std::exchange(other.blocks_, {}));
  }

 private:
  struct Block {
    std::span<unsigned char> bytes;
    unsigned char fill;
  };
  BlockHeap heap_;
  std::vector<Block> blocks_;
  size_t added_ = 0;
};

TEST(BlockHeap, KeepsTheBytesOfEveryBlock) {
  base::Rng rng(TestSeed());
  FilledBlocks blocks;
  const auto some_size = [&rng] { return rng.OneIn(4) ? 1 + rng.Below(2200) : 272; };
  for (int round = 0; round < 3; ++round) {
    FilledBlocks loaded;
    for (int i = 0; i < 20'000; ++i) loaded.Add(some_size());
    blocks.Absorb(loaded);
    for (int i = 0; i < 10'000; ++i) blocks.Add(some_size());
    while (blocks.size() > 2000) {
      blocks.Free(rng.Below(blocks.size()));
      if (rng.OneIn(4)) blocks.Add(some_size());
      if (rng.OneIn(2000)) blocks.heap().Trim();
    }
  }
  while (blocks.size() > 0) blocks.Free(0);
  blocks.heap().Trim();
  EXPECT_EQ(blocks.heap().ResidentSlabBytes(), 0u);
}

TEST(BlockHeap, HasNoSlabsWhileItIsSmall) {
  FilledBlocks blocks;
  for (int i = 0; i < 10'000; ++i) blocks.Add(272);
  EXPECT_EQ(blocks.heap().ResidentSlabBytes(), 0u);
}

TEST(BlockHeap, ReturnsThePagesAroundTheBlocksThatStay) {
  FilledBlocks blocks;
  for (int i = 0; i < 32'768; ++i) blocks.Add(1024);
  const size_t full = blocks.heap().ResidentSlabBytes();
  EXPECT_GT(full, 24 * kHeapTestMiB);
  for (size_t index = blocks.size(); index-- > 0;) {
    if (index % 512 != 0) blocks.Free(index);
  }
  blocks.heap().Trim();
  EXPECT_LT(blocks.heap().ResidentSlabBytes(), full / 4);
}

TEST(BlockHeap, ShrinksAfterAPeakAsItsBlocksAreReplaced) {
  base::Rng rng(TestSeed());
  FilledBlocks blocks;
  for (int i = 0; i < 49'152; ++i) blocks.Add(1024);
  while (blocks.size() > 16'384) blocks.Free(rng.Below(blocks.size()));
  for (int i = 0; i < 100'000; ++i) {
    blocks.Add(1024);
    blocks.Free(rng.Below(blocks.size()));
  }
  blocks.heap().Trim();
  EXPECT_LT(blocks.heap().ResidentSlabBytes(), 24 * kHeapTestMiB);
}

}  // namespace
}  // namespace holdfast::internal
