// Tests how the cluster version separates releases that support it from those that do not (Auth G1
// to G3): which members are asked before it is raised, what is written then, and what an older
// release receives afterwards. Stored formats and peer messages call the cluster version `level`.
#include "server/apply/feature_table.h"

#include <fmt/format.h>
#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <atomic>
#include <filesystem>
#include <fstream>
#include <functional>
#include <optional>
#include <string>
#include <vector>

#include "server/config/data_dir.h"
#include "server/features/features.h"
#include "server/features/format_raiser.h"
#include "server/members/peer_member_service.h"
#include "server/peers/peer_calls.h"
#include "server/peers/peers.h"
#include "server/start/repair.h"
#include "tests/server/peers/peer_snapshot_test_util.h"
#include "tests/server/peers/test_port.h"
#include "tests/server/start/config_fakes.h"

namespace holdfast::server {
namespace {

using test::kCluster;
using test::Outcome;
using test::TestMember;
using ::testing::HasSubstr;
using ::testing::IsEmpty;
using ::testing::Not;

constexpr MemberIds kIds = {.cluster_id = kCluster, .self = kSelf};

MATCHER_P(IsRefusal, words, "") {
  return absl::IsFailedPrecondition(arg) && test::Says(arg, words);
}

// A fake member. The test controls which cluster version it reports, and when it responds.
struct FakeVersionPeer : raft::v1::PeerMembers::Service {
  explicit FakeVersionPeer(uint64_t member) : id(member) {}
  grpc::Status Members(grpc::ServerContext* context, const raft::v1::MembersRequest* request,
                       raft::v1::MembersReply* reply) override {
    EXPECT_EQ(request->level(), kMaxClusterVersion);
    ++asked;
    EXPECT_TRUE(Eventually([&] { return !blocks || context->IsCancelled(); }));
    reply->set_cluster_id(cluster);
    reply->set_member_id(id);
    reply->set_level(level);
    reply->set_keeps_format(keeps_format);
    return fails ? grpc::Status::CANCELLED : grpc::Status::OK;
  }
  std::atomic<uint64_t> id, cluster{kCluster};
  std::atomic<uint32_t> level{kUsers.raises_to}, asked{0};
  std::atomic<bool> blocks{false}, fails{false}, keeps_format{false};
};

class VersionCheckTest : public testing::Test {
 protected:
  VersionCheckTest() {
    machine_.set_member(kOther.value, {.name = "bert", .client_urls = {}});
    membership_.voters = {kSelf, kOther};
    membership_.peer_urls[kOther] = {voter_port_.url()};
    AddLearner(0xc, {learner_port_.url()});
  }
  void AddLearner(uint64_t id, const std::vector<std::string>& urls) {
    membership_.learners.insert(NodeId(id));
    membership_.peer_urls[NodeId(id)] = urls;
    raft::NodeStatus status;
    status.membership = std::make_shared<raft::Membership>(membership_);
    node_.set_status(status);
  }
  Outcome RequireFeature(const Feature& feature = kUsers) {
    Outcome outcome;
    check_->Require(feature, outcome.Done());
    return outcome;
  }
  Outcome RequireWhileVoterBlocks() {
    voter_.blocks = true;
    Outcome outcome = RequireFeature();
    EXPECT_TRUE(Eventually([&] { return voter_.asked == 1; }));
    return outcome;
  }

