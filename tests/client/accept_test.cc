// Tests which changes an approval lets pass a mirror's guards, and which it does not (Changes K1).
#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <chrono>
#include <filesystem>
#include <fstream>

#include "tests/client/accept_fixture.h"

namespace holdfast::test {
namespace {

using ::testing::HasSubstr;
using ::testing::Not;

TEST_F(AcceptTest, GrowthIsLetThrough) {
  Begin();
  Commit({{"/a/file", File(100'000)}});
  ASSERT_FALSE(TakenOnceAsked());
  EXPECT_THAT(Why(), HasSubstr("`holdfastctl accept /a/`"));
  EXPECT_LE(Why().size(), 256u - 64);
  Accept();
  EXPECT_TRUE(TakenOnceAsked()) << Why();
}

TEST_F(AcceptTest, TheRejectionOffersTheSafeActionFirst) {
  Add(Keys(0, 19, "v"));
  Begin();
  const std::string good = std::to_string(revision_);
  Commit(Keys(0, 18, ""), kAsked);
  EXPECT_EQ(Why(), "it deletes 18 of 20 keys (limit 30 %). To revert: `holdfastctl undo " +
                       std::to_string(revision_) + " /a/`. If intended: `holdfastctl accept /a/`");
  Commit(Keys(18, 19, ""), kAsked);
  EXPECT_THAT(Why(), HasSubstr("To revert: `holdfastctl rollback /a/ --to " + good + "`"))
      << "an undo would revert only the last of two revisions";
}

TEST_F(AcceptTest, CommandsThatAMemberWouldTruncateNameNoPrefix) {
  const std::string prefix = "/" + std::string(62, 'p') + "/";
  store_ = {{prefix + "file", File(20'000)}};
  Open({{prefix, Policy::FailStatic()}});
  Commit({{prefix + "file", File(100'000)}}, kAsked);
  const std::string why(mirror(prefix).status().refused_why.message());
  EXPECT_THAT(why, HasSubstr("`holdfastctl accept PREFIX`"));
  EXPECT_LE(why.size(), 256u);
}

TEST_F(AcceptTest, DeletionsAreLetThroughToTheLastKey) {
  Add(Keys(0, 20, "v"));
  Begin();
  for (const Records& loss : {Keys(0, 20, ""), Records{{"/a/file", ""}}}) {
    Commit(loss);
    ASSERT_FALSE(TakenOnceAsked());
    EXPECT_LE(Why().size(), 256u - 64);
    Accept();
    EXPECT_TRUE(TakenOnceAsked()) << Why();
  }
}

TEST_F(AcceptTest, AMirrorThatKnowsOnlyTheBadSetFollowsARollbackAtOnce) {
  store_ = {{"/a/file", "stump"}};
  Begin();
  Rollback({{"/a/file", File(20'000)}});
  scheduler_->Advance(timing_.tick);
  EXPECT_TRUE(Taken()) << Why();
  EXPECT_EQ(mirror().status().rejections, 1u);
}

TEST_F(AcceptTest, ABusyPrefixIsLetThrough) {
  Begin();
  Commit({{"/a/file", File(100'000)}});
  Accept();
  for (size_t i = 0; i < 40; ++i) Commit({{"/a/file", File(100'000 + i)}}, kAsked / 40);
  EXPECT_TRUE(Taken()) << Why();
}

TEST_F(AcceptTest, APoisonRightBehindItIsHeldUntilItIsMended) {
  store_ = {{"/a/file", "stump"}};
  Begin();
  Rollback({{"/a/file", File(20'000)}});
  Commit({{"/a/file", File(41'000)}}, absl::ZeroDuration());
  EXPECT_FALSE(TakenOnceAsked());
  EXPECT_THAT(Why(), HasSubstr("from 20007 to 41007 bytes"));
  Commit({{"/a/file", File(21'000)}}, absl::ZeroDuration());
  EXPECT_TRUE(Taken()) << Why();
  Commit({{"/a/file", File(100'000)}});
  EXPECT_FALSE(TakenOnceAsked()) << "it is used up";
}

TEST_F(AcceptTest, DeletionsBehindItAreAShareOfWhatWasLeftAndAdded) {
  Add(Keys(0, 100, "v"));
  Begin();
  Records changes = Keys(0, 90, "");
  for (const auto& added : Keys(100, 110, "v")) changes.push_back(added);
  Rollback(changes);
  Commit(Keys(96, 104, ""), absl::ZeroDuration());
  EXPECT_FALSE(TakenOnceAsked());
  EXPECT_THAT(Why(), HasSubstr("8 of 21 keys"));
}

TEST_F(AcceptTest, APoisonBehindItStaysHeldThroughALoad) {
  Begin();
  Rollback({{"/a/file", File(50'000)}});
  Commit({{"/a/file", File(200'000)}}, absl::ZeroDuration());
  ASSERT_FALSE(TakenOnceAsked());
  Reload();
  ASSERT_EQ(mirror().status().loads, 2u);
  EXPECT_FALSE(TakenOnceAsked());
}

TEST_F(AcceptTest, ItIsOfTheKeysBelowItsPrefix) {
  for (const auto& [prefix, taken] : {std::pair{"", true},
                                      {"/", true},
                                      {"/a/", true},
                                      {"/a/10", true},
                                      {"/a/100", false},
                                      {"/a/file", false},
                                      {"/b/", false}}) {
    Add(Keys(0, 40, "v"));
    Begin();
    Commit(Keys(0, 40, ""));
    Accept(prefix);
    EXPECT_EQ(TakenOnceAsked(), taken) << prefix;
    Close();
  }
}

TEST_F(AcceptTest, AnUndoIsOfItsOwnRevision) {
  Add(Keys(0, 20, "v"));
  Begin();
  Commit(Keys(0, 20, ""));
  Undo({{"/a/typo", "mended"}});
  EXPECT_FALSE(TakenOnceAsked());
  Commit(Keys(0, 20, "v"));
  ASSERT_TRUE(Taken());
  Undo(Keys(0, 20, ""));
  ASSERT_FALSE(Taken());
  EXPECT_TRUE(TakenOnceAsked()) << Why();
}

TEST_F(AcceptTest, ItMayComeBeforeItsEvents) {
  Begin();
  Commit({{"/a/file", File(100'000)}});
  Mark("/a/", 0, revision_ + 2);
  Commit({{"/a/file", File(300'000)}}, absl::ZeroDuration());
  ASSERT_TRUE(TakenOnceAsked());
  Commit({{"/a/file", File(900'000)}}, absl::ZeroDuration());
  EXPECT_TRUE(Taken()) << Why();
  Commit({{"/a/file", File(2'000'000)}});
  EXPECT_FALSE(TakenOnceAsked());
}

TEST_F(AcceptTest, ItCountsInItsOwnIncarnationAlsoIfRevisionsWentBack) {
  revision_ = 5000;
  Begin();
  Accept();
  ++incarnation_;
  revision_ = 100;
  store_ = {{"/a/file", File(100'000)}};
  Reload();
  ASSERT_FALSE(TakenOnceAsked());
  Accept();
  EXPECT_TRUE(TakenOnceAsked()) << Why();
}

TEST_F(AcceptTest, ItCountsAfterARestartAndWhereNoEventsAreKnown) {
  KeepOnDisk();
  Begin();
  Close();
  store_ = {{"/a/file", File(100'000)}};
  revision_ += 5;
  Accept("/a/other");
  Begin();
  ASSERT_FALSE(Taken());
  Close();
  Accept();
  store_ = {{"/a/file", File(101'000)}};
  ++revision_;
  Begin();
  EXPECT_TRUE(Taken()) << Why();
}

TEST_F(AcceptTest, WhatFollowsALoadIsJudgedAgainstIt) {
  Begin();
  store_ = {{"/a/file", File(100'000)}};
  Reload();
  Accept();
  Commit({{"/a/file", File(300'000)}}, absl::ZeroDuration());
  EXPECT_FALSE(TakenOnceAsked());
  EXPECT_THAT(Why(), HasSubstr("from 100007 to 300007 bytes"));
}

TEST_F(AcceptTest, AnOperatorsKeysCountForNothing) {
  KeepOnDisk();
  store_["/a/his"] = "1";
  Begin();
  Close();
  std::ofstream(internal::OverridePath(dir_, "/a/")) << R"({"put": {"/a/his": "mended"}})";
  Begin();
  Rollback({{"/a/file", File(50'000)}, {"/a/his", File(500'000)}});
  Commit({{"/a/file", File(200'000)}}, kAsked);
  EXPECT_THAT(Why(), HasSubstr("from 50007 to 200007 bytes"));
  Accept();
  scheduler_->Advance(kAsked);
  EXPECT_EQ(Value("/a/file").size(), 200'000u);
  EXPECT_EQ(Value("/a/his"), "mended");
}

TEST_F(AcceptTest, MaxBytesIsNotWaived) {
  Begin(Policy::FailStatic().MaxBytes(50'000));
  Rollback({{"/a/file", File(100'000)}});
  EXPECT_LE(ReportsIn(absl::Seconds(10)), 2u);
  EXPECT_THAT(Why(), HasSubstr("max_bytes"));
}

TEST_F(AcceptTest, AValidatorIsNotWaived) {
  // The validator runs on its own thread.
  const auto await = [this](const auto& done) {
    while (!done()) scheduler_->Drain();
  };
  const auto small = [](const MirrorSnapshot&, const MirrorSnapshot& after) {
    return after.bytes() < 50'000 ? absl::OkStatus() : absl::InvalidArgumentError("too much");
  };
  Begin(Policy::FailStatic().Validate(small, absl::Hours(1)));
  await([this] { return Taken(); });
  Rollback({{"/a/file", File(100'000)}});
  scheduler_->Advance(kAsked);
  await([this] { return Why().find("too much") != std::string::npos; });
  EXPECT_EQ(Value("/a/file").size(), 20'000u);
  EXPECT_LE(ReportsIn(absl::Seconds(10)), 2u);
}

TEST_F(AcceptTest, ASuspectIsNotWaived) {
  namespace fs = std::filesystem;
  KeepOnDisk();
  Begin();
  scheduler_->Advance(kProven);
  Restart();
  scheduler_->Advance(kProven);
  Commit({{"/a/k", "deadly"}});
  // Simulates a crash by keeping a copy of the directory as it is at this moment.
  const std::string crashed = dir_ + ".crashed";
  fs::create_directory(crashed, dir_);
  for (const fs::directory_entry& file : fs::directory_iterator(dir_)) {
    std::error_code vanished;
    fs::copy(file, crashed / file.path().filename(), vanished);
  }
  Close();
  fs::remove_all(std::exchange(dir_, crashed));
  store_["/a/file"] = File(100'000);
  Accept();
  Begin();
  scheduler_->Advance(absl::Seconds(46));
  EXPECT_THAT(Why(), HasSubstr("a process crashed"));
  EXPECT_EQ(Value("/a/k"), "none");
  Commit({{"/a/k", "mended"}}, absl::ZeroDuration());
  EXPECT_TRUE(Taken()) << "the acceptance was known all the while: " << Why();
}

TEST_F(AcceptTest, APolicyMayIgnoreIt) {
  Begin(Policy::FailStatic().IgnoreAccept());
  Rollback({{"/a/file", File(100'000)}});
  EXPECT_LE(ReportsIn(absl::Minutes(1)), 5u);
  EXPECT_FALSE(Taken());
  EXPECT_THAT(Why(), Not(HasSubstr("holdfastctl accept")));
  mirror().MarkAccepted(revision_);
  scheduler_->Drain();
  EXPECT_TRUE(Taken());
}

TEST_F(AcceptTest, OnlyAHeldMirrorAsksOften) {
  Begin();
  EXPECT_LE(ReportsIn(absl::Minutes(1)), 4u);
  Commit({{"/a/file", File(100'000)}});
  for (int i = 0; i < 30; ++i) {
    const size_t reports = ReportsIn(kAsked);
    ASSERT_TRUE(reports == 1 || reports == 2) << reports;
  }
  Accept();
  ASSERT_TRUE(TakenOnceAsked());
  EXPECT_LE(ReportsIn(absl::Minutes(1)), 5u);
}

TEST_F(AcceptTest, APrefixThatAShellWouldNotTakeIsLeftOutOfTheCommand) {
  const std::string prefix = "/a b;/";
  store_ = {{prefix + "file", File(20'000)}};
  Open({{prefix, Policy::FailStatic()}});
  Commit({{prefix + "file", File(100'000)}}, kAsked);
  EXPECT_THAT(std::string(mirror(prefix).status().refused_why.message()),
              HasSubstr("`holdfastctl accept PREFIX`"));
}

}  // namespace
}  // namespace holdfast::test
