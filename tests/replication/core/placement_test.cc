// Tests leader placement (docs/internals/placement.md) with real Raft cores and placement drivers
// at three sites, in virtual time.
#include "replication/placement.h"

#include <gtest/gtest.h>

#include <array>
#include <map>
#include <vector>

#include "base/rng.h"
#include "member.h"
#include "replication/placement_driver.h"

namespace holdfast::raft::test {
namespace {

constexpr uint64_t kA = 1, kB = 2, kC = 3;
constexpr int64_t kNsPerMs = 1'000'000;

// Three members at different sites, and the network between them. Time moves in ticks of 5 ms.
// Connections behave like TCP: a lost packet is sent again after 200 ms plus a round trip, and all
// later packets wait for it.
class Sites {
 public:
  static constexpr int64_t kTickMs = 5;

  explicit Sites(uint64_t leader, std::array<uint64_t, 3> priorities = {}, uint64_t seed = 1)
      : rng_(seed) {
    for (const uint64_t id : {kA, kB, kC}) {
      CoreOptions options;
      options.id = NodeId(id);
      options.heartbeat_ticks = 100 / kTickMs;
      options.election_ticks = 1000 / kTickMs;
      Site& site =
          sites_.try_emplace(id, Member(options, Past(MembersOf(3)), seed + id)).first->second;
      site.disks = std::make_unique<DiskPressure>(&site.member.core());
      site.driver =
          std::make_unique<PlacementDriver>(PlacementOptions{.priority = priorities[id - 1]},
                                            rng_.Next(), &site.member.core(), site.disks.get());
    }
    SetRoundTrips(10, 70, 80);
    sites_.at(leader).member->Campaign();
    Run(1);
    EXPECT_EQ(Leader(), leader);
  }

  void SetRoundTrips(int64_t ab, int64_t ac, int64_t bc) { round_trips_ = {ab, ac, bc}; }
  void SetFlush(uint64_t id, int64_t ms) { sites_.at(id).flush_ms = ms; }
  void SetLoss(uint64_t one_in) { loss_one_in_ = one_in; }
  void StopReports(uint64_t id) { sites_.at(id).reports = false; }
  void StopApplying(uint64_t id) { sites_.at(id).member.hold_apply = true; }
  void Put(size_t bytes = 5) { Send(sites_.at(Leader()).member.Propose(std::string(bytes, 'v'))); }
  DiskPressure& Disks(uint64_t id) { return *sites_.at(id).disks; }
  uint64_t EntriesMissingAt(uint64_t id) {
    return sites_.at(Leader()).member->log().last().value - sites_.at(id).member->commit().value;
  }
  void MoveLeader(uint64_t to) {
    EXPECT_TRUE(sites_.at(Leader()).member->TransferLeadership(NodeId(to), true).ok());
    Run(1);
  }

  // Runs the cluster for this time, and returns the id of the leader afterwards, or 0.
  uint64_t Run(int64_t seconds) {
    for (const int64_t end = now_ms_ + seconds * 1000; now_ms_ < end; now_ms_ += kTickMs) {
      while (!network_.empty() && network_.begin()->first <= now_ms_) {
        Deliver(std::move(network_.extract(network_.begin()).mapped()));
      }
      for (auto& [id, site] : sites_) Tick(site);
    }
    return Leader();
  }

  uint64_t Leader() {
    for (auto& [id, site] : sites_) {
      if (site.member->role() == Role::kLeader) return id;
    }
    return 0;
  }
  uint64_t Moves() const {
    uint64_t moves = 0;
    for (const auto& [id, site] : sites_) moves += site.driver->status().moves;
    return moves;
  }
  PlacementStatus Status(uint64_t id) const { return sites_.at(id).driver->status(); }
  absl::Duration Cost(uint64_t id) const { return Status(id).cost; }

 private:
  struct Site {
    explicit Site(Member core) : member(std::move(core)) {}
    Member member;
    std::unique_ptr<DiskPressure> disks;
    std::unique_ptr<PlacementDriver> driver;
    int64_t flush_ms = 0;
    bool reports = true;
  };

