// Tests in virtual time how reads and writes wait for the agent's mirror to catch up with the
// cluster (Agent R1 and R4).
#include "agent/mirror/catch_up.h"

#include <map>
#include <string>

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include "tests/client/mirror_world.h"

namespace holdfast::agent {
namespace {

using Verdict = CatchUp::Verdict;
using testing::ElementsAre;
using testing::IsEmpty;
using testing::Pair;

constexpr Origin kStore = {{7, 77}};
constexpr absl::Duration kNoAge = absl::InfiniteDuration();

class CatchUpTest : public testing::Test {
 protected:
  CatchUpTest() { catch_up_.OnPublished({kStore, 10}, /*rejected=*/false, kNoAge); }

  CatchUp::Done RecordVerdict(const std::string& who) {
    return [this, who](Verdict verdict) { verdicts_[who] = verdict; };
  }
  void Read(const std::string& who, absl::Duration timeout = absl::Seconds(2)) {
    catch_up_.AwaitCurrent(timeout, RecordVerdict(who));
  }
  void RespondToQuery(int64_t revision) { catch_up_.OnQueryResult(Position{kStore, revision}); }
  void Publish(int64_t revision, bool rejected = false, absl::Duration age = kNoAge) {
    catch_up_.OnPublished({kStore, revision}, rejected, age);
  }
  std::map<std::string, Verdict> TakeVerdicts() { return std::exchange(verdicts_, {}); }