  FakeVersionPeer voter_{kOther.value}, learner_{0xc};
  test::TestServer voter_port_{&voter_}, learner_port_{&learner_};
  raft::Membership membership_;
  FakeNode node_;
  FakeMachine machine_;
  FakePipeline pipeline_{&machine_};
  TestPort port_;
  Peers peers_{kIds, &node_, port_.messenger()};
  MemberContext member_ = {
      base::Runtime::System(), kIds, &node_, &machine_, &pipeline_, nullptr, &peers_};
  std::optional<Features> check_{std::in_place, member_, kMaxClusterVersion, absl::Hours(1)};
};

TEST_F(VersionCheckTest, ASuccessfulCheckIsNotCached) {
  EXPECT_EQ(RequireFeature().Wait(), absl::OkStatus());
  voter_.level = 0;
  EXPECT_THAT(RequireFeature().Wait(), IsRefusal(": upgrade bert (b)"));
}

TEST_F(VersionCheckTest, BothAnUnreachableLearnerAndAnOldVoterAreNamed) {
  const std::string start = fmt::format("start or remove {} (c)", learner_port_.url());
  learner_.fails = true;
  EXPECT_THAT(RequireFeature().Wait(), IsRefusal(": " + start));
  voter_.level = 0;
  EXPECT_THAT(RequireFeature().Wait(), IsRefusal(": upgrade bert (b); " + start));
}

TEST_F(VersionCheckTest, AMajorityCheckIgnoresUnreachableButNotOldMembers) {
  learner_.level = 0;
  EXPECT_THAT(RequireFeature(kRootRecovery).Wait(), IsRefusal(": upgrade "));
  learner_.fails = true;
  EXPECT_EQ(RequireFeature(kRootRecovery).Wait(), absl::OkStatus());
  voter_.fails = true;
  EXPECT_THAT(RequireFeature(kRootRecovery).Wait(), IsRefusal("start or remove bert"));
}

TEST_F(VersionCheckTest, AMemberThatHangsCountsAsUnreachable) {
  check_.emplace(member_, kMaxClusterVersion, absl::Milliseconds(50));
  voter_.blocks = true;
  EXPECT_THAT(RequireFeature().Wait(), IsRefusal("start or remove bert"));
}

TEST_F(VersionCheckTest, AResponseFromAnotherMemberOrClusterIsIgnored) {
  voter_.id = 0xc;
  EXPECT_THAT(RequireFeature().Wait(), IsRefusal("start or remove bert"));
  voter_.id = kOther.value;
  voter_.cluster = kCluster + 1;
  EXPECT_THAT(RequireFeature().Wait(), IsRefusal("start or remove bert"));
}

TEST_F(VersionCheckTest, OneOfAMembersUrlsIsEnough) {
  AddLearner(0xc, {"no URL", voter_port_.url(), learner_port_.url()});
  EXPECT_EQ(RequireFeature().Wait(), absl::OkStatus());
}

TEST_F(VersionCheckTest, WithoutALeaderNobodyIsAsked) {
  pipeline_.read_status_ = ErrNoLeader();
  EXPECT_EQ(RequireFeature().Wait(), ErrNoLeader());
  EXPECT_EQ(voter_.asked, 0u);
}

TEST_F(VersionCheckTest, AMemberAddedDuringTheRoundMustConfirmToo) {
  Outcome outcome = RequireWhileVoterBlocks();
  AddLearner(0xd, {"late"});
  voter_.blocks = false;
  EXPECT_THAT(outcome.Wait(), IsRefusal("start or remove late (d)"));
}

TEST_F(VersionCheckTest, CallersShareARoundAndItsProposal) {
  std::vector<Outcome> outcomes = {RequireWhileVoterBlocks()};
  while (outcomes.size() <= Features::kWaitingMax) outcomes.push_back(RequireFeature());
  EXPECT_EQ(RequireFeature().Wait(), ErrTooManyRequests());
  voter_.blocks = false;
  for (Outcome& outcome : outcomes) ASSERT_EQ(outcome.Wait(), absl::OkStatus());
  EXPECT_EQ(voter_.asked, 2u);
  EXPECT_EQ(pipeline_.proposals(), 2u);
}

TEST_F(VersionCheckTest, ARoundOfOneFeatureBlocksNoOther) {
  Outcome users = RequireWhileVoterBlocks();
  Outcome rollouts = RequireFeature(kStagedRollouts);
  EXPECT_TRUE(Eventually([&] { return voter_.asked == 2; }));
  voter_.blocks = false;
  EXPECT_EQ(users.Wait(), absl::OkStatus());
  EXPECT_THAT(rollouts.Wait(), IsRefusal("upgrade bert"));
}

TEST_F(VersionCheckTest, EachFeatureHasItsOwnErrorAndItsOwnCommand) {
  learner_.level = kMaxClusterVersion;
  for (const Feature* feature : kFeatures) {
    const size_t before = pipeline_.proposals();
    voter_.level = feature->raises_to - 1;
    EXPECT_THAT(RequireFeature(*feature).Wait(),
                IsRefusal(fmt::format("{}: upgrade bert", feature->message)));
    EXPECT_EQ(pipeline_.proposals(), before);
    voter_.level = feature->raises_to;
    EXPECT_EQ(RequireFeature(*feature).Wait(), absl::OkStatus());
    ASSERT_EQ(pipeline_.proposals(), before + (feature == &kRevisionRaise ? 0 : 1));
    if (feature == &kRevisionRaise) continue;
    const command::v1::Command command = pipeline_.WaitForProposals(before + 1).back();
    EXPECT_EQ(command.has_use_segments(), feature == &kSegments);
    EXPECT_EQ(command.has_use_attributes(), feature == &kKeyAttributes);
    auth::v1::Change raise;
    ASSERT_TRUE(raise.ParseFromString(command.auth()));
    EXPECT_EQ(raise.level(), feature->store_format == 0 ? feature->raises_to : 0);
  }
}

TEST_F(VersionCheckTest, StopFailsAllCallers) {
  const Outcome asking = RequireWhileVoterBlocks(), waiting = RequireFeature();
  check_->Stop();
  for (Outcome outcome : {asking, waiting, RequireFeature()}) {
    ASSERT_TRUE(outcome.called());
    EXPECT_EQ(outcome.Wait(), ErrStopped());
  }
}

// See rule Store V2.
TEST_F(VersionCheckTest, ThisMembersStoreFormatFlagBlocksAllLaterVersions) {
  check_.emplace(member_, AllowedClusterVersion(/*use_segments=*/false), absl::Hours(1));
  voter_.level = kMaxClusterVersion;
  learner_.level = kMaxClusterVersion;
  EXPECT_EQ(RequireFeature(kUserMarkerKeys).Wait(), absl::OkStatus());
  for (const Feature* feature : kFeatures) {
    if (feature->cluster_version < kSegments.cluster_version) continue;
    EXPECT_THAT(RequireFeature(*feature).Wait(), IsRefusal(": restart a without --store-format=2"))
        << feature->cluster_version;
  }
}

TEST_F(VersionCheckTest, AnotherMembersStoreFormatFlagBlocksUntilItIsRemoved) {
  learner_.level = kMaxClusterVersion;
  voter_.level = AllowedClusterVersion(/*use_segments=*/false);
  voter_.keeps_format = true;
  for (const Feature* feature : kFeatures) {
    if (feature->cluster_version < kSegments.cluster_version) continue;
    EXPECT_THAT(RequireFeature(*feature).Wait(),
                IsRefusal(": restart bert (b) without --store-format=2"))
        << feature->cluster_version;
  }
  voter_.keeps_format = false;  // An older release may have the flag too, and does not report it.
  EXPECT_THAT(RequireFeature(kStagedRollouts).Wait(),
              IsRefusal(": upgrade bert (b) and remove --store-format=2"));
  voter_.level = kMaxClusterVersion;
  EXPECT_EQ(RequireFeature(kStagedRollouts).Wait(), absl::OkStatus());
}

// See rule Store V1.
TEST_F(VersionCheckTest, FormatThreeIsProposedOnlyOnceEveryMemberAgrees) {
  raft::NodeStatus status = node_.status();
  status.role = raft::Role::kLeader;
  node_.set_status(status);
  const auto proposals_after_a_round = [this] {
    voter_.asked = 0;
    member_.features = &*check_;
    FormatRaiser raiser(member_);
    EXPECT_TRUE(Eventually([this] { return voter_.asked > 1; }));
    return pipeline_.proposals();
  };
  voter_.level = kSegments.cluster_version;
  learner_.level = kSegments.cluster_version - 1;
  EXPECT_EQ(proposals_after_a_round(), 0u);
  learner_.level = kSegments.cluster_version;
  learner_.fails = true;
  EXPECT_EQ(proposals_after_a_round(), 0u);
  learner_.fails = false;
  ASSERT_GT(proposals_after_a_round(), 0u);
  EXPECT_TRUE(pipeline_.WaitForProposals(1)[0].has_use_segments());
}

class Directory : public testing::Test {
 protected:
  std::unique_ptr<DataDir> Open() const {
    return DataDir::Open(base::Runtime::System(), path_, owner_).value();
  }
  DataDir::Owner Owner() const { return DataDir::ReadOwner(path_).value().value(); }
  std::string Text() const {
    std::string text;
    std::getline(std::ifstream(file_), text, '\0');
    return text;
  }

