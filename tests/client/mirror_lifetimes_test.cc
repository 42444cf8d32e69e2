// Tests that every kind of read treats keys with an expiry or a lease alike (G5, G7).
#include <gtest/gtest.h>

#include <memory>
#include <string>

#include "tests/client/start_fixture.h"

namespace holdfast::test {
namespace {

class MirrorLifetimesTest : public StartTest {
 protected:
  static constexpr absl::Duration kLife = absl::Minutes(10);

  MirrorLifetimesTest() {
    cluster_time_ = [this] { return TrueTime(); };
    extra_fields_["/a/k"].set_holdfast_expires(absl::ToUnixSeconds(TrueTime() + kLife));
  }

  absl::Time TrueTime() const {
    return time_at_boot_ + absl::Nanoseconds(clock_->Sample().boot_ns);
  }

  // Returns what Get, Scan and Snapshot agree on for /a/k, as Value does.
  std::string AllReads() {
    const std::string value = Value("/a/k");
    const auto list = mirror().Scan("/a/");
    const auto snapshot = mirror().Snapshot();
    EXPECT_EQ(list.ok(), value != "error");
    EXPECT_EQ(snapshot.ok(), value != "error");
    if (!list.ok() || !snapshot.ok()) return value;
    EXPECT_EQ(list->value.size(), value == "none" ? 1U : 2U);
    EXPECT_EQ(snapshot->value.size(), list->value.size());
    EXPECT_EQ(snapshot->value.Find("/a/k").has_value(), value != "none");
    return value;
  }

  const absl::Time time_at_boot_ = absl::FromUnixSeconds(1'800'000'000);
};

TEST_F(MirrorLifetimesTest, InAnOutageAKeyEndsAtItsTimeUnderEveryPolicy) {
  for (const Policy& policy :
       {Policy::Latest(), Policy::FailClosedAfter(absl::Hours(1)),
        Policy::FailOpenAfter(absl::Hours(1), {{.key = "/a/k", .value = "8"}})}) {
    Start(policy);
    extra_fields_["/a/k"].set_holdfast_expires(absl::ToUnixSeconds(TrueTime() + kLife));
    Commit({{"/a/k", "1"}});
    BeginOutage();
    scheduler_->Advance(kLife - absl::Seconds(3));
    EXPECT_EQ(AllReads(), "1");
    clock_->Advance(absl::Seconds(3));  // No timer of the mirror runs.
    EXPECT_EQ(AllReads(), "none");
    EndOutage();
  }
}

TEST_F(MirrorLifetimesTest, WhileTheDataIsFreshOnlyTheClustersDeletionCounts) {
  Start();
  scheduler_->Advance(2 * kLife);
  EXPECT_EQ(AllReads(), "1");
}

TEST_F(MirrorLifetimesTest, LiveValuesAndCallbacksFollowAnExpiry) {
  Start();
  const LiveValue with_default = OpenValue("/a/k", "9");
  const LiveValue without = OpenValue("/a/k");
  const auto heard = std::make_shared<std::string>();
  (*with_default)->OnChange([heard](const internal::AnyValue& value) { *heard += TextOf(value); });
  mirror().OnChange([heard](const MirrorSnapshot& before, const MirrorSnapshot& after) {
    *heard += "(" + std::to_string(before.size()) + " to " + std::to_string(after.size()) + ")";
  });
  scheduler_->Advance(absl::Seconds(1));
  BeginOutage();
  clock_->Advance(kLife);
  EXPECT_EQ(Current(with_default) + Current(without), "91");
  scheduler_->Advance(kLife);
  EXPECT_EQ(*heard, "(0 to 2)9(2 to 1)");
  // The owner has renewed the key on the other side of the cut.
  ++revision_;
  extra_fields_["/a/k"].set_holdfast_expires(absl::ToUnixSeconds(TrueTime() + kLife));
  EndOutage();
  EXPECT_EQ(*heard, "(0 to 2)9(2 to 1)1(1 to 2)");
}

TEST_F(MirrorLifetimesTest, AFailClosedLiveValueFailsOnceItsKeyHasExpired) {
  Start(Policy::FailClosedAfter(absl::Hours(1)));
  const LiveValue live = OpenValue("/a/k", "9");
  BeginOutage();
  scheduler_->Advance(kLife);
  EXPECT_EQ(ReadOf(live), "NOT_FOUND");
}

TEST_F(MirrorLifetimesTest, AfterARestartTheClustersTimeCountsAndNotAWrongWallClock) {
  wall_at_boot_ = {.now = time_at_boot_ + absl::Hours(24), .synchronized = true};
  Start();
  BeginOutage();
  Start();
  scheduler_->Advance(kLife - absl::Seconds(3));
  EXPECT_EQ(AllReads(), "1");
  Close();
  clock_->Advance(absl::Seconds(3));
  Start();
  EXPECT_EQ(AllReads(), "none");
}

TEST_F(MirrorLifetimesTest, AfterARebootOnlyASynchronizedWallClockCounts) {
  Start();
  BeginOutage();
  Close();
  clock_->Advance(kLife);
  boot_id_ = "second boot";
  wall_at_boot_ = {.now = time_at_boot_ + absl::Hours(24)};
  Start();
  EXPECT_EQ(AllReads(), "1");
  scheduler_->Advance(kLife + absl::Seconds(1));
  EXPECT_EQ(AllReads(), "none") << "the saved time is a lower bound";
  wall_at_boot_ = {.now = time_at_boot_, .synchronized = true};
  Start();
  EXPECT_EQ(AllReads(), "none");
}

TEST_F(MirrorLifetimesTest, AKeyWithALeaseNeedsFreshDataOnlyUnderAFailClosedPolicy) {
  extra_fields_["/a/k"].Clear();
  extra_fields_["/a/k"].set_lease(7);
  Start(Policy::FailClosedAfter(absl::Hours(1)));
  EXPECT_EQ(AllReads(), "1");
  BeginOutage();
  scheduler_->Advance(absl::Seconds(4));
  EXPECT_EQ(AllReads(), "error");
  EXPECT_EQ(Value("/a/other"), "1");
  EXPECT_TRUE(mirror().Scan("/a/other").ok());
  Start();
  scheduler_->Advance(absl::Hours(2));
  EXPECT_EQ(AllReads(), "1");
}

}  // namespace
}  // namespace holdfast::test