  base::FakeClock clock_;
  test::VirtualScheduler time_{&clock_};
  int queries_ = 0;
  std::vector<int64_t> bookmark_requests_;
  std::map<std::string, Verdict> verdicts_;
  CatchUp catch_up_{
      {.scheduler = &time_,
       .send_query = [this] { ++queries_; },
       .request_bookmarks = [this](int64_t revision) { bookmark_requests_.push_back(revision); }}};
};

TEST_F(CatchUpTest, AQueryConfirmsOnlyReadsThatBeganBeforeIt) {
  Read("first");
  Read("second");
  Read("third");
  EXPECT_EQ(queries_, 1);
  RespondToQuery(10);
  EXPECT_THAT(TakeVerdicts(), ElementsAre(Pair("first", Verdict::kCurrent)));
  EXPECT_EQ(queries_, 2);
  RespondToQuery(10);
  EXPECT_EQ(TakeVerdicts().size(), 2u);
  EXPECT_EQ(queries_, 2);
}

TEST_F(CatchUpTest, AReadWaitsUntilTheMirrorReachesTheStoresRevision) {
  Read("reader");
  RespondToQuery(12);
  EXPECT_THAT(bookmark_requests_, ElementsAre(12));
  Publish(11);
  catch_up_.OnPublished({{7, 78}, 99}, /*rejected=*/false, kNoAge);
  EXPECT_THAT(TakeVerdicts(), IsEmpty()) << "nor is another incarnation's revision";
  Publish(12);
  EXPECT_THAT(TakeVerdicts(), ElementsAre(Pair("reader", Verdict::kCurrent)));
  Read("next");
  EXPECT_THAT(bookmark_requests_, ElementsAre(12, 0))
      << "while the store is busy, a mark goes along";
}

TEST_F(CatchUpTest, AStoreThatWentBackDoesNotConfirmTheMirror) {
  catch_up_.OnPublished({kStore, 10, /*epoch=*/5}, /*rejected=*/false, kNoAge);
  Read("behind");
  RespondToQuery(9);
  EXPECT_THAT(TakeVerdicts(), ElementsAre(Pair("behind", Verdict::kBehind)));
  Read("same revision");
  catch_up_.OnQueryResult(Position{kStore, 10, /*epoch=*/6});
  EXPECT_THAT(TakeVerdicts(), IsEmpty());
  EXPECT_EQ(bookmark_requests_.back(), 0);
  catch_up_.OnPublished({kStore, 10, /*epoch=*/6}, /*rejected=*/false, kNoAge);
  Read("overtaken");
  Publish(11);
  RespondToQuery(10);
  EXPECT_THAT(TakeVerdicts(), ElementsAre(Pair("overtaken", Verdict::kCurrent),
                                          Pair("same revision", Verdict::kCurrent)));
}

TEST_F(CatchUpTest, AMirrorWithoutAnEpochNeedsABookmarkIfTheStoreHasOne) {
  Read("reader");
  catch_up_.OnQueryResult(Position{kStore, 10, /*epoch=*/6});
  EXPECT_THAT(TakeVerdicts(), IsEmpty());
  EXPECT_THAT(bookmark_requests_, ElementsAre(0));
  Publish(10);
  EXPECT_THAT(TakeVerdicts(), ElementsAre(Pair("reader", Verdict::kCurrent)));
}

TEST_F(CatchUpTest, AStuckMirrorIsWaitedForOnlyOnce) {
  Read("first");
  RespondToQuery(12);
  time_.Advance(absl::Milliseconds(990));
  EXPECT_THAT(TakeVerdicts(), IsEmpty());
  time_.Advance(absl::Milliseconds(20));
  Read("second");
  RespondToQuery(13);
  EXPECT_THAT(TakeVerdicts(),
              ElementsAre(Pair("first", Verdict::kBehind), Pair("second", Verdict::kBehind)));
  Publish(12);
  Read("third");
  RespondToQuery(13);
  EXPECT_THAT(TakeVerdicts(), IsEmpty());
  Publish(12, /*rejected=*/true);
  EXPECT_THAT(TakeVerdicts(), ElementsAre(Pair("third", Verdict::kBehind)));
}

TEST_F(CatchUpTest, WithoutAQuorumReadsDoNotWaitAndOneQueryIsSentPerSecond) {
  Read("hasty", absl::Milliseconds(50));
  Read("patient");
  time_.Advance(absl::Milliseconds(60));
  EXPECT_THAT(TakeVerdicts(), ElementsAre(Pair("hasty", Verdict::kNoQuorum)));
  catch_up_.OnQueryResult(std::nullopt);
  EXPECT_THAT(TakeVerdicts(), ElementsAre(Pair("patient", Verdict::kNoQuorum)));
  for (int tenth = 0; tenth < 50; ++tenth) {
    const int before = queries_;
    Read("reader");
    EXPECT_THAT(TakeVerdicts(), ElementsAre(Pair("reader", Verdict::kNoQuorum)));
    if (queries_ > before) catch_up_.OnQueryResult(std::nullopt);
    time_.Advance(absl::Milliseconds(100));
  }
  EXPECT_EQ(queries_, 5);
  EXPECT_TRUE(catch_up_.HasNoLeader());
  Read("strict", absl::InfiniteDuration());
  EXPECT_THAT(TakeVerdicts(), IsEmpty());
}

TEST_F(CatchUpTest, ARecentProofOrAWriteShowsThatTheQuorumIsBack) {
  for (const bool by_write : {false, true}) {
    Read("before");
    catch_up_.OnQueryResult(std::nullopt);
    time_.Advance(absl::Milliseconds(500));
    Publish(10, /*rejected=*/false, absl::Milliseconds(600));
    Read("old claim");
    EXPECT_EQ(TakeVerdicts().at("old claim"), Verdict::kNoQuorum);
    by_write ? catch_up_.AwaitWrite(10, RecordVerdict("write"))
             : Publish(10, false, absl::Milliseconds(400));
    Read("after");
    RespondToQuery(10);
    EXPECT_EQ(TakeVerdicts().at("after"), Verdict::kCurrent);
    EXPECT_FALSE(catch_up_.HasNoLeader());
    time_.Advance(absl::Milliseconds(1));
  }
}

TEST_F(CatchUpTest, AWriteCompletesWhenTheMirrorHasItOrAfterATimeout) {
  catch_up_.AwaitWrite(11, RecordVerdict("shown"));
  catch_up_.AwaitWrite(12, RecordVerdict("late"));
  EXPECT_THAT(TakeVerdicts(), IsEmpty());
  Publish(11);
  EXPECT_THAT(TakeVerdicts(), ElementsAre(Pair("shown", Verdict::kCurrent)));
  time_.Advance(CatchUp::kWriteWaitMax);
  EXPECT_THAT(TakeVerdicts(), ElementsAre(Pair("late", Verdict::kBehind)));
}

}  // namespace
}  // namespace holdfast::agent