  const test::Checkpoint folder_{test::Files()};
  const std::string path_ = folder_.dir(), file_ = path_ + "/member.json";
  DataDir::Owner owner_ = {
      .cluster_id = kCluster, .member_id = kSelf, .name = "a", .bootstrap = "first"};
};

TEST_F(Directory, HasTheOldFormatOnlyUntilTheVersionIsRaised) {
  const uint64_t disk = Open()->disk_id();
  ASSERT_EQ(Open()->RaiseLevel(0), absl::OkStatus());
  EXPECT_THAT(Text(), HasSubstr("\"format\": 2"));
  EXPECT_THAT(Text(), Not(HasSubstr("level")));
  ASSERT_EQ(Open()->RaiseLevel(1), absl::OkStatus());
  ASSERT_EQ(Open()->RaiseLevel(0), absl::OkStatus());
  EXPECT_THAT(Text(), HasSubstr("\"format\": 3"));
  EXPECT_EQ(Open()->level(), 1u);
  EXPECT_EQ(Open()->disk_id(), disk);
  owner_.level = 1;
  EXPECT_EQ(Owner(), owner_);
}

TEST_F(Directory, AVersionThatCannotBeWrittenDoesNotTakeEffect) {
  const auto dir = Open();
  std::filesystem::create_directory(file_ + ".new");
  EXPECT_FALSE(dir->RaiseLevel(1).ok());
  EXPECT_EQ(dir->level(), 0u);
  EXPECT_EQ(Owner(), owner_);
}

TEST_F(Directory, ADamagedVersionIsNotReadAsZero) {
  const auto read = [this](std::string_view rest) {
    std::ofstream(file_) << R"({"format": 3, "cluster_id": "1", "member_id": "1", "disk_id": "1", )"
                         << rest << "}";
    return DataDir::ReadOwner(path_).status().code();
  };
  EXPECT_EQ(read(R"("level": 1, "joined_at": 0)"), absl::StatusCode::kOk);
  EXPECT_EQ(read(R"("level": 1)"), absl::StatusCode::kDataLoss);
  for (const std::string level : {"null", "0", "-1", "4294967296", "\"1\""}) {
    EXPECT_EQ(read(R"("joined_at": 0, "level": )" + level), absl::StatusCode::kDataLoss) << level;
  }
}

TEST_F(Directory, ALaterVersionIsRejected) {
  ASSERT_EQ(Open()->RaiseLevel(kUserMarkerKeys.cluster_version + 1), absl::OkStatus());
  EXPECT_THAT(IdentityOf(Config(), Owner()).status(), IsRefusal("start the release that wrote it"));
}

TEST_F(Directory, AnInterruptedRebuildKeepsItsVersionAndJoinIndex) {
  std::ofstream(path_ + "/repair.json") << R"({"format": 2, "cluster_id": "7", "old_id": "3",
      "new_id": "1e", "accepted": true, "aside": "damaged-1", "level": 1, "joined_at": 77})";
  Config config;
  config.data_dir = path_;
  ASSERT_EQ(RepairMember(TestPort().messenger(), config, Identity(), std::nullopt),
            absl::OkStatus());
  EXPECT_EQ(Owner().level, 1u);
  EXPECT_EQ(Owner().joined_at, Index(77));
}

