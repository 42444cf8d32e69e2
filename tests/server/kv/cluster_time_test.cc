// Tests the cluster time, by which keys expire and from which TTLs count (Expiry E3).
#include <gtest/gtest.h>

#include <algorithm>
#include <map>

#include "protocol/key_attributes.h"
#include "server/expiry/expiry.h"

namespace holdfast::server {
namespace {

constexpr int64_t kTrueTime = 1'800'000'000;
constexpr int64_t kOneYear = int64_t{365} * 24 * 3600;

raft::Membership VotersOf(std::initializer_list<uint64_t> ids) {
  raft::Membership membership;
  for (const uint64_t id : ids) membership.voters.insert(NodeId(id));
  return membership;
}

// `ahead` maps each member to the error of its clock, in seconds.
std::optional<ClusterTime> TimeOfClocks(const std::map<uint64_t, int64_t>& ahead,
                                        const raft::Membership& membership,
                                        absl::Duration later = absl::ZeroDuration()) {
  ClockVotes votes;
  for (const auto& [id, error] : ahead) {
    votes.Record(NodeId(id), absl::FromUnixSeconds(kTrueTime + error), absl::ZeroDuration());
  }
  return votes.TimeAt(later, membership);
}

std::pair<int64_t, int64_t> ErrorsOf(const std::optional<ClusterTime>& time) {
  if (!time.has_value()) return {INT64_MIN, INT64_MIN};
  return {absl::ToUnixSeconds(time->earliest) - kTrueTime,
          absl::ToUnixSeconds(time->latest) - kTrueTime};
}
using ClockErrors = std::pair<int64_t, int64_t>;

// Polls three voters at `second`, and returns the errors of the resulting time.
ClockErrors ErrorsAfterPoll(PolledTime& time, int64_t second,
                            const std::map<uint64_t, int64_t>& ahead) {
  const absl::Duration uptime = absl::Seconds(second);
  if (const auto result = TimeOfClocks(ahead, VotersOf({1, 2, 3}), uptime))
    time.Update(*result, uptime);
  const auto [earliest, latest] = ErrorsOf(time.At(uptime));
  return {earliest - second, latest - second};
}

TEST(ClusterTimeTest, AMinorityOfWrongClocksDoesNotMoveIt) {
  EXPECT_EQ(ErrorsOf(TimeOfClocks({{1, kOneYear}, {2, 0}, {3, 0}}, VotersOf({1, 2, 3}))),
            ClockErrors(0, 0));
  EXPECT_EQ(ErrorsOf(TimeOfClocks({{1, -kOneYear}, {2, 0}, {3, 0}}, VotersOf({1, 2, 3}))),
            ClockErrors(0, 0));
  EXPECT_EQ(ErrorsOf(TimeOfClocks({{1, kOneYear}, {2, kOneYear}, {3, 0}, {4, 0}, {5, 0}},
                                  VotersOf({1, 2, 3, 4, 5}))),
            ClockErrors(0, 0));
}

TEST(ClusterTimeTest, WithABareMajorityBothBoundsErrOnTheSafeSide) {
  EXPECT_EQ(ErrorsOf(TimeOfClocks({{1, kOneYear}, {2, 0}}, VotersOf({1, 2, 3}))),
            ClockErrors(0, kOneYear));
  EXPECT_EQ(ErrorsOf(TimeOfClocks({{1, -kOneYear}, {2, 0}}, VotersOf({1, 2, 3}))),
            ClockErrors(-kOneYear, 0));
}

TEST(ClusterTimeTest, LearnersAndOldReadingsDoNotCount) {
  EXPECT_FALSE(TimeOfClocks({{1, 0}, {4, 0}}, VotersOf({1, 2, 3})).has_value());
  EXPECT_EQ(ErrorsOf(TimeOfClocks({{1, 0}, {2, 0}}, VotersOf({1, 2, 3}), absl::Seconds(7))),
            ClockErrors(7, 7));
  PolledTime time;
  EXPECT_FALSE(time.At(absl::ZeroDuration()).has_value());
  EXPECT_EQ(ErrorsAfterPoll(time, 0, {{1, 0}, {2, 0}}), ClockErrors(0, 0));
  EXPECT_EQ(ErrorsAfterPoll(time, 3000, {{1, kOneYear}}), ClockErrors(0, 0));
  EXPECT_FALSE(time.At(absl::Hours(2)).has_value());
}

TEST(ClusterTimeTest, ClocksThatAreWrongOneAfterTheOtherAreNoMajority) {
  for (const int64_t error : {kOneYear, -kOneYear}) {
    PolledTime time;
    EXPECT_EQ(ErrorsAfterPoll(time, 0, {{1, 0}, {2, 0}, {3, error}}), ClockErrors(0, 0));
    EXPECT_EQ(ErrorsAfterPoll(time, 1, {{1, 0}, {2, error}}), ClockErrors(0, 0));
    EXPECT_EQ(ErrorsAfterPoll(time, 3000, {{1, error}, {2, 0}}), ClockErrors(0, 0));
    EXPECT_EQ(ErrorsAfterPoll(time, 3590, {{1, error}, {2, 0}}),
              ClockErrors(std::min<int64_t>(error, 0), std::max<int64_t>(error, 0)));
  }
}

TEST(ClusterTimeTest, AStoppedMemberHelpsToDeleteNothing) {
  PolledTime time;
  EXPECT_EQ(time.DeletableAt(absl::ZeroDuration()), absl::InfinitePast());
  ErrorsAfterPoll(time, 0, {{1, 0}, {2, kOneYear}, {3, kOneYear}});
  ErrorsAfterPoll(time, 10, {{1, 0}, {2, kOneYear}});
  EXPECT_EQ(time.DeletableAt(absl::Seconds(12)), absl::FromUnixSeconds(kTrueTime + 12));
}

TEST(ClusterTimeTest, OnlyAResultOfThePresentVotersSettlesADispute) {
  PolledTime time;
  time.SetVoters(VotersOf({1, 2, 3}).voters);
  ErrorsAfterPoll(time, 0, {{1, 0}, {3, 0}});
  time.SetVoters(VotersOf({1, 2, 3}).voters);
  EXPECT_EQ(ErrorsAfterPoll(time, 1, {{1, 0}, {2, kOneYear}}), ClockErrors(0, 0));
  time.SetVoters(VotersOf({1, 2, 4}).voters);
  EXPECT_EQ(ErrorsAfterPoll(time, 2, {{1, 0}, {2, kOneYear}}), ClockErrors(0, kOneYear));
}

TEST(ClusterTimeTest, ALateReplyToAnEarlierPollIsIgnored) {
  PolledTime time;
  ErrorsAfterPoll(time, 2, {{1, 0}, {2, 0}});
  EXPECT_EQ(ErrorsAfterPoll(time, 1, {{1, kOneYear}, {2, kOneYear}}), ClockErrors(0, 0));
}

TEST(ClusterTimeTest, NoRoundTripShortensATtl) {
  const absl::Time asked = absl::FromUnixSeconds(kTrueTime) + absl::Milliseconds(999);
  for (const int milliseconds : {2, 250, 499, 501, 2900}) {
    const absl::Duration round_trip = absl::Milliseconds(milliseconds);
    ClockVotes votes;
    votes.Record(NodeId(1), asked, absl::ZeroDuration());
    for (const NodeId peer : {NodeId(2), NodeId(3)})
      votes.Record(peer, asked, round_trip, round_trip);
    command::v1::Command command;
    command.mutable_put()->set_holdfast_ttl(5);
    ASSERT_TRUE(ResolveAttributes(votes.TimeAt(round_trip, VotersOf({1, 2, 3})), &command).ok());
    EXPECT_GE(absl::FromUnixSeconds(command.put().holdfast_expires()),
              asked + round_trip + absl::Seconds(5));
  }
}

TEST(ClusterTimeTest, RepliesThatWaitedDuringAPauseDoNotShortenATtl) {
  const auto at = [](int seconds) { return absl::FromUnixSeconds(kTrueTime + seconds); };
  for (const bool has_earlier_replies : {false, true}) {
    ClockVotes votes;
    for (const NodeId peer : {NodeId(2), NodeId(3)}) {
      votes.Record(peer, at(10), absl::Seconds(13), /*round_trip=*/absl::Seconds(3));
    }
    votes.Record(NodeId(1), at(13), absl::Seconds(13));
    PolledTime time;
    if (has_earlier_replies) time.Update({at(0), at(0)}, absl::ZeroDuration());
    time.Update(votes.TimeAt(absl::Seconds(10), VotersOf({1, 2, 3})).value_or(ClusterTime()),
                absl::Seconds(10));
    const std::optional<ClusterTime> now = time.At(absl::Seconds(13));
    // The bounds must not be ahead, because they delete and hide keys.
    EXPECT_EQ(ErrorsOf(now), has_earlier_replies ? ClockErrors(13, 13) : ClockErrors(10, 10));
    command::v1::Command command;
    command.mutable_put()->set_holdfast_ttl(5);
    ASSERT_TRUE(ResolveAttributes(now, &command).ok());
    EXPECT_EQ(command.put().holdfast_expires(), kTrueTime + 13 + 1 + 5);
  }
}

TEST(ClusterTimeTest, OnASlowLinkAChangedClockIsStillNoticed) {
  PolledTime time;
  ErrorsAfterPoll(time, 0, {{1, kOneYear}, {2, kOneYear}});
  const absl::Time right = absl::FromUnixSeconds(kTrueTime);
  time.Update({right, right, absl::Seconds(1)}, absl::Seconds(10));
  EXPECT_EQ(ErrorsOf(time.At(absl::Seconds(10))), ClockErrors(0, 0));
}

TEST(ClusterTimeTest, AJointConfigurationNeedsBothMajorities) {
  raft::Membership joint = VotersOf({1, 2, 4});
  joint.voters_outgoing = VotersOf({1, 2, 3}).voters;
  EXPECT_EQ(ErrorsOf(TimeOfClocks({{1, kOneYear}, {2, 0}, {3, 0}, {4, kOneYear}}, joint)),
            ClockErrors(0, kOneYear));
}

TEST(ClusterTimeTest, ATtlBecomesAnExpiryTimeInEveryBranch) {
  command::v1::Command command;
  etcdserverpb::PutRequest* const put = command.mutable_txn()
                                            ->add_failure()
                                            ->mutable_request_txn()
                                            ->add_success()
                                            ->mutable_request_put();
  put->set_holdfast_ttl(60);
  protocol::RequireAttributes(put);
  ASSERT_TRUE(ResolveAttributes(TimeOfClocks({{1, 0}}, VotersOf({1})), &command).ok());
  etcdserverpb::PutRequest wanted;
  wanted.set_holdfast_expires(kTrueTime + 61);
  EXPECT_EQ(put->DebugString(), wanted.DebugString());
}

TEST(ClusterTimeTest, OnlyATtlNeedsClocksThatAgree) {
  const auto doubtful = TimeOfClocks({{1, kOneYear}, {2, 0}}, VotersOf({1, 2, 3}));
  command::v1::Command command;
  command.mutable_put()->set_holdfast_expires(kTrueTime + 60);
  EXPECT_TRUE(ResolveAttributes(doubtful, &command).ok());
  command.mutable_put()->clear_holdfast_expires();
  command.mutable_put()->set_holdfast_ttl(60);
  EXPECT_TRUE(absl::IsFailedPrecondition(ResolveAttributes(doubtful, &command)));
  EXPECT_TRUE(absl::IsUnavailable(ResolveAttributes(std::nullopt, &command)));
}

}  // namespace
}  // namespace holdfast::server
