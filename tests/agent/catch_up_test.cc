// Tests in virtual time how reads and writes wait for the agent's mirror to catch up with the
// cluster (Agent R1 and R4).
#include "agent/copy/catch_up.h"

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

class Waiting : public testing::Test {
 protected:
  Waiting() { catch_up_.OnPublished({kStore, 10}, /*held=*/false, kNoAge); }

  CatchUp::Done Note(const std::string& who) {
    return [this, who](Verdict verdict) { told_[who] = verdict; };
  }
  void Read(const std::string& who, absl::Duration patience = absl::Seconds(2)) {
    catch_up_.AwaitCurrent(patience, Note(who));
  }
  void Answer(int64_t revision) { catch_up_.OnAnswer(Position{kStore, revision}); }
  void Publish(int64_t revision, bool held = false, absl::Duration age = kNoAge) {
    catch_up_.OnPublished({kStore, revision}, held, age);
  }
  std::map<std::string, Verdict> Told() { return std::exchange(told_, {}); }

  base::FakeClock clock_;
  test::VirtualScheduler time_{&clock_};
  int questions_ = 0;
  std::vector<int64_t> hurried_;
  std::map<std::string, Verdict> told_;
  CatchUp catch_up_{{.scheduler = &time_,
                     .ask = [this] { ++questions_; },
                     .hurry = [this](int64_t revision) { hurried_.push_back(revision); }}};
};

TEST_F(Waiting, AQuestionCountsOnlyForThoseWhoCameBeforeIt) {
  Read("first");
  Read("second");
  Read("third");
  EXPECT_EQ(questions_, 1);
  Answer(10);
  EXPECT_THAT(Told(), ElementsAre(Pair("first", Verdict::kCurrent)));
  EXPECT_EQ(questions_, 2);
  Answer(10);
  EXPECT_EQ(Told().size(), 2u);
  EXPECT_EQ(questions_, 2);
}

TEST_F(Waiting, TheCopyIsNotServedBeforeItIsAsFarAsTheStore) {
  Read("reader");
  Answer(12);
  EXPECT_THAT(hurried_, ElementsAre(12));
  Publish(11);
  catch_up_.OnPublished({{7, 78}, 99}, /*held=*/false, kNoAge);
  EXPECT_THAT(Told(), IsEmpty()) << "nor is another incarnation's revision";
  Publish(12);
  EXPECT_THAT(Told(), ElementsAre(Pair("reader", Verdict::kCurrent)));
  Read("next");
  EXPECT_THAT(hurried_, ElementsAre(12, 0)) << "while the store is busy, a mark goes along";
}

TEST_F(Waiting, AStoreThatWasRolledBackDoesNotConfirmTheCopy) {
  catch_up_.OnPublished({kStore, 10, /*epoch=*/5}, /*held=*/false, kNoAge);
  Read("behind");
  Answer(9);
  EXPECT_THAT(Told(), ElementsAre(Pair("behind", Verdict::kBehind)));
  Read("same revision");
  catch_up_.OnAnswer(Position{kStore, 10, /*epoch=*/6});
  EXPECT_THAT(Told(), IsEmpty());
  EXPECT_EQ(hurried_.back(), 0);
  catch_up_.OnPublished({kStore, 10, /*epoch=*/6}, /*held=*/false, kNoAge);
  Read("overtaken");
  Publish(11);
  Answer(10);
  EXPECT_THAT(Told(), ElementsAre(Pair("overtaken", Verdict::kCurrent),
                                  Pair("same revision", Verdict::kCurrent)));
}

TEST_F(Waiting, ACopyWithoutAnEpochNeedsABookmarkIfTheStoreHasOne) {
  Read("reader");
  catch_up_.OnAnswer(Position{kStore, 10, /*epoch=*/6});
  EXPECT_THAT(Told(), IsEmpty());
  EXPECT_THAT(hurried_, ElementsAre(0));
  Publish(10);
  EXPECT_THAT(Told(), ElementsAre(Pair("reader", Verdict::kCurrent)));
}

TEST_F(Waiting, ACopyThatDoesNotFollowIsWaitedForOnce) {
  Read("first");
  Answer(12);
  time_.Advance(absl::Milliseconds(990));
  EXPECT_THAT(Told(), IsEmpty());
  time_.Advance(absl::Milliseconds(20));
  Read("second");
  Answer(13);
  EXPECT_THAT(Told(),
              ElementsAre(Pair("first", Verdict::kBehind), Pair("second", Verdict::kBehind)));
  Publish(12);
  Read("third");
  Answer(13);
  EXPECT_THAT(Told(), IsEmpty());
  Publish(12, /*held=*/true);
  EXPECT_THAT(Told(), ElementsAre(Pair("third", Verdict::kBehind)));
}

TEST_F(Waiting, WithoutAQuorumNobodyWaitsAndOneQuestionASecondGoesOut) {
  Read("hasty", absl::Milliseconds(50));
  Read("patient");
  time_.Advance(absl::Milliseconds(60));
  EXPECT_THAT(Told(), ElementsAre(Pair("hasty", Verdict::kNoQuorum)));
  catch_up_.OnAnswer(std::nullopt);
  EXPECT_THAT(Told(), ElementsAre(Pair("patient", Verdict::kNoQuorum)));
  for (int tenth = 0; tenth < 50; ++tenth) {
    const int before = questions_;
    Read("reader");
    EXPECT_THAT(Told(), ElementsAre(Pair("reader", Verdict::kNoQuorum)));
    if (questions_ > before) catch_up_.OnAnswer(std::nullopt);
    time_.Advance(absl::Milliseconds(100));
  }
  EXPECT_EQ(questions_, 5);
  EXPECT_TRUE(catch_up_.HasNoLeader());
  Read("strict", absl::InfiniteDuration());
  EXPECT_THAT(Told(), IsEmpty());
}

TEST_F(Waiting, AYoungClaimOrAWriteShowsThatTheQuorumIsBack) {
  for (const bool by_write : {false, true}) {
    Read("before");
    catch_up_.OnAnswer(std::nullopt);
    time_.Advance(absl::Milliseconds(500));
    Publish(10, /*held=*/false, absl::Milliseconds(600));
    Read("old claim");
    EXPECT_EQ(Told().at("old claim"), Verdict::kNoQuorum);
    by_write ? catch_up_.AwaitWrite(10, Note("write"))
             : Publish(10, false, absl::Milliseconds(400));
    Read("after");
    Answer(10);
    EXPECT_EQ(Told().at("after"), Verdict::kCurrent);
    EXPECT_FALSE(catch_up_.HasNoLeader());
    time_.Advance(absl::Milliseconds(1));
  }
}

TEST_F(Waiting, AWriteIsAnsweredWhenTheCopyShowsItOrAfterItsTime) {
  catch_up_.AwaitWrite(11, Note("shown"));
  catch_up_.AwaitWrite(12, Note("late"));
  EXPECT_THAT(Told(), IsEmpty());
  Publish(11);
  EXPECT_THAT(Told(), ElementsAre(Pair("shown", Verdict::kCurrent)));
  time_.Advance(CatchUp::kWriteWaitMax);
  EXPECT_THAT(Told(), ElementsAre(Pair("late", Verdict::kBehind)));
}

}  // namespace
}  // namespace holdfast::agent