// See rule Store V3.
TEST_F(Directory, AStoreWithSegmentsRejectsOldReleasesWithoutAStoredVersion) {
  struct SegmentedMachine : FakeMachine {
    bool has_segments() const override { return true; }
  } machine;
  const auto dir = Open();
  FakeNode node;
  node.set_status(LedStatus());
  const TestPort port;
  Peers peers(kIds, &node, port.messenger());
  const MemberContext member = {
      base::Runtime::System(), kIds, &node, &machine, nullptr, nullptr, &peers};
  MemberChanger changer(member, {});
  PeerMemberService service(member, &changer, dir.get());
  const auto stub = raft::v1::PeerMembers::NewStub(port.OldChannel());
  for (const uint32_t level : {kSegments.cluster_version - 1, kSegments.cluster_version}) {
    grpc::ClientContext context;
    raft::v1::MembersRequest request;
    request.set_level(level);
    raft::v1::MembersReply reply;
    EXPECT_EQ(stub->Members(&context, request, &reply).ok(), level == kSegments.cluster_version);
  }
}

TEST_F(Directory, ItsVersionIsReportedToNewReleasesAndKeepsOldOnesOut) {
  const auto dir = Open();
  FakeNode node;
  node.set_status(LedStatus());
  FakeMachine machine;
  const TestPort port;
  Peers peers(kIds, &node, port.messenger());
  const MemberContext member = {
      base::Runtime::System(), kIds, &node, &machine, nullptr, nullptr, &peers};
  MemberChanger changer(member, {});
  PeerMemberService service(member, &changer, dir.get());
  const auto old = raft::v1::PeerMembers::NewStub(port.OldChannel());
  raft::v1::ChangeMembersRequest change;
  change.set_cluster_id(kCluster);
  change.set_to(kSelf.value);
  for (const uint32_t level : {0, 1}) {
    ASSERT_EQ(dir->RaiseLevel(level), absl::OkStatus());
    const ClusterView view =
        AskUrls(TestPort().messenger(), {port.url()}, NodeId(), test::kDeadline)
            .front()
            .view.value();
    EXPECT_EQ(view.level, level);
    EXPECT_EQ(view.joined_at, level == 0 ? Index() : LedStatus().commit);
    grpc::ClientContext asking, changing;
    const raft::v1::MembersRequest request;
    raft::v1::MembersReply members;
    EXPECT_EQ(old->Members(&asking, request, &members).ok(), level == 0);
    raft::v1::ChangeMembersReply changed;
    ASSERT_TRUE(old->ChangeMembers(&changing, change, &changed).ok());
    EXPECT_THAT(changed.text(), HasSubstr(level == 0 ? "does not lead" : "too old"));
  }
}

