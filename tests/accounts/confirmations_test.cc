// Tests the budget and the sharing of confirmations, in virtual time (Accounts U11).
#include "client/mirror/confirmations.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <vector>

namespace holdfast::internal {
namespace {

using ::testing::ElementsAre;
using ::testing::IsEmpty;
using enum Confirmations::Admission;

class ConfirmationsTest : public ::testing::Test {
 protected:
  Confirmations::Admission Await(Confirmations::Id first) {
    return confirmations_.Await(first, now_,
                                [this](Confirmations::Id id) { ended_.push_back(id); });
  }
  Confirmations::Admission Await() { return Await(confirmations_.next()); }
  // Plays one refusal of a single thread. Returns false if it has not waited.
  bool Refuse(absl::Duration round_trip) {
    if (Await() != kNeedsProbe) return false;
    EXPECT_TRUE(confirmations_.Send(++nonce_));
    now_ += round_trip;
    confirmations_.OnBookmark(nonce_, 0, now_);
    return true;
  }

  Confirmations confirmations_;
  absl::Duration now_;
  uint64_t nonce_ = 0;
  std::vector<Confirmations::Id> ended_;
};

TEST_F(ConfirmationsTest, AProbeServesOnlyTheChecksThatBeganBeforeItWasSent) {
  const Confirmations::Id early = confirmations_.next();
  EXPECT_EQ(Await(), kNeedsProbe);
  EXPECT_EQ(Await(), kJoined);
  ASSERT_TRUE(confirmations_.Send(7));
  EXPECT_EQ(Await(early), kJoined);
  EXPECT_EQ(Await(), kNeedsProbe);
  ASSERT_TRUE(confirmations_.Send(8));
  confirmations_.OnBookmark(99, 0, now_);
  EXPECT_THAT(ended_, IsEmpty());
  confirmations_.OnBookmark(7, 0, now_);
  EXPECT_THAT(ended_, ElementsAre(early, early, early));
  EXPECT_EQ(Await(early), kRefused);  // The mirror is current enough for that check.
}

TEST_F(ConfirmationsTest, ItEndsWhenTheMirrorServesOrRejectsWhatHasArrived) {
  for (const bool is_held : {false, true}) {
    ended_.clear();
    confirmations_.OnPublished(4, false, now_);
    Await();
    confirmations_.Send(++nonce_);
    confirmations_.OnBookmark(nonce_, 5, now_);
    EXPECT_THAT(ended_, IsEmpty());
    confirmations_.OnPublished(is_held ? 4 : 5, is_held, now_);
    EXPECT_EQ(ended_.size(), 1U);
  }
}

TEST_F(ConfirmationsTest, AFloodCausesFewProbesAndLittleWaitingAtAnyDistance) {
  for (const int round_trip_ms : {1, 15, 100, 900}) {
    now_ += absl::Hours(1);
    confirmations_.EndAll(now_);
    const absl::Duration round_trip = absl::Milliseconds(round_trip_ms);
    std::vector<absl::Duration> sent;
    constexpr absl::Duration kFlood = absl::Minutes(10);
    for (const absl::Duration end = now_ + kFlood; now_ < end; now_ += absl::Milliseconds(1)) {
      if (Refuse(round_trip)) sent.push_back(now_);
    }
    ASSERT_GT(sent.size(), Confirmations::kBudget);
    for (size_t i = Confirmations::kBudget; i < sent.size(); ++i)
      ASSERT_GE(sent[i] - sent[i - Confirmations::kBudget], absl::Seconds(1));
    EXPECT_LE(std::ssize(sent) * round_trip, kFlood * 0.28) << round_trip;
  }
}

TEST_F(ConfirmationsTest, AStallDoesNotUseUpTheBudgetForLong) {
  ASSERT_TRUE(Refuse(absl::Milliseconds(1)));
  const uint64_t first = nonce_ + 1;
  while (Await() == kNeedsProbe) confirmations_.Send(++nonce_);
  now_ += absl::Milliseconds(990);
  for (uint64_t nonce = first; nonce <= nonce_; ++nonce) confirmations_.OnBookmark(nonce, 0, now_);
  now_ += absl::Milliseconds(10);
  for (size_t i = 0; i < Confirmations::kBudget; ++i) EXPECT_TRUE(Refuse(absl::Milliseconds(1)));
}

TEST_F(ConfirmationsTest, ThoseThatAdmitAUserAreFree) {
  for (int i = 0; i < 1000; ++i) {
    ASSERT_TRUE(Refuse(absl::Microseconds(100)));
    confirmations_.Refund(ended_.back());
  }
}

TEST_F(ConfirmationsTest, AfterASilenceNobodyWaitsUntilTheProbeIsAnswered) {
  Await();
  confirmations_.Send(7);
  now_ += Confirmations::kWaitMax;
  confirmations_.ReleaseOverdue(now_);
  EXPECT_EQ(ended_.size(), 1U);
  now_ += absl::Hours(1);
  EXPECT_EQ(Await(), kRefused);
  confirmations_.OnBookmark(7, 0, now_);
  EXPECT_EQ(Await(), kNeedsProbe);
}

TEST_F(ConfirmationsTest, TheEndOfAConnectionReleasesAll) {
  Await();
  confirmations_.Send(7);
  Await();
  confirmations_.EndAll(now_);
  EXPECT_EQ(ended_.size(), 2U);
  EXPECT_FALSE(confirmations_.Send(8));
  EXPECT_TRUE(Refuse(absl::Milliseconds(1)));
}

}  // namespace
}  // namespace holdfast::internal
