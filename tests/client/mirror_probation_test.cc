// Tests when data passes its probation, and which changes are blamed for a crash before then.
// probation_test.cc tests the same with whole processes.
#include <gtest/gtest.h>

#include <string>

#include "client/core/probation.h"
#include "client/versions/version_store.h"

namespace holdfast::internal {
namespace {

constexpr absl::Duration kLength = absl::Seconds(60);

class ProbationRecordTest : public ::testing::Test {
 protected:
  Version Put(const std::string& key, const std::string& value) {
    store_.Put({.key = key, .value = value});
    ++revision_;
    return {.records = store_.Build(revision_), .build = revision_, .revision = revision_};
  }
  // Serves `version` from `now` on, as if it were served as soon as it arrived. Returns the new
  // probation record, if it has changed.
  std::optional<Trial> Serve(const Version& version, absl::Duration now) {
    probation_.NoteChange(now);
    return probation_.NextRecord(version);
  }

  VersionStore store_;
  uint64_t revision_ = 0;
  Probation probation_{kLength};
};

TEST_F(ProbationRecordTest, AFixThatArrivesDuringAHangIsNotBlamed) {
  probation_.PassNow(Put("k", "good"));
  const Version bad = Put("k", "bad");
  const std::optional<Trial> blamed = Serve(bad, absl::Seconds(1));
  ASSERT_TRUE(probation_.NoteHang(bad, true, absl::Seconds(1)));
  const Version repaired = Put("k", "repaired");
  EXPECT_EQ(Serve(repaired, absl::Seconds(9)), blamed);
  ASSERT_TRUE(probation_.NoteHang(repaired, false, absl::Seconds(10)));
  EXPECT_NE(probation_.NextRecord(repaired), blamed);
}

TEST_F(ProbationRecordTest, AHangRightAfterTheStartBlamesTheUnprovenCacheFile) {
  const Version cached = Put("k", "bad");
  probation_.Begin(Loaded(), cached, absl::Seconds(1));
  const Version repaired = Put("k", "repaired");
  Serve(repaired, absl::Seconds(2));
  probation_.NoteHang(repaired, true, /*last_heartbeat=*/absl::Seconds(1));
  EXPECT_EQ(probation_.NextRecord(repaired),
            Trial{.set = VersionStore::ContentDigest(cached.records)});
}

TEST_F(ProbationRecordTest, DataPassesProbationDespiteConstantChanges) {
  std::optional<uint64_t> good;
  for (int second = 0; second < 120; ++second) {
    const absl::Duration now = absl::Seconds(second);
    const Version served = Put("k", std::to_string(second));
    Serve(served, now);
    if (const auto passed = probation_.Advance(served, now)) good = passed;
    EXPECT_EQ(good.has_value(), second >= 60);
  }
  EXPECT_GE(*good, 50u);
  EXPECT_LE(*good, 60u);
}

TEST_F(ProbationRecordTest, ARecordNamesTheChangedKeysExceptOverriddenOnes) {
  const Version first = Put("k", "1");
  EXPECT_EQ(Serve(first, {}), std::nullopt) << "there is nothing to go back to";
  probation_.PassNow(first);
  Version second = Put("k", "2");
  const Suspect k{"k", protocol::DigestOfContent("k", "2")};
  EXPECT_EQ(Serve(second, {}), (Trial{.changes = {k}}));
  Version third = Put("mended", "3");
  OverrideLayer layer;
  layer.file.deleted = {"mended"};
  third.layer = std::make_shared<OverrideLayer>(layer);
  EXPECT_EQ(Serve(third, {}), (Trial{.changes = {k}}));
  for (size_t i = 0; i < kBlamedKeysMax; ++i) third = Put(std::to_string(i), "");
  EXPECT_EQ(Serve(third, {}), (Trial{.set = VersionStore::ContentDigest(third.records)}));
  probation_.PassNow(third);
  EXPECT_EQ(Serve(third, {}), Trial()) << "it is taken back, once";
  EXPECT_EQ(Serve(third, {}), std::nullopt);
}

TEST_F(ProbationRecordTest, AValueThatIsWrittenAgainIsNotBlamed) {
  probation_.PassNow(Put("same", "1"));
  Put("same", "2");
  store_.Put({.key = "same", .value = "1", .mod_revision = 7});
  const Suspect k{"k", protocol::DigestOfContent("k", "bad")};
  EXPECT_EQ(Serve(Put("k", "bad"), {}), (Trial{.changes = {k}}));
}

TEST_F(ProbationRecordTest, ACacheFileStaysInProbationWhenItsVersionIsReplaced) {
  const Version copy = Put("k", "1");
  probation_.Begin(Loaded(), copy, {});
  probation_.ReplaceBest(copy);
  EXPECT_EQ(probation_.Advance(copy, kLength / 2), std::nullopt);
  EXPECT_FALSE(probation_.IsGood(copy.records));
  EXPECT_EQ(probation_.Advance(copy, kLength), copy.revision);
  EXPECT_TRUE(probation_.IsGood(copy.records));
}

}  // namespace
}  // namespace holdfast::internal