// Member 2 runs the new release. The parameter is the id of the member with the old release: as
// member 1 it opens the connection, and as member 3 it accepts it.
class OldPeer : public testing::TestWithParam<uint64_t> {
 protected:
  static std::function<void(PeerTransport::Options*)> NewProgram(std::atomic<uint32_t>* level) {
    return [level](PeerTransport::Options* options) {
      options->program_level = 1;
      // The stream to a member that is too old may close before a snapshot begins.
      options->snapshot_needs_stream = false;
      options->data_level = [level] { return level->load(); };
      options->on_level = [level](uint32_t to) {
        *level = std::max(level->load(), to);
        return absl::OkStatus();
      };
    };
  }
  void SetUp() override {
    for (TestMember* member : {&new_, &old_}) member->Know({&new_, &old_});
    ASSERT_TRUE(new_.node().WaitConnected(old_.id()) && old_.node().WaitConnected(2));
    for (TestMember* member : {&new_, &old_}) member->node().AnswerSnapshots(absl::OkStatus());
  }
  absl::Status Snapshot(TestMember& from, uint64_t to) const {
    return test::Send(from, to, checkpoint_.dir()).Wait();
  }

  const test::Checkpoint checkpoint_{test::Files{{"a", "secret"}}};
  std::atomic<uint32_t> level_{0};
  TestMember new_{2, NewProgram(&level_)}, old_{GetParam()};
};
INSTANTIATE_TEST_SUITE_P(, OldPeer, testing::Values(1, 3));

