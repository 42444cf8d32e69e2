// Tests that the cache files of each release can be opened by every later release
// (docs/internals/disk-cache.md).
#include <gtest/gtest.h>

#include "absl/strings/escaping.h"
#include "client/disk/generation_file.h"
#include "tests/client/cache_fixture.h"

namespace holdfast::test {
namespace {

// A cache file as the first release with format 1 wrote it. It holds /config/edge/limits = 100 at
// revision 2.
constexpr char kFirstRelease[] =
    "68666672616d6573000000e8d263454d347262a46c6173742d676f6f6400000001000000"
    "00000000010000000000000007000000000000000100000000000000020000000d2f636f"
    "6e6669672f656467652f0000002465353836353261352d346332662d346366632d616433"
    "312d3064373137373238353038610000002b74696d653a5b343032363533313833345d6d"
    "6f6e6f746f6e6963203020303b626f6f7474696d65203020300000000000000000000000"
    "00000000000000000000000000ffffffffffffffff0200000000000000000000000ec610"
    "4fa9e500000ec6104fa9f900000ec6049f094618f33788501bcef90000000003b9aca000"
    "0000003fd3ac50bd06f0d21052000000132f636f6e6669672f656467652f6c696d697473"
    "000000033130300000000000000002000000000000000200000000000000010000000000"
    "00000000000035271a7c1653775c754500000000000000010000000000000016586e5cb4"
    "1dd3ec0003d676af710e9aafb167339ac2c94a2a6f32141cbd05f4dad263454d";

class CacheFormatTest : public CacheTest {
 protected:
  internal::LastGood& Files() {
    internal::LastGood::Options all = options();
    all.prefix = "/config/edge/";
    files_ = Open(std::move(all));
    return *files_;
  }

 private:
  std::unique_ptr<internal::LastGood> files_;
};

TEST_F(CacheFormatTest, TheFirstReleasesCacheFileOpens) {
  WriteFile(dir_.path() + "/config_edge-54fbd0a64d0c3ca2.000000000001.unproven",
            absl::HexStringToBytes(kFirstRelease));
  const auto loaded = Files().Load(nullptr);
  ASSERT_TRUE(loaded.ok()) << loaded.status();
  ASSERT_EQ(loaded->entries.size(), 1u);
  EXPECT_EQ(loaded->entries.ToEntries().at(0).key, "/config/edge/limits");
  EXPECT_EQ(loaded->entries.ToEntries().at(0).value, "100");
  EXPECT_EQ(loaded->info.revision, 2u);
  EXPECT_TRUE(loaded->info.held_before.empty());
}

TEST_F(CacheFormatTest, SnapshotSummariesAreRestoredWithTheElapsedTime) {
  internal::GenerationInfo info = InfoAt(3);
  info.held_before = {
      {.keys = 2, .bytes = 20, .sample = {5, 9}, .trusted = true, .ago = absl::Hours(1)},
      {.keys = 1, .bytes = 9, .sample = {7}, .trusted = false, .ago = {}}};
  const auto one = [](internal::RecordVisitor visit) {
    visit({.key = "/config/edge/limits", .value = "100"});
  };
  ASSERT_TRUE(WriteScan(Files(), one, info).ok());
  machine_.Advance(absl::Minutes(30));
  const auto loaded = Files().Load(nullptr);
  ASSERT_TRUE(loaded.ok()) << loaded.status();
  const std::vector<internal::SnapshotSummary>& summaries = loaded->info.held_before;
  ASSERT_EQ(summaries.size(), 2u);
  EXPECT_EQ(summaries[0].sample, (std::vector<uint64_t>{5, 9}));
  EXPECT_TRUE(summaries[0].trusted);
  EXPECT_GE(summaries[0].ago, absl::Minutes(90));
  EXPECT_LT(summaries[0].ago, absl::Minutes(91));
  EXPECT_FALSE(summaries[1].trusted);
}

}  // namespace
}  // namespace holdfast::test
