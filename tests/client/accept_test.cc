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
  Commit({{"/a/file", ValueOfSize(100'000)}});
  ASSERT_FALSE(ServesNewestAfterPoll());
  EXPECT_THAT(RejectionReason(), HasSubstr("`holdfastctl accept /a/`"));
  EXPECT_LE(RejectionReason().size(), 256u - 64);
  Accept();
  EXPECT_TRUE(ServesNewestAfterPoll()) << RejectionReason();
}

TEST_F(AcceptTest, TheRejectionOffersTheSafeActionFirst) {
  Add(Keys(0, 19, "v"));
  Begin();
  Commit(Keys(0, 18, ""), kApprovalPollTime);
  EXPECT_EQ(RejectionReason(),
            "it deletes 18 of 20 keys (limit 30 %). To revert: `holdfastctl undo " +
                std::to_string(revision_) + " /a/`. If intended: `holdfastctl accept /a/`");
  Commit(Keys(18, 19, ""), kApprovalPollTime);
  EXPECT_THAT(RejectionReason(),
              HasSubstr("`holdfastctl undo " + std::to_string(revision_ - 1) + " /a/`"))
      << "the later change may be good";
}

TEST_F(AcceptTest, CommandsThatAMemberWouldTruncateNameNoPrefix) {
  const std::string prefix = "/" + std::string(62, 'p') + "/";
  store_ = {{prefix + "file", ValueOfSize(20'000)}};
  Open({{prefix, Policy::FailStatic()}});
  Commit({{prefix + "file", ValueOfSize(100'000)}}, kApprovalPollTime);
  const std::string why(mirror(prefix).status().refused_why.message());
  EXPECT_THAT(why, HasSubstr("`holdfastctl accept PREFIX`"));
  EXPECT_LE(why.size(), 256u);
}

TEST_F(AcceptTest, DeletionsAreLetThroughToTheLastKey) {
  Add(Keys(0, 20, "v"));
  Begin();
  for (const Records& loss : {Keys(0, 20, ""), Records{{"/a/file", ""}}}) {
    Commit(loss);
    ASSERT_FALSE(ServesNewestAfterPoll());
    EXPECT_LE(RejectionReason().size(), 256u - 64);
    Accept();
    EXPECT_TRUE(ServesNewestAfterPoll()) << RejectionReason();
  }
}

TEST_F(AcceptTest, AMirrorThatKnowsOnlyTheBadDataFollowsARollbackAtOnce) {
  store_ = {{"/a/file", "stump"}};
  Begin();
  Rollback({{"/a/file", ValueOfSize(20'000)}});
  scheduler_->Advance(timing_.tick);
  EXPECT_TRUE(ServesNewest()) << RejectionReason();
  EXPECT_EQ(mirror().status().rejections, 1u);
}

TEST_F(AcceptTest, ABusyPrefixIsLetThrough) {
  Begin();
  Commit({{"/a/file", ValueOfSize(100'000)}});
  Accept();
  for (size_t i = 0; i < 40; ++i)
    Commit({{"/a/file", ValueOfSize(100'000 + i)}}, kApprovalPollTime / 40);
  EXPECT_TRUE(ServesNewest()) << RejectionReason();
}

TEST_F(AcceptTest, BadDataRightAfterAnApprovalIsRejectedUntilFixed) {
  store_ = {{"/a/file", "stump"}};
  Begin();
  Rollback({{"/a/file", ValueOfSize(20'000)}});
  Commit({{"/a/file", ValueOfSize(41'000)}}, absl::ZeroDuration());
  EXPECT_FALSE(ServesNewestAfterPoll());
  EXPECT_THAT(RejectionReason(), HasSubstr("from 20007 to 41007 bytes"));
  Commit({{"/a/file", ValueOfSize(21'000)}}, absl::ZeroDuration());
  EXPECT_TRUE(ServesNewest()) << RejectionReason();
  Commit({{"/a/file", ValueOfSize(100'000)}});
  EXPECT_FALSE(ServesNewestAfterPoll()) << "it is used up";
}

TEST_F(AcceptTest, LaterDeletionsAreComparedWithTheApprovedData) {
  Add(Keys(0, 100, "v"));
  Begin();
  Records changes = Keys(0, 90, "");
  for (const auto& added : Keys(100, 110, "v")) changes.push_back(added);
  Rollback(changes);
  Commit(Keys(96, 104, ""), absl::ZeroDuration());
  EXPECT_FALSE(ServesNewestAfterPoll());
  EXPECT_THAT(RejectionReason(), HasSubstr("8 of 21 keys"));
}

TEST_F(AcceptTest, BadDataAfterAnApprovalStaysRejectedAfterAFullSync) {
  Begin();
  Rollback({{"/a/file", ValueOfSize(50'000)}});
  Commit({{"/a/file", ValueOfSize(200'000)}}, absl::ZeroDuration());
  ASSERT_FALSE(ServesNewestAfterPoll());
  Reload();
  ASSERT_EQ(mirror().status().loads, 2u);
  EXPECT_FALSE(ServesNewestAfterPoll());
}

TEST_F(AcceptTest, AnApprovalCoversOnlyKeysUnderItsPrefix) {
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
    EXPECT_EQ(ServesNewestAfterPoll(), taken) << prefix;
    Close();
  }
}

TEST_F(AcceptTest, AnUndoApprovesOnlyItsOwnRevision) {
  Add(Keys(0, 20, "v"));
  Begin();
  Commit(Keys(0, 20, ""));
  Undo({{"/a/typo", "mended"}});
  EXPECT_FALSE(ServesNewestAfterPoll());
  Commit(Keys(0, 20, "v"));
  ASSERT_TRUE(ServesNewest());
  Undo(Keys(0, 20, ""));
  ASSERT_FALSE(ServesNewest());
  EXPECT_TRUE(ServesNewestAfterPoll()) << RejectionReason();
}

TEST_F(AcceptTest, AnUndoneGrowthDoesNotLetAnEarlierOnePass) {
  Begin();
  Commit({{"/a/added", ValueOfSize(30'000)}});
  Commit({{"/a/file", ValueOfSize(500'000)}});
  Undo({{"/a/file", ValueOfSize(20'000)}});
  EXPECT_FALSE(ServesNewestAfterPoll());
}

TEST_F(AcceptTest, AnApprovalMayArriveBeforeItsEvents) {
  Begin();
  Commit({{"/a/file", ValueOfSize(100'000)}});
  AddApproval("/a/", 0, revision_ + 2);
  Commit({{"/a/file", ValueOfSize(300'000)}}, absl::ZeroDuration());
  ASSERT_TRUE(ServesNewestAfterPoll());
  Commit({{"/a/file", ValueOfSize(900'000)}}, absl::ZeroDuration());
  EXPECT_TRUE(ServesNewest()) << RejectionReason();
  Commit({{"/a/file", ValueOfSize(2'000'000)}});
  EXPECT_FALSE(ServesNewestAfterPoll());
}

TEST_F(AcceptTest, AnApprovalAppliesOnlyInItsOwnIncarnation) {
  revision_ = 5000;
  Begin();
  Accept();
  ++incarnation_;
  revision_ = 100;
  store_ = {{"/a/file", ValueOfSize(100'000)}};
  Reload();
  ASSERT_FALSE(ServesNewestAfterPoll());
  Accept();
  EXPECT_TRUE(ServesNewestAfterPoll()) << RejectionReason();
}

TEST_F(AcceptTest, AnApprovalAppliesAfterARestartWithoutKnownEvents) {
  EnableDiskCache();
  Begin();
  Close();
  store_ = {{"/a/file", ValueOfSize(100'000)}};
  revision_ += 5;
  Accept("/a/other");
  Begin();
  ASSERT_FALSE(ServesNewest());
  Close();
  Accept();
  store_ = {{"/a/file", ValueOfSize(101'000)}};
  ++revision_;
  Begin();
  EXPECT_TRUE(ServesNewest()) << RejectionReason();
}

TEST_F(AcceptTest, LaterChangesAreComparedWithAnApprovedFullSync) {
  Begin();
  store_ = {{"/a/file", ValueOfSize(100'000)}};
  Reload();
  Accept();
  Commit({{"/a/file", ValueOfSize(300'000)}}, absl::ZeroDuration());
  EXPECT_FALSE(ServesNewestAfterPoll());
  EXPECT_THAT(RejectionReason(), HasSubstr("from 100007 to 300007 bytes"));
}

TEST_F(AcceptTest, GuardsIgnoreOverriddenKeys) {
  EnableDiskCache();
  store_["/a/his"] = "1";
  Begin();
  Close();
  std::ofstream(internal::OverridePath(dir_, "/a/")) << R"({"put": {"/a/his": "mended"}})";
  Begin();
  Rollback({{"/a/file", ValueOfSize(50'000)}, {"/a/his", ValueOfSize(500'000)}});
  Commit({{"/a/file", ValueOfSize(200'000)}}, kApprovalPollTime);
  EXPECT_THAT(RejectionReason(), HasSubstr("from 50007 to 200007 bytes"));
  Accept();
  scheduler_->Advance(kApprovalPollTime);
  EXPECT_EQ(Value("/a/file").size(), 200'000u);
  EXPECT_EQ(Value("/a/his"), "mended");
}

TEST_F(AcceptTest, MaxBytesIsNotWaived) {
  Begin(Policy::FailStatic().MaxBytes(50'000));
  Rollback({{"/a/file", ValueOfSize(100'000)}});
  EXPECT_LE(ReportsIn(absl::Seconds(10)), 2u);
  EXPECT_THAT(RejectionReason(), HasSubstr("max_bytes"));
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
  await([this] { return ServesNewest(); });
  Rollback({{"/a/file", ValueOfSize(100'000)}});
  scheduler_->Advance(kApprovalPollTime);
  await([this] { return RejectionReason().find("too much") != std::string::npos; });
  EXPECT_EQ(Value("/a/file").size(), 20'000u);
  EXPECT_LE(ReportsIn(absl::Seconds(10)), 2u);
}

TEST_F(AcceptTest, APolicyMayIgnoreApprovals) {
  Begin(Policy::FailStatic().IgnoreAccept());
  Rollback({{"/a/file", ValueOfSize(100'000)}});
  EXPECT_LE(ReportsIn(absl::Minutes(1)), 5u);
  EXPECT_FALSE(ServesNewest());
  EXPECT_THAT(RejectionReason(), Not(HasSubstr("holdfastctl accept")));
  mirror().MarkAccepted(revision_);
  scheduler_->Drain();
  EXPECT_TRUE(ServesNewest());
}

TEST_F(AcceptTest, AMirrorPollsOftenOnlyAfterARejection) {
  Begin();
  EXPECT_LE(ReportsIn(absl::Minutes(1)), 4u);
  Commit({{"/a/file", ValueOfSize(100'000)}});
  for (int i = 0; i < 30; ++i) {
    const size_t reports = ReportsIn(kApprovalPollTime);
    ASSERT_TRUE(reports == 1 || reports == 2) << reports;
  }
  Accept();
  ASSERT_TRUE(ServesNewestAfterPoll());
  EXPECT_LE(ReportsIn(absl::Minutes(1)), 5u);
}

TEST_F(AcceptTest, APrefixThatNeedsShellQuotingIsLeftOutOfTheCommand) {
  const std::string prefix = "/a b;/";
  store_ = {{prefix + "file", ValueOfSize(20'000)}};
  Open({{prefix, Policy::FailStatic()}});
  Commit({{prefix + "file", ValueOfSize(100'000)}}, kApprovalPollTime);
  EXPECT_THAT(std::string(mirror(prefix).status().refused_why.message()),
              HasSubstr("`holdfastctl accept PREFIX`"));
}

}  // namespace
}  // namespace holdfast::test