TEST_P(OldPeer, ReceivesNothingMoreOnAnOpenStream) {
  new_.Send(test::Heartbeat(2, old_.id(), 1));
  ASSERT_TRUE(old_.node().WaitReceived(2, 1));
  level_ = 1;
  new_.Send(test::Append(2, old_.id(), 2, 10));
  ASSERT_TRUE(old_.node().WaitLost(2));
  EXPECT_THAT(old_.node().rounds(2), testing::ElementsAre(1));
}

TEST_P(OldPeer, HasItsMessagesDroppedOnAnOpenStream) {
  level_ = 1;
  old_.Send(test::Heartbeat(old_.id(), 2, 1));
  ASSERT_TRUE(new_.node().WaitLost(old_.id()));
  EXPECT_THAT(new_.node().rounds(old_.id()), IsEmpty());
}

TEST_P(OldPeer, LosesAnIdleStreamAndLearnsWhyAtItsNextHandshake) {
  level_ = 1;
  ASSERT_TRUE(new_.node().WaitLost(old_.id()));
  const auto stub = new_.Dial();
  grpc::ClientContext context;
  const auto stream = stub->Stream(&context);
  raft::v1::Frame frame = test::HelloFrame(old_.id(), 2);
  stream->Write(frame);
  ASSERT_FALSE(stream->Read(&frame));
  EXPECT_THAT(stream->Finish().error_message(),
              HasSubstr(fmt::format("member {} is too old", old_.id())));
}

TEST_P(OldPeer, ExchangesSnapshotsOnlyUntilTheVersionIsRaised) {
  EXPECT_EQ(Snapshot(new_, old_.id()), absl::OkStatus());
  EXPECT_EQ(Snapshot(old_, 2), absl::OkStatus());
  level_ = 1;
  EXPECT_THAT(Snapshot(new_, old_.id()), IsRefusal("too old"));
  EXPECT_THAT(Snapshot(old_, 2), IsRefusal("too old"));
}

// Release 0.5.0 does not check a snapshot's cluster version, and would accept the snapshot.
TEST_P(OldPeer, GetsNoByteOfASnapshotThatItAsksFor) {
  struct SnapshotReceiver : raft::v1::Peer::Service {
    grpc::Status InstallSnapshot(
        grpc::ServerContext*,
        grpc::ServerReaderWriter<raft::v1::SnapshotAnswer, raft::v1::SnapshotChunk>* stream)
        override {
      for (raft::v1::SnapshotChunk chunk; stream->Read(&chunk); stream->Write({})) {
        EXPECT_EQ(chunk.data(), "");
      }
      return {grpc::StatusCode::ALREADY_EXISTS, "taken"};
    }
  } receiver;
  const test::TestServer port(&receiver);
  new_.KnowUrls({{old_.id(), {port.url()}}});
  level_ = 1;
  EXPECT_THAT(Snapshot(new_, old_.id()), IsRefusal("too old"));
}

TEST_P(OldPeer, OnceUpgradedGetsTheVersionWithItsSnapshot) {
  old_.Stop();
  level_ = 1;
  std::atomic<uint32_t> member_version{0};
  TestMember upgraded(old_.id(), NewProgram(&member_version));
  for (TestMember* member : {&new_, &upgraded}) member->Know({&new_, &upgraded});
  ASSERT_TRUE(new_.node().WaitConnected(old_.id(), 2));
  upgraded.node().AnswerSnapshots(absl::OkStatus());
  EXPECT_EQ(Snapshot(new_, old_.id()), absl::OkStatus());
  EXPECT_EQ(member_version, 1u);
}

}  // namespace
}  // namespace holdfast::server