  void Tick(Site& site) {
    const int64_t now_ns = now_ms_ * kNsPerMs;
    site.driver->OnWrite(1, now_ns);
    site.driver->OnDurable(1, now_ns + site.flush_ms * kNsPerMs);
    if (site.reports) Send(site.driver->OnTick(now_ns));
    site.disks->Tick();
    Send(site.member.Tick());
  }

  void Deliver(Message message) {
    Site& site = sites_.at(message.to.value);
    if (message.type == MessageType::kAppend && !site.disks->Admit(&message)) return;
    if (message.type != MessageType::kReport) return Send(site.member.Step(std::move(message)));
    const int64_t now_ns = now_ms_ * kNsPerMs;
    if (site.reports) Send(site.driver->OnReport(message, now_ns, now_ns));
  }

  void Send(std::vector<Message> messages) {
    for (Message& message : messages) {
      const int64_t round_trip = round_trips_[message.from.value + message.to.value - 3];
      const bool lost = loss_one_in_ != 0 && rng_.OneIn(loss_one_in_);
      int64_t& arrival = last_arrival_[{message.from, message.to}];
      arrival = std::max(arrival, now_ms_ + round_trip / 2 + (lost ? 200 + round_trip : 0));
      network_.emplace(arrival, std::move(message));
    }
  }

