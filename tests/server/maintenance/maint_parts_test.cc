// Small parts of maintenance: space limits, downgrade's versions, admission, the log of checks, the
// thread for long work.
#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <atomic>
#include <filesystem>
#include <fstream>
#include <thread>

#include "absl/synchronization/notification.h"
#include "server/maintenance/divergence_checker.h"
#include "server/maintenance/downgrade.h"
#include "server/maintenance/space_guard.h"
#include "server/peers/peers.h"
#include "server/request/admission.h"
#include "storage/damage.h"
#include "tests/scratch_dir.h"
#include "tests/server/peers/test_port.h"
#include "tests/server/start/config_fakes.h"
#include "wire/etcd/etcd_errors.h"

namespace holdfast::server {
namespace {

using ::testing::HasSubstr;

ApplyEffects Checked(uint64_t index, const CheckDigest& digest) {
  CheckResult result;
  result.index = Index(index);
  result.low = digest.low;
  result.high = digest.high;
  result.records = digest.records;
  ApplyEffects effects;
  effects.checks.push_back(std::move(result));
  return effects;
}

constexpr uint64_t kMib = uint64_t{1} << 20;
constexpr uint64_t kGib = uint64_t{1} << 30;

const MemberIds kIds = {.cluster_id = 0xc, .self = kSelf};

TEST(SpaceLimits, TheReserveIsHalfAGibibyteOrATwentiethOfTheDisk) {
  EXPECT_EQ(ReserveOf({}, 1000 * kGib), 512 * kMib);
  EXPECT_EQ(ReserveOf({}, 200 * kMib), 10 * kMib);
  EXPECT_EQ(ReserveOf({.reserve_bytes = 7}, 1000 * kGib), 7u);
  EXPECT_EQ(ReserveOf({.reserve_bytes = 0}, 1000 * kGib), 0u);
  EXPECT_EQ(ReserveOf({.reserve_bytes = -1}, 1000 * kGib), 0u);
}

TEST(SpaceLimits, CompactionsAreLargeOnlyIfTheReserveHoldsThemAndThereIsNoQuota) {
  const DiskSpace ample = {.free_bytes = 16 * kGib, .total_bytes = 100 * kGib};
  const DiskSpace less = {.free_bytes = 16 * kGib - 1, .total_bytes = 100 * kGib};
  const auto chosen = [](const SpaceLimits& configured, const std::optional<DiskSpace>& disk) {
    const SpaceLimits limits = LimitsAtStart(configured, disk);
    return std::pair(ReserveOf(limits, 100 * kGib), AllowsLargeCompactions(limits));
  };
  EXPECT_EQ(chosen({}, ample), std::pair(2 * kGib, true));
  EXPECT_EQ(chosen({}, less), std::pair(512 * kMib, false));
  EXPECT_EQ(chosen({}, std::nullopt), std::pair(512 * kMib, false));
  EXPECT_EQ(chosen({.quota_bytes = 8 * kGib}, ample), std::pair(512 * kMib, false));
  EXPECT_EQ(chosen({.reserve_bytes = kGib}, ample), std::pair(kGib, false));
  EXPECT_EQ(chosen({.reserve_bytes = 0}, ample), std::pair(uint64_t{0}, false));
  EXPECT_EQ(chosen({.reserve_bytes = 2 * kGib}, less), std::pair(2 * kGib, true));
  EXPECT_EQ(chosen({.quota_bytes = 8 * kGib, .reserve_bytes = 2 * kGib}, ample),
            std::pair(2 * kGib, false));
}

TEST(SpaceLimits, EachLimitCountsForItself) {
  const DiskSpace roomy = {.free_bytes = kGib, .total_bytes = 100 * kGib};
  const DiskSpace tight = {.free_bytes = 512 * kMib - 1, .total_bytes = 100 * kGib};
  EXPECT_EQ(Shortage({}, roomy, 50 * kGib), std::nullopt) << "no quota by default";
  EXPECT_THAT(*Shortage({}, tight, 1), HasSubstr("--disk-reserve-bytes"));
  EXPECT_EQ(Shortage({.reserve_bytes = -1}, tight, 1), std::nullopt);
  EXPECT_EQ(Shortage({.reserve_bytes = -1}, DiskSpace{}, 1), std::nullopt);
  EXPECT_THAT(*Shortage({.quota_bytes = 100}, roomy, 100), HasSubstr("--quota-backend-bytes"));
  EXPECT_EQ(Shortage({.quota_bytes = 100}, roomy, 99), std::nullopt);
  EXPECT_EQ(Shortage({.quota_bytes = -1}, roomy, kGib), std::nullopt);
  // A disk that does not tell raises no alarm; the quota still holds.
  EXPECT_EQ(Shortage({}, std::nullopt, 1), std::nullopt);
  EXPECT_NE(Shortage({.quota_bytes = 1}, std::nullopt, 1), std::nullopt);
}

TEST(SpaceLimits, WhatIsLeftIsUpToTheNearerLimit) {
  const DiskSpace disk = {.free_bytes = 1000, .total_bytes = 100 * kGib};
  EXPECT_EQ(RoomLeft({.reserve_bytes = -1}, disk, 50), Admission::kNoLimit);
  EXPECT_EQ(RoomLeft({.quota_bytes = 70, .reserve_bytes = -1}, disk, 50), 20);
  EXPECT_EQ(RoomLeft({.quota_bytes = 70, .reserve_bytes = -1}, disk, 80), -10);
  EXPECT_EQ(RoomLeft({.reserve_bytes = 990}, disk, 50), 10);
  EXPECT_EQ(RoomLeft({.reserve_bytes = 1010}, disk, 50), -10);
  EXPECT_EQ(RoomLeft({.quota_bytes = 70, .reserve_bytes = 990}, disk, 50), 10);
  EXPECT_EQ(RoomLeft({.quota_bytes = 70}, std::nullopt, 50), 20);
}

TEST(SpaceLimits, RequestsShareWhatIsLeft) {
  FakeNode node;
  Admission admission(base::Runtime::System(), &node);
  EXPECT_TRUE(admission.CheckSpace(kGib).ok()) << "no limit";
  admission.SetRoom(10 * Admission::kCopiesStored);
  EXPECT_TRUE(admission.CheckSpace(6).ok());
  EXPECT_FALSE(admission.TakeRefusedForRoom());
  EXPECT_EQ(admission.CheckSpace(5), ErrNoSpace());
  EXPECT_TRUE(admission.CheckSpace(4).ok());
  EXPECT_EQ(admission.CheckSpace(1), ErrNoSpace());
  EXPECT_TRUE(admission.TakeRefusedForRoom());
  EXPECT_FALSE(admission.TakeRefusedForRoom());
}

raft::NodeStatus LeadingStatus() {
  raft::NodeStatus status = LedStatus();
  status.role = raft::Role::kLeader;
  status.applied = status.commit;
  return status;
}

TEST(SpaceGuard, AFollowerAppliesItsQuotaOnlyOnceItHasCaughtUp) {
  FakeNode node;
  FakeMachine machine;
  FakePipeline pipeline(&machine);
  node.set_status(LedStatus());
  Admission admission(base::Runtime::System(), &node);
  SpaceGuard guard({base::Runtime::System(), kIds, &node, &machine, &pipeline, &admission},
                   testing::TempDir(), {.quota_bytes = 4096, .reserve_bytes = -1});
  guard.Stop();  // The test does the looking.
  guard.LookNow();
  EXPECT_TRUE(admission.CheckSpace().ok());
  node.set_claim(raft::Claim{.at = base::RealClock::Get()->Sample(), .index = Index()});
  guard.LookNow();
  EXPECT_EQ(admission.CheckSpace(), ErrNoSpace());
}

TEST(SpaceReserve, NeitherAnotherUserNorALargeCorrectionUsesUpTheRoomForARevocation) {
  constexpr uint64_t kSmall = SpaceReserve::kSmallRequestBytes;
  SpaceReserve reserve;
  EXPECT_FALSE(reserve.Take(1, /*may_push=*/false, kSmall + 1));
  uint64_t taken = 0;
  while (taken < kGib && reserve.Take(1, /*may_push=*/false, kSmall)) taken += kSmall;
  EXPECT_EQ(taken, SpaceReserve::kUserBytes);
  EXPECT_TRUE(reserve.Take(2, /*may_push=*/true, SpaceReserve::kCommonBytes));
  EXPECT_FALSE(reserve.Take(2, /*may_push=*/true, kSmall + 1));
  EXPECT_TRUE(reserve.Take(2, /*may_push=*/true, kSmall));
  reserve.Refill();
  EXPECT_TRUE(reserve.Take(1, /*may_push=*/false, kSmall));
}

TEST(SpaceGuard, ARequestThatWouldPassTheQuotaIsRefusedAndRaisesTheAlarm) {
  FakeNode node;
  FakeMachine machine;
  FakePipeline pipeline(&machine);
  node.set_status(LeadingStatus());
  Admission admission(base::Runtime::System(), &node);
  // FakeStore says 4096.
  SpaceGuard guard({base::Runtime::System(), kIds, &node, &machine, &pipeline, &admission},
                   testing::TempDir(), {.quota_bytes = 5000, .reserve_bytes = -1});
  while (admission.CheckSpace(1000).ok()) std::this_thread::yield();
  EXPECT_EQ(pipeline.WaitForProposals(1)[0].alarm().member_id(), kSelf.value);
  guard.Stop();
}

TEST(SpaceGuard, StopsAMemberWhoseDataDirectoryWasEmptied) {
  FakeNode node;
  FakeMachine machine;
  FakePipeline pipeline(&machine);
  node.set_status(LeadingStatus());
  Admission admission(base::Runtime::System(), &node);
  const ScratchDir dir;
  std::ofstream(dir.path() + "/member.json") << "{}";
  std::atomic<bool> has_stopped = false;
  MemberContext member = {base::Runtime::System(), kIds, &node, &machine, &pipeline, &admission};
  member.on_fatal = [&](const absl::Status& error) {
    EXPECT_THAT(error.ToString(), testing::HasSubstr("member.json is gone"));
    has_stopped = true;
  };
  SpaceGuard guard(member, dir.path(), {.reserve_bytes = -1});
  guard.LookNow();
  EXPECT_FALSE(has_stopped);
  std::filesystem::remove(dir.path() + "/member.json");
  guard.LookNow();
  EXPECT_TRUE(has_stopped);
  guard.Stop();
}

TEST(SpaceGuard, RaisesTheAlarmOnceAndAgainWhenItIsClearedTooEarly) {
  FakeNode node;
  FakeMachine machine;
  FakePipeline pipeline(&machine);
  node.set_status(LeadingStatus());
  Admission admission(base::Runtime::System(), &node);
  pipeline.refusals_ = 1;  // the first try is lost
  EXPECT_TRUE(admission.CheckSpace().ok());
  // FakeStore says 4096.
  SpaceGuard guard({base::Runtime::System(), kIds, &node, &machine, &pipeline, &admission},
                   testing::TempDir(), {.quota_bytes = 4096, .reserve_bytes = -1});
  EXPECT_EQ(pipeline.WaitForProposals(2)[1].alarm().member_id(), kSelf.value);
  EXPECT_EQ(admission.CheckSpace(), ErrNoSpace());
  const AlarmSet::Alarm alarm = {kSelf.value, AlarmType::kNoSpace};
  while (!machine.alarms().alarms().contains(alarm)) std::this_thread::yield();
  machine.set_alarms({});  // an operator, too early
  pipeline.WaitForProposals(3);
  guard.Stop();
  EXPECT_EQ(pipeline.proposals(), 3u) << "once each";
}

TEST(Downgrade, VersionsAreReadAsEtcdReadsThem) {
  const auto parsed = [](std::string_view text) { return *ParseClusterVersion(text); };
  EXPECT_EQ(parsed("3.4"), "3.4.0");
  EXPECT_EQ(parsed("3.4.17"), "3.4.0");
  EXPECT_EQ(parsed("3.4.0-rc.1"), "3.4.0");
  EXPECT_EQ(parsed("3.4.0+build"), "3.4.0");
  for (const char* wrong : {"", "3", "3.", "v3.4.0", "3.4.", "3.4.0.1", "3.04", "-3.4", "3.4 ",
                            "x.y.z", "3.4.x", "99999999999999999999.1"}) {
    EXPECT_EQ(ParseClusterVersion(wrong).status(), ErrWrongDowngradeVersionFormat()) << wrong;
  }
}

TEST(Downgrade, OnlyToTheMinorVersionBelow) {
  EXPECT_EQ(*CheckDowngradeTarget("3.4.0", "3.5"), "3.4.0");
  for (const char* wrong : {"3.5.0", "3.3", "3.6", "2.4"}) {
    EXPECT_EQ(CheckDowngradeTarget(wrong, "3.5").status(), ErrInvalidDowngradeTargetVersion());
  }
  EXPECT_EQ(CheckDowngradeTarget("3.0", "4.0").status(), ErrInvalidDowngradeTargetVersion());
}

TEST(Admission, AlarmsOfOthersDoNotConcernThisMember) {
  FakeNode node;
  FakeMachine machine;
  AlarmWatch watch(&machine, kSelf);
  Admission admission(base::Runtime::System(), &node, &watch);
  const auto alarms = [&](std::vector<AlarmSet::Alarm> raised) {
    AlarmSet set;
    for (const AlarmSet::Alarm& alarm : raised) set.Raise(alarm);
    machine.set_alarms(set);
    ApplyEffects effects;
    effects.alarms_changed = true;
    watch.OnApplied({}, effects, false);
    return admission.CheckTrust();
  };
  EXPECT_TRUE(alarms({}).ok());
  EXPECT_TRUE(alarms({{kOther.value, AlarmType::kCorrupt}}).ok());
  EXPECT_TRUE(alarms({{kSelf.value, AlarmType::kNoSpace}}).ok());
  EXPECT_EQ(alarms({{kSelf.value, AlarmType::kCorrupt}}), ErrCorrupt());
  EXPECT_EQ(alarms({{0, AlarmType::kCorrupt}}), ErrCorrupt());
  EXPECT_TRUE(alarms({}).ok()) << "cleared";
  // A snapshot brings alarms too.
  AlarmSet all;
  all.Raise({0, AlarmType::kCorrupt});
  machine.set_alarms(all);
  watch.OnReplaced({});
  EXPECT_EQ(admission.CheckTrust(), ErrCorrupt());
  EXPECT_EQ(alarms({}), absl::OkStatus());
  admission.Fence();
  EXPECT_EQ(admission.CheckTrust(), ErrCorrupt()) << "for good";
}

TEST(CheckLog, KeepsTheNewest) {
  CheckLog log;
  EXPECT_FALSE(log.Newest().has_value());
  for (uint64_t i = 1; i <= 2 * CheckLog::kKept; ++i) {
    log.OnApplied({}, Checked(10 * i, {.low = i, .high = 2, .records = 3}), false);
  }
  EXPECT_EQ(log.Newest()->index, Index(20 * CheckLog::kKept));
  EXPECT_FALSE(log.Find(Index(10)).has_value()) << "forgotten";
  EXPECT_FALSE(log.Find(Index(20 * CheckLog::kKept - 1)).has_value()) << "never was";
  EXPECT_EQ(log.Find(Index(20 * CheckLog::kKept)),
            (CheckDigest{.low = 2 * CheckLog::kKept, .high = 2, .records = 3}));
}

TEST(PeerCheckService, AnswersItsOwnClusterAlone) {
  FakeNode node;
  FakeMachine machine;
  FakePipeline pipeline(&machine);
  node.set_status(LedStatus());
  CheckLog log;
  log.OnApplied({}, Checked(5, {.low = 7, .high = 8, .records = 9}), false);
  Admission admission(base::Runtime::System(), &node);
  absl::Notification ended;
  absl::Status fatal;
  const TestPort port;
  Peers peers(kIds, &node, port.messenger());
  MemberContext member = {
      base::Runtime::System(), kIds, &node, &machine, &pipeline, &admission, &peers};
  member.on_fatal = [&](const absl::Status& status) {
    fatal = status;
    ended.Notify();
  };
  DivergenceChecker checker(member, &log, "dir");
  PeerCheckService service(member, &log, &checker);
  raft::v1::DigestsRequest request;
  request.set_cluster_id(0xc);
  request.set_to(kSelf.value);
  request.add_indexes(5);
  request.add_indexes(6);
  const raft::v1::DigestsReply reply = service.Digests(request).value();
  ASSERT_EQ(reply.digests_size(), 2);
  EXPECT_TRUE(reply.digests(0).known());
  EXPECT_EQ(reply.digests(0).low(), 7u);
  EXPECT_EQ(reply.digests(0).high(), 8u);
  EXPECT_EQ(reply.digests(0).records(), 9u);
  EXPECT_FALSE(reply.digests(1).known());
  request.set_to(kOther.value);
  EXPECT_FALSE(service.Digests(request).ok());

  raft::v1::FenceRequest fence;
  fence.set_cluster_id(0xd);
  fence.set_to(kSelf.value);
  fence.set_why("because");
  EXPECT_FALSE(service.Fence(fence).ok());
  EXPECT_FALSE(admission.fenced());
  fence.set_cluster_id(0xc);
  fence.set_incarnation(0x01d);
  EXPECT_FALSE(service.Fence(fence).ok()) << "the leader of a replaced store has no say";
  EXPECT_FALSE(admission.fenced());
  fence.clear_incarnation();
  raft::NodeStatus leads = LedStatus();
  leads.role = raft::Role::kLeader;
  node.set_status(leads);
  EXPECT_FALSE(service.Fence(fence).ok()) << "an older release does not name its store";
  node.set_status(LedStatus());
  EXPECT_TRUE(service.Fence(fence).ok());
  EXPECT_TRUE(admission.fenced()) << "at once, not when the process ends";
  ended.WaitForNotification();
  EXPECT_TRUE(storage::DamageOf(fatal).has_value()) << "else the next start would not repair it";
  EXPECT_THAT(std::string(fatal.message()), HasSubstr("because"));
  checker.Stop();
}

}  // namespace
}  // namespace holdfast::server
