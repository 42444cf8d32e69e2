// Tests how far the log is truncated, in particular by a member at rest (Store R1).
#include "replication/log_truncation.h"

#include <gtest/gtest.h>

#include <algorithm>
#include <cstdint>
#include <string>
#include <vector>

#include "storage/log/memory_log.h"

namespace holdfast::raft {
namespace {

// Each of its entries counts as one MiB.
class LogOfMebibytes final : public storage::MemoryLog {
 public:
  Index TailBeginsAfter(Index lowest, Index last, uint64_t bytes) const override {
    return std::max(lowest, last - std::min(last.value, bytes >> 20));
  }
  uint64_t disk_bytes() const override { return disk_bytes_; }
  void set_disk_bytes(uint64_t bytes) { disk_bytes_ = bytes; }

 private:
  uint64_t disk_bytes_ = 0;
};

// Member 1 leads, and has applied kLast entries, which member 2 has too.
class LogTruncationTest : public ::testing::Test {
 protected:
  static constexpr Index kLast{200};

  LogTruncationTest() {
    core_.Campaign();
    for (const bool pre_vote : {true, false}) {
      Message vote = ReplyFrom(2, MessageType::kVoteReply);
      vote.pre_vote = pre_vote;
      core_.Step(vote);
      Settle();
    }
    core_.Propose(1, std::vector<std::string>(kLast.value - 1, "x"));
    Settle();
    Acknowledge(2, kLast);
  }

  static RaftCore::Recovered EmptyLog() {
    Membership membership;
    membership.voters = {NodeId(1), NodeId(2), NodeId(3)};
    RaftCore::Recovered recovered;
    recovered.mark.membership = membership.Encode();
    return recovered;
  }
  static Message ReplyFrom(uint64_t member, MessageType type) {
    Message reply;
    reply.type = type;
    reply.from = NodeId(member);
    reply.to = NodeId(1);
    reply.term = Term(1);
    return reply;
  }
  void Settle() {
    while (core_.HasReady()) {
      const Ready ready = core_.TakeReady();
      if (!ready.append.empty()) core_.OnDurable(ready.append.seq);
      for (const Message& message : ready.append.after_durable) {
        if (message.to == NodeId(1)) core_.Step(message);
      }
      if (!ready.apply.empty()) core_.OnApplied(ready.apply.back()->index);
    }
  }
  void Acknowledge(uint64_t member, Index index) {
    Message reply = ReplyFrom(member, MessageType::kAppendReply);
    reply.match_index = index;
    core_.Step(reply);
    Settle();
  }
  // Member 3 is silent for an election timeout.
  void LoseMember3() {
    for (uint32_t tick = 0; tick < options_.core.election_ticks; ++tick) {
      core_.Tick();
      Acknowledge(2, kLast);
    }
  }
  Index PointAtRest() {
    truncation_.Rest();
    EXPECT_EQ(truncation_.NextStep(), LogTruncation::Step::kFlush);
    return truncation_.TruncationPoint(kLast);
  }

  const NodeOptions options_ = [] {
    NodeOptions options;
    options.core.id = NodeId(1);
    return options;
  }();
  LogOfMebibytes log_;
  RaftCore core_{options_.core, EmptyLog(), 1};
  DiskPressure disks_{&core_};
  LogTruncation truncation_{options_, log_, core_, disks_, Index()};
};

TEST_F(LogTruncationTest, AMemberAtRestKeepsAShortTail) {
  Acknowledge(3, kLast);
  ASSERT_EQ(core_.applied(), kLast);
  EXPECT_EQ(truncation_.NextStep(), LogTruncation::Step::kNone);
  EXPECT_EQ(PointAtRest(), kLast - 4);
  EXPECT_EQ(truncation_.NextStep(), LogTruncation::Step::kNone);
}

TEST_F(LogTruncationTest, ALeaderAtRestKeepsWhatAMemberThatIsDownLacks) {
  Acknowledge(3, Index(20));
  LoseMember3();
  EXPECT_EQ(PointAtRest(), Index(20));
}

TEST_F(LogTruncationTest, ALeaderAtRestKeepsEverythingForAMemberThatItHasNeverHeard) {
  LoseMember3();
  EXPECT_EQ(PointAtRest(), Index());
}

TEST_F(LogTruncationTest, BurstsAndRestsDoNotGrowTheLogBeyondItsSizeWhileAMemberIsDown) {
  Acknowledge(3, Index(20));
  LoseMember3();
  log_.set_disk_bytes(options_.snapshot_log_bytes - 1);
  EXPECT_EQ(PointAtRest(), Index(20));
  log_.set_disk_bytes(options_.snapshot_log_bytes);
  truncation_.Rest();
  EXPECT_EQ(truncation_.NextStep(), LogTruncation::Step::kTruncate);
  EXPECT_EQ(truncation_.TruncationPoint(Index()), kLast - 4);
}

TEST_F(LogTruncationTest, ALackOfSpaceGoesBeforeAMemberThatIsDown) {
  Acknowledge(3, Index(20));
  LoseMember3();
  truncation_.Trim();
  EXPECT_EQ(PointAtRest(), kLast - 64);
}

TEST_F(LogTruncationTest, NothingAfterASnapshotIsTruncatedWhileThatIsSent) {
  Acknowledge(3, kLast);
  truncation_.BeginSnapshot(NodeId(3), Term(1), Index(50));
  EXPECT_EQ(PointAtRest(), Index(50));
  truncation_.EndSnapshot(NodeId(3), Term(1));
  truncation_.Rest();
  EXPECT_EQ(truncation_.NextStep(), LogTruncation::Step::kTruncate);
  EXPECT_EQ(truncation_.TruncationPoint(Index()), kLast - 4);
}

}  // namespace
}  // namespace holdfast::raft