  base::Rng rng_;
  int64_t now_ms_ = 0;
  std::map<uint64_t, Site> sites_;
  std::array<int64_t, 3> round_trips_ = {};
  uint64_t loss_one_in_ = 0;
  std::multimap<int64_t, Message> network_;
  std::map<std::pair<NodeId, NodeId>, int64_t> last_arrival_;
};

constexpr DiskState kShortDisk = {.room = Room::kNearlyNone, .wants_pause = true};

TEST(DiskPressure, ALeaderHandsOverAndPausesUntilTheQuorumNeedsIt) {
  Sites sites(kA, {9, 0, 0});
  sites.Disks(kA).SetDiskState(kShortDisk);
  ASSERT_NE(sites.Run(30), kA) << "despite its priority";
  sites.Disks(kC).SetDiskState({.room = Room::kLittle});
  sites.Run(2);
  sites.Put();
  sites.Run(2);
  EXPECT_EQ(sites.EntriesMissingAt(kB), 0U);
  EXPECT_GT(sites.EntriesMissingAt(kA), 0U);
  EXPECT_TRUE(sites.Disks(sites.Leader()).TakeSnapshotOffer(NodeId(kA)));
  EXPECT_FALSE(sites.Disks(sites.Leader()).TakeSnapshotOffer(NodeId(kA)));
  sites.Disks(kC).SetDiskState(kShortDisk);
  sites.Run(3);
  for (const uint64_t id : {kA, kB, kC}) {
    EXPECT_FALSE(sites.Disks(id).is_dispensable());
    EXPECT_EQ(sites.EntriesMissingAt(id), 0U);
  }
}

TEST(DiskPressure, TheOthersLearnOnceOfTheAlarmOfASilentMember) {
  Sites sites(kA);
  sites.Disks(kC).SetDiskState({.has_alarm = true});
  std::vector<NodeId> abandoned;
  for (const size_t expected : {0, 1, 1}) {
    sites.Run(5);
    sites.Disks(kB).TakeAbandonedAlarms(&abandoned);
    EXPECT_EQ(abandoned, std::vector(expected, NodeId(kC)));
    sites.StopReports(kC);
  }
}

TEST(DiskPressure, AFollowerTakesOnlyTheEntriesThatFit) {
  Sites sites(kA);
  sites.Disks(kC).SetDiskState({.entry_bytes = 250'000});
  for (int i = 0; i < 5; ++i) sites.Put(100'000);
  sites.Run(2);
  EXPECT_EQ(sites.EntriesMissingAt(kC), 3U);
  sites.Disks(kC).SetDiskState({});
  sites.Run(2);
  EXPECT_EQ(sites.EntriesMissingAt(kC), 0U);
}

TEST(DiskPressure, APacedFollowerTakesAnEntryOfAnySizeAfterEachUpdate) {
  Sites sites(kA);
  const DiskState paced = {.entry_bytes = 10'000'000, .paced_bytes = 1000};
  sites.Disks(kC).SetDiskState(paced);
  for (int i = 0; i < 3; ++i) sites.Put(100'000);
  for (const size_t missing : {2, 1, 0}) {
    sites.Run(2);
    EXPECT_EQ(sites.EntriesMissingAt(kC), missing);
    sites.Disks(kC).SetDiskState(paced);
  }
}

TEST(Placement, TheCostIsTheFlushTimeOrTheRoundTripToAMajority) {
  Sites sites(kA);
  sites.Run(3);
  EXPECT_EQ(sites.Cost(kA), absl::Milliseconds(10));
  EXPECT_EQ(sites.Cost(kC), absl::Milliseconds(70));
  sites.SetFlush(kA, 400);
  sites.Run(5);
  EXPECT_EQ(sites.Cost(kA), absl::Milliseconds(400));
  EXPECT_EQ(sites.Cost(kB), absl::Milliseconds(80));
}

TEST(Placement, TheWriteTimeFollowsTheLeaderAndForgetsNoIdleRoundTripForMinutes) {
  Sites sites(kA);
  sites.MoveLeader(kC);
  sites.Run(3);
  EXPECT_EQ(sites.Status(kC).write_time, absl::Milliseconds(70));
  EXPECT_EQ(sites.Status(kA).write_time, absl::Milliseconds(140));
  sites.SetRoundTrips(210, 270, 280);
  sites.Run(60);
  EXPECT_EQ(sites.Status(kC).write_time, absl::Milliseconds(70));
  sites.Run(20 * 60);
  EXPECT_EQ(sites.Status(kC).write_time, absl::Milliseconds(270));
}

TEST(Placement, ADistantLeaderTransfersOnceAfterTenSeconds) {
  Sites sites(kC);
  EXPECT_EQ(sites.Run(8), kC);
  EXPECT_NE(sites.Run(4), kC);
  EXPECT_GT(sites.Status(sites.Leader()).pause_left, absl::Seconds(50));
  EXPECT_FALSE(sites.Status(sites.Leader()).pinned);
  sites.Run(120);
  EXPECT_EQ(sites.Status(sites.Leader()).pause_left, absl::ZeroDuration());
  EXPECT_EQ(sites.Moves(), 1u);
}

TEST(Placement, EvenAPinnedLeaderTransfersIfItsNetworkOrDiskIsSlow) {
  for (const bool disk : {false, true}) {
    Sites sites(kB, {9, 0, 0});
    sites.MoveLeader(kA);
    disk ? sites.SetFlush(kA, 400) : sites.SetRoundTrips(410, 470, 80);
    EXPECT_GT(sites.Run(15), kA) << "disk: " << disk;
  }
}

TEST(Placement, AShortSlowdownMovesNothing) {
  Sites sites(kA);
  for (int i = 0; i < 5; ++i) {
    sites.SetRoundTrips(410, 470, 80);
    sites.SetFlush(kA, 400);
    sites.Run(4);
    sites.SetRoundTrips(10, 70, 80);
    sites.SetFlush(kA, 0);
    sites.Run(10);
  }
  EXPECT_EQ(sites.Moves(), 0u);
}

TEST(Placement, NothingMovesInACalmHourWithOnePercentLoss) {
  for (const auto& [ab, ac, bc] : {std::array<int64_t, 3>{10, 70, 80}, {50, 50, 50}}) {
    Sites sites(kA);
    sites.SetRoundTrips(ab, ac, bc);
    sites.SetLoss(100);
    EXPECT_EQ(sites.Run(3600), kA);
    EXPECT_EQ(sites.Moves(), 0u);
  }
}

TEST(Placement, PriorityChoosesAmongQuickVotersOnly) {
  Sites sites(kA, {0, 1, 9});
  EXPECT_EQ(sites.Run(12), kB);
  EXPECT_EQ(sites.Run(120), kB);
  sites.SetRoundTrips(70, 70, 80);
  EXPECT_EQ(sites.Run(15), kC);
}

TEST(Placement, AnOperatorsChoiceHoldsAgainstPriorityAndDistance) {
  Sites sites(kA, {9, 0, 0});
  sites.MoveLeader(kC);
  EXPECT_EQ(sites.Run(120), kC);
  EXPECT_TRUE(sites.Status(kC).pinned);
  sites.MoveLeader(kB);
  EXPECT_FALSE(sites.Status(kC).pinned);
  EXPECT_EQ(sites.Run(120), kB);
}

TEST(Placement, AVoterThatLagsDoesNotGetLeadership) {
  Sites sites(kA, {0, 9, 0});
  sites.StopApplying(kB);
  sites.Put();
  EXPECT_EQ(sites.Run(60), kA);
}

// This models an overload, in which the leader is always the slowest member.
TEST(Placement, ThePauseDoublesAcrossLeadersWhileMovesRepeat) {
  Sites sites(kA);
  std::vector<int> moved_at;
  for (int second = 0; second < 1000; ++second) {
    for (const uint64_t id : {kA, kB, kC}) sites.SetFlush(id, id == sites.Leader() ? 400 : 0);
    sites.Run(1);
    if (sites.Moves() > moved_at.size()) moved_at.push_back(second);
  }
  ASSERT_EQ(moved_at.size(), 5u);
  for (size_t i = 1; i < moved_at.size(); ++i) {
    EXPECT_NEAR(moved_at[i] - moved_at[i - 1], 30 << i, 2);
  }
}

TEST(Placement, ThePauseIsLimitedAndShortAgainAfterACalmTime) {
  Placement placement({});
  const std::array<Placement::Voter, 1> quick = {{{NodeId(2), absl::ZeroDuration()}}};
  absl::Duration now;
  const auto move = [&] {
    while (!placement.Decide({NodeId(1), absl::Seconds(1)}, quick, now)) now += absl::Seconds(1);
    return placement.last_move().pause;
  };
  for (int i = 0; i < 8; ++i) move();
  EXPECT_EQ(move(), absl::Hours(1));
  now += absl::Hours(2);
  EXPECT_EQ(move(), absl::Minutes(1));
}

TEST(Placement, AVoterThatQualifiesALittleLaterIsStillPreferred) {
  const Placement::Voter leader = {NodeId(kC), absl::Milliseconds(70), 0};
  for (const int later : {2, 8}) {
    Placement placement({});
    std::vector<Placement::Voter> others = {{NodeId(kA), absl::Milliseconds(10), 0}};
    for (int second = 0; second < 10; ++second) {
      if (second == later) others.push_back({NodeId(kB), absl::Milliseconds(10), 1});
      EXPECT_FALSE(placement.Decide(leader, others, absl::Seconds(second)));
    }
    EXPECT_EQ(placement.Decide(leader, others, absl::Seconds(10)), NodeId(later == 2 ? kB : kA));
  }
}

TEST(Placement, ACostThatWandersAroundOneThresholdMovesNothing) {
  for (const bool preferred_leads : {false, true}) {
    Placement placement({});
    for (int second = 0; second < 600; ++second) {
      const int ms = (second / 30 % 2 == 0 ? 61 : 79);
      const Placement::Voter preferred = {NodeId(1), absl::Milliseconds(ms), 9};
      const Placement::Voter other = {NodeId(2), absl::Milliseconds(40), 0};
      EXPECT_FALSE(placement.Decide(preferred_leads ? preferred : other,
                                    {preferred_leads ? &other : &preferred, 1},
                                    absl::Seconds(second)));
    }
  }
}

TEST(Report, IsDecodedWholeOrNotAtAll) {
  const std::string bytes = Report{.number = 1,
                                   .echo = 2,
                                   .echo_held = absl::Milliseconds(3),
                                   .flush = absl::Microseconds(4),
                                   .priority = 5,
                                   .applied = Index(6),
                                   .move_number = 7,
                                   .move_age = absl::Seconds(8),
                                   .move_pause = absl::Minutes(9)}
                                .Encode();
  const Report decoded = Report::Decode(bytes + "from a later release").value_or(Report());
  EXPECT_EQ(decoded.Encode(), bytes);
  EXPECT_EQ(decoded.cost, absl::InfiniteDuration());
  EXPECT_EQ(decoded.move_pause, absl::Minutes(9));
  EXPECT_FALSE(Report::Decode(bytes.substr(0, bytes.size() - 1)).has_value());
}

}  // namespace
}  // namespace holdfast::raft::test
