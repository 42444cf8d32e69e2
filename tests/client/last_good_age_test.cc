// The age of the data in a cache file is never too small, whatever happens to the clock.
#include "client/disk/last_good.h"

#include <fcntl.h>
#include <sys/stat.h>

#include <algorithm>

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include "absl/time/clock.h"
#include "base/frames.h"
#include "base/strings.h"
#include "client/disk/cache_directory.h"
#include "client/disk/generation_file.h"
#include "client/disk/stored_claim.h"
#include "tests/client/cache_fixture.h"
#include "tests/client/last_good_fixture.h"

namespace holdfast::internal::last_good_test {
namespace {

namespace fs = test::fs;
using test::CacheTest;
using test::FilesWith;
using test::ReadFile;
using test::WriteFile;
using testing::HasSubstr;

struct AgeRow {
  const char* what;
  std::function<void(test::Machine&)> then;
  Proof proof;
  absl::Duration at_least;
};

class AgeTest : public LastGoodTest, public testing::WithParamInterface<AgeRow> {};

// Freshness 7, the table. All are written with an age of 5 s, and 60 s pass.
TEST_P(AgeTest, AsFreshnessSevenSays) {
  ASSERT_TRUE(Write(*Open(), kOld, InfoAt(10, absl::Seconds(5))).ok());
  GetParam().then(machine_);
  const auto loaded = Load();
  ASSERT_TRUE(loaded.ok()) << "the data is served whatever its age";
  const Claim& claim = loaded->info.claim;
  EXPECT_EQ(claim.proof, GetParam().proof);
  if (claim.proof == Proof::kUnknown) {
    EXPECT_EQ(claim.extra, absl::InfiniteDuration());
    return;
  }
  EXPECT_GE(AgeOf(claim), GetParam().at_least);
  EXPECT_LT(AgeOf(claim), GetParam().at_least + absl::Seconds(1));
  machine_.Advance(absl::Hours(1));
  EXPECT_GE(AgeOf(claim), GetParam().at_least + absl::Hours(1)) << "it goes on growing";
}

INSTANTIATE_TEST_SUITE_P(
    Table, AgeTest,
    testing::Values(AgeRow{"same_boot", [](test::Machine& m) { m.Advance(absl::Minutes(1)); },
                           Proof::kProven, absl::Seconds(65)},
                    AgeRow{"wall_set_back_in_the_same_boot",
                           [](test::Machine& m) {
                             m.Advance(absl::Minutes(1));
                             m.wall.now -= absl::Hours(1);
                           },
                           Proof::kProven, absl::Seconds(65)},
                    AgeRow{"wall_not_synchronized_in_the_same_boot",
                           [](test::Machine& m) {
                             m.Advance(absl::Minutes(1));
                             m.wall.synchronized = false;
                           },
                           Proof::kProven, absl::Seconds(65)},
                    AgeRow{"other_boot", [](test::Machine& m) { m.Reboot(absl::Minutes(1)); },
                           Proof::kEstimated, absl::Seconds(65)},
                    AgeRow{"other_boot_errors_add_up",
                           [](test::Machine& m) {
                             m.Reboot(absl::Minutes(1));
                             m.wall.error = absl::Seconds(3);
                           },
                           Proof::kEstimated, absl::Seconds(68)},
                    AgeRow{"other_boot_whose_clock_is_further",
                           [](test::Machine& m) {
                             m.Reboot(absl::Minutes(1));
                             m.clock->Advance(absl::Hours(200));
                           },
                           Proof::kEstimated, absl::Seconds(65)},
                    AgeRow{"other_boot_wall_an_hour_back",
                           [](test::Machine& m) {
                             m.Reboot(absl::Minutes(1));
                             m.wall.now -= absl::Hours(1);
                           },
                           Proof::kUnknown,
                           {}},
                    AgeRow{"other_boot_not_synchronized",
                           [](test::Machine& m) {
                             m.Reboot(absl::Minutes(1));
                             m.wall.synchronized = false;
                           },
                           Proof::kUnknown,
                           {}},
                    AgeRow{"other_boot_error_unknown",
                           [](test::Machine& m) {
                             m.Reboot(absl::Minutes(1));
                             m.wall.error = absl::InfiniteDuration();
                           },
                           Proof::kUnknown,
                           {}},
                    AgeRow{"other_time_namespace",
                           [](test::Machine& m) {
                             m.Advance(absl::Minutes(1));
                             m.time_namespace = "time:[2]";
                           },
                           Proof::kEstimated, absl::Seconds(65)},
                    AgeRow{"a_namespace_name_given_out_again",
                           [](test::Machine& m) {
                             m.clock = std::make_shared<base::FakeClock>();
                             m.clock->Advance(-absl::Milliseconds(900));
                             m.wall.now += absl::Minutes(1);
                           },
                           Proof::kEstimated, absl::Seconds(65)},
                    AgeRow{"boot_id_cannot_be_read",
                           [](test::Machine& m) {
                             m.Advance(absl::Minutes(1));
                             m.boot_id = "";
                           },
                           Proof::kEstimated, absl::Seconds(65)},
                    AgeRow{"wall_gained_a_second",
                           [](test::Machine& m) {
                             m.Advance(absl::Minutes(1));
                             m.wall.now += absl::Seconds(1);
                           },
                           Proof::kProven, absl::Seconds(65)},
                    AgeRow{"wall_gained_a_minute",
                           [](test::Machine& m) {
                             m.Advance(absl::Minutes(1));
                             m.wall.now += absl::Minutes(1);
                           },
                           Proof::kEstimated, absl::Seconds(125)},
                    AgeRow{"wall_gained_a_minute_not_synchronized",
                           [](test::Machine& m) {
                             m.Advance(absl::Minutes(1));
                             m.wall.now += absl::Minutes(1);
                             m.wall.synchronized = false;
                             m.wall.error = absl::InfiniteDuration();
                           },
                           Proof::kEstimated, absl::Seconds(125)}),
    [](const auto& row) { return row.param.what; });

TEST_F(LastGoodTest, WrittenWithoutASynchronizedClockIsUnknownAfterAReboot) {
  machine_.wall.synchronized = false;
  ASSERT_TRUE(Write(*Open(), kOld, InfoAt(10)).ok());
  machine_.wall.synchronized = true;
  EXPECT_EQ(Load()->info.claim.proof, Proof::kProven);
  machine_.Reboot(absl::Minutes(1));
  EXPECT_EQ(Load()->info.claim.proof, Proof::kUnknown);
}

TEST_F(LastGoodTest, WithoutABootIdNothingIsProvenLater) {
  machine_.boot_id = "";
  ASSERT_TRUE(Write(*Open(), kOld, InfoAt(10)).ok());
  EXPECT_EQ(Load()->info.claim.proof, Proof::kEstimated);
}

TEST_F(LastGoodTest, AnyLaterWallTimeOnDiskTellsThatTheClockWentBack) {
  ASSERT_TRUE(Write(*Open(), kOld, InfoAt(10)).ok());
  // Another generation, which cannot be used, was written an hour later.
  machine_.Advance(absl::Hours(1));
  ASSERT_TRUE(Write(*Open(), kNew, InfoAt(20)).ok());
  std::string bytes = ReadFile(Newest());
  bytes.back() = static_cast<char>(~bytes.back());
  WriteFile(Newest(), bytes);
  machine_.Reboot(absl::ZeroDuration());
  EXPECT_EQ(Load()->info.claim.proof, Proof::kEstimated);
  machine_.wall.now -= absl::Minutes(30);
  EXPECT_EQ(Load()->info.revision, 10U);
  EXPECT_EQ(Load()->info.claim.proof, Proof::kUnknown);
}

TEST_F(LastGoodTest, WhatWasOnlyEstimatedWhenWrittenIsNeverProvenLater) {
  GenerationInfo info = InfoAt(10);
  info.claim.proof = Proof::kEstimated;
  ASSERT_TRUE(Write(*Open(), kOld, info).ok());
  EXPECT_EQ(Load()->info.claim.proof, Proof::kEstimated);
  info.claim = Claim{};
  ASSERT_TRUE(Write(*Open(), kNew, info).ok());
  EXPECT_EQ(Load()->info.claim.proof, Proof::kUnknown);
}

TEST_F(LastGoodTest, TheRealMachineHasASurroundings) {
  const Surroundings real = Surroundings::OfThisMachine();
  EXPECT_FALSE(real.boot_id.empty());
  EXPECT_EQ(real.boot_id, Surroundings::OfThisMachine().boot_id);
  EXPECT_THAT(real.time_namespace, HasSubstr("time:["));
  EXPECT_LT(absl::AbsDuration(real.wall().now - absl::Now()), absl::Seconds(10));
  LastGood::Options real_options = options();
  real_options.surroundings = real;
  GenerationInfo info = InfoAt(10);
  info.claim.at = real.clock->Sample();
  ASSERT_TRUE(Write(*CacheTest::Open(real_options), kOld, info).ok());
  const auto loaded = CacheTest::Open(real_options)->Load(nullptr);
  EXPECT_EQ(loaded->info.claim.proof, Proof::kProven);
}

// ------------------------------------------------------------------------------- the side record

TEST_F(LastGoodTest, ANewerClaimMakesTheAgeSmaller) {
  auto last_good = Open();
  ASSERT_TRUE(Write(*last_good, kOld, InfoAt(10)).ok());
  machine_.Advance(absl::Minutes(1));
  ASSERT_TRUE(last_good->NoteClaim(InfoAt(10)).ok());
  machine_.Advance(absl::Seconds(3));
  EXPECT_LT(AgeOf(Load()->info.claim), absl::Seconds(4));
  EXPECT_GE(AgeOf(Load()->info.claim), absl::Seconds(3));
  // Known to be unchanged up to a later revision.
  GenerationInfo later = InfoAt(10);
  later.claim.revision = 50;
  ASSERT_TRUE(last_good->NoteClaim(later).ok());
  EXPECT_EQ(Load()->info.revision, 10U);
  EXPECT_EQ(Load()->info.claim.revision, 50U);
  // After a reboot the wall clock's reading in the side record counts.
  machine_.Reboot(absl::Minutes(5));
  EXPECT_EQ(Load()->info.claim.proof, Proof::kEstimated);
  EXPECT_LT(AgeOf(Load()->info.claim), absl::Minutes(5) + absl::Seconds(1));
}

TEST_F(LastGoodTest, AClaimOfOtherDataDoesNotCount) {
  auto last_good = Open();
  ASSERT_TRUE(Write(*last_good, kOld, InfoAt(10)).ok());
  machine_.Advance(absl::Minutes(1));
  GenerationInfo other = InfoAt(10);
  other.store.incarnation = 1;
  ASSERT_TRUE(last_good->NoteClaim(other).ok());
  ASSERT_TRUE(last_good->NoteClaim(InfoAt(11)).ok());
  EXPECT_GE(AgeOf(Load()->info.claim), absl::Minutes(1));
  // Nor does one that was for the generation before.
  ASSERT_TRUE(last_good->NoteClaim(InfoAt(10)).ok());
  EXPECT_LT(AgeOf(Load()->info.claim), absl::Seconds(1));
  ASSERT_TRUE(Write(*last_good, kNew, InfoAt(20, absl::Hours(1))).ok());
  EXPECT_GE(AgeOf(Load()->info.claim), absl::Hours(1));
}

TEST_F(LastGoodTest, ClaimsReachTheDiskOnceASecondAndTheLastAtTheEnd) {
  LastGood::Options counting = options();
  int written = 0;
  counting.before_step = [&](std::string_view step) {
    written += step == "claim" ? 1 : 0;
    return 0;
  };
  auto last_good = CacheTest::Open(counting);
  ASSERT_TRUE(Write(*last_good, kOld, InfoAt(10)).ok());
  for (int i = 0; i < 95; ++i) {
    machine_.Advance(absl::Milliseconds(100));
    ASSERT_TRUE(last_good->NoteClaim(InfoAt(10)).ok());
  }
  EXPECT_EQ(written, 10);
  last_good.reset();
  EXPECT_EQ(written, 11);
  EXPECT_LT(AgeOf(Load()->info.claim), absl::Milliseconds(10));
}

TEST_F(LastGoodTest, ADamagedClaimMakesTheAgeLargerNeverSmaller) {
  auto last_good = Open();
  ASSERT_TRUE(Write(*last_good, kOld, InfoAt(10)).ok());
  const std::string path = dir_.path() + "/" + FilesWith(dir_.path(), ".log").at(0);
  const size_t base_bytes = fs::file_size(path);
  for (int i = 0; i < 2; ++i) {
    machine_.Advance(absl::Minutes(1));
    ASSERT_TRUE(last_good->NoteClaim(InfoAt(10)).ok());
  }
  machine_.Advance(absl::Minutes(1));
  const std::string sound = ReadFile(path);
  for (size_t bit = 0; bit < 8 * sound.size(); ++bit) {
    std::string flipped = sound;
    flipped[bit / 8] = static_cast<char>(flipped[bit / 8] ^ (1 << (bit % 8)));
    WriteFile(path, flipped);
    const auto loaded = last_good->Load(nullptr);
    ASSERT_TRUE(loaded.ok());
    ASSERT_GE(AgeOf(loaded->info.claim), absl::Minutes(1)) << "bit " << bit;
    // Without the first of the log's three records, only the claim of the cache file is left.
    const absl::Duration most = absl::Minutes(bit / 8 < base_bytes ? 3 : 2) + absl::Seconds(1);
    ASSERT_LT(AgeOf(loaded->info.claim), most) << "bit " << bit;
  }
  for (size_t length = 0; length < sound.size(); ++length) {
    WriteFile(path, sound.substr(0, length));
    ASSERT_GE(AgeOf(last_good->Load(nullptr)->info.claim), absl::Minutes(1)) << length;
  }
}

TEST_F(LastGoodTest, AFileFromBeforeTheClockWasSetHasTheAgeOfAnEarlierOne) {
  ASSERT_TRUE(Write(*Open(), kOld, InfoAt(10)).ok());
  machine_.Reboot(absl::Minutes(1));
  machine_.wall.synchronized = false;
  ASSERT_TRUE(Write(*Open(), kNew, InfoAt(20)).ok());
  machine_.Reboot(absl::Minutes(1));
  machine_.wall.synchronized = true;
  const auto loaded = Load();
  EXPECT_EQ(RecordsOf(*loaded), kNew);
  EXPECT_EQ(loaded->info.claim.proof, Proof::kEstimated);
  EXPECT_GE(AgeOf(loaded->info.claim), absl::Minutes(2));
}

}  // namespace
}  // namespace holdfast::internal::last_good_test
