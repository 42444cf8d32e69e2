// Cluster and Maintenance over gRPC, with a node, a pipeline and a store that are told
// what to say; and the publisher, which speaks for a member.
#include <gmock/gmock.h>
#include <grpcpp/grpcpp.h>
#include <gtest/gtest.h>

#include <cerrno>
#include <condition_variable>
#include <cstring>
#include <map>
#include <mutex>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "config_fakes.h"
#include "etcd/auth.grpc.pb.h"
#include "etcd/rpc.grpc.pb.h"
#include "server/auth/auth.h"
#include "server/maintenance/maintenance_service.h"
#include "server/members/cluster_service.h"
#include "server/members/own_store.h"
#include "server/members/publisher.h"
#include "server/peers/peers.h"
#include "server/request/admission.h"
#include "server/start/fatal.h"
#include "tests/base/fake_clock_runtime.h"
#include "tests/server/peers/test_port.h"
#include "tests/wire/test_server.h"
#include "wire/etcd/etcd_errors.h"

namespace holdfast::server {
namespace {

using ::testing::ElementsAre;
using ::testing::HasSubstr;
using ::testing::IsEmpty;

const MemberIds kIds = {.cluster_id = 0xc, .self = kSelf};

class ServicesTest : public testing::Test {
 protected:
  ServicesTest()
      : changer_(member_, {}),
        cluster_service_({member_, &changer_}),
        auth_services_({member_}, {.data_dir = testing::TempDir()}),
        maintenance_service_(member_, {.quota_bytes = 7}) {
    node_.set_status(LedStatus());
    server_ = std::make_unique<TestServer>(std::vector<RpcService*>{
        &cluster_service_, auth_services_.client_services().front(), &maintenance_service_});
    const auto channel = server_->Connect();
    cluster_ = etcdserverpb::Cluster::NewStub(channel);
    auth_ = etcdserverpb::Auth::NewStub(channel);
    maintenance_ = etcdserverpb::Maintenance::NewStub(channel);
  }
  ~ServicesTest() override {
    changer_.Stop();
    maintenance_service_.Stop();
    server_->Shutdown();
  }

  static std::string Trailer(const grpc::ClientContext& context, const std::string& key) {
    const auto& trailers = context.GetServerTrailingMetadata();
    const auto it = trailers.find(key);
    return it == trailers.end() ? "absent" : std::string(it->second.data(), it->second.size());
  }

  base::FakeClockRuntime clock_;
  FakeNode node_;
  FakeMachine machine_;
  FakePipeline pipeline_{&machine_};
  absl::Status fatal_;
  Admission admission_{base::Runtime::System(), &node_};
  TestPort port_;
  Peers peers_{kIds, &node_, port_.messenger()};
  const MemberContext member_ = {
      &clock_,    kIds,        &node_,  &machine_,
      &pipeline_, &admission_, &peers_, [this](const absl::Status& status) { fatal_ = status; }};
  MemberChanger changer_;
  ClusterService cluster_service_;
  Auth auth_services_;
  MaintenanceService maintenance_service_;
  std::unique_ptr<TestServer> server_;
  std::unique_ptr<etcdserverpb::Cluster::Stub> cluster_;
  std::unique_ptr<etcdserverpb::Auth::Stub> auth_;
  std::unique_ptr<etcdserverpb::Maintenance::Stub> maintenance_;
};

TEST_F(ServicesTest, MemberListJoinsMembershipAndAttributes) {
  machine_.set_member(kSelf.value, {.name = "a", .client_urls = {"http://a:2379"}});
  raft::NodeStatus status = LedStatus();
  raft::Membership membership = *status.membership;
  membership.learners = {NodeId(0xc)};
  status.membership = std::make_shared<raft::Membership>(membership);
  node_.set_status(status);
  grpc::ClientContext context;
  etcdserverpb::MemberListResponse response;
  ASSERT_TRUE(cluster_->MemberList(&context, {}, &response).ok());
  EXPECT_EQ(response.header().cluster_id(), 0xcu);
  EXPECT_EQ(response.header().member_id(), kSelf.value);
  EXPECT_EQ(response.header().raft_term(), 3u);
  EXPECT_EQ(response.header().revision(), 0);
  ASSERT_EQ(response.members_size(), 3);
  EXPECT_EQ(response.members(0).id(), kSelf.value);
  EXPECT_EQ(response.members(0).name(), "a");
  EXPECT_THAT(response.members(0).peerurls(), ElementsAre("http://a:2380"));
  EXPECT_THAT(response.members(0).clienturls(), ElementsAre("http://a:2379"));
  EXPECT_FALSE(response.members(0).islearner());
  EXPECT_EQ(response.members(1).name(), "") << "has not published yet";
  EXPECT_TRUE(response.members(2).islearner());
  EXPECT_EQ(pipeline_.reads_, 0);
}

TEST_F(ServicesTest, LinearizableMemberListAsksTheQuorum) {
  etcdserverpb::MemberListRequest request;
  request.set_linearizable(true);
  etcdserverpb::MemberListResponse response;
  grpc::ClientContext first;
  ASSERT_TRUE(cluster_->MemberList(&first, request, &response).ok());
  EXPECT_EQ(pipeline_.reads_, 1);
  EXPECT_EQ(response.members_size(), 2);

  pipeline_.read_status_ = ErrTimeout();
  grpc::ClientContext second;
  const grpc::Status status = cluster_->MemberList(&second, request, &response);
  EXPECT_EQ(status.error_code(), grpc::StatusCode::UNAVAILABLE);
  EXPECT_EQ(status.error_message(), "etcdserver: request timed out");
}

// tests/compat has what a real etcd says to each of its calls.
TEST_F(ServicesTest, AuthIsACheckOfTheClusterWhereThereAreNoUsers) {
  etcdserverpb::AuthUserListResponse users;
  grpc::ClientContext listing;
  ASSERT_TRUE(auth_->UserList(&listing, {}, &users).ok());
  EXPECT_EQ(pipeline_.reads_, 1) << "asks the quorum";
  EXPECT_EQ(users.header().cluster_id(), 0xcu);
  EXPECT_EQ(users.header().member_id(), kSelf.value);
  EXPECT_EQ(users.header().raft_term(), 3u);
  EXPECT_EQ(users.header().revision(), 17);
  EXPECT_EQ(users.users_size(), 0);
  etcdserverpb::AuthStatusResponse status;
  grpc::ClientContext asking;
  ASSERT_TRUE(auth_->AuthStatus(&asking, {}, &status).ok());
  EXPECT_FALSE(status.enabled());
  EXPECT_EQ(status.authrevision(), 1u);

  pipeline_.read_status_ = ErrTimeout();
  grpc::ClientContext alone;
  EXPECT_EQ(auth_->UserList(&alone, {}, &users).error_code(), grpc::StatusCode::UNAVAILABLE);
}

TEST_F(ServicesTest, StatusTellsTheMemberAndItsAge) {
  node_.set_claim(raft::Claim{.at = clock_.Sample(), .extra = {}, .index = Index(40)});
  clock_.Advance(absl::Seconds(1));
  grpc::ClientContext context;
  etcdserverpb::StatusResponse response;
  ASSERT_TRUE(maintenance_->Status(&context, {}, &response).ok());
  EXPECT_EQ(response.header().revision(), 17);
  EXPECT_EQ(response.version(), "3.5.24");
  EXPECT_EQ(response.dbsize(), 4096);
  EXPECT_EQ(response.dbsizeinuse(), 1000);
  EXPECT_EQ(response.leader(), kOther.value);
  EXPECT_EQ(response.raftindex(), 42u);
  EXPECT_EQ(response.raftappliedindex(), 41u);
  EXPECT_EQ(response.raftterm(), 3u);
  EXPECT_FALSE(response.islearner());
  EXPECT_EQ(response.storageversion(), "3.5.0");
  EXPECT_EQ(response.dbsizequota(), 7);
  EXPECT_FALSE(response.downgradeinfo().enabled());
  EXPECT_THAT(response.errors(), IsEmpty());
  // Freshness 2: 1 s slowed by 0.2 %, and 1 ms of reading three clocks.
  EXPECT_EQ(Trailer(context, "holdfast-age-ms"), "1003");
  EXPECT_EQ(Trailer(context, "holdfast-proof"), "proven");
  EXPECT_EQ(Trailer(context, "holdfast-source"), "follower");
}

TEST_F(ServicesTest, StatusAnswersWithoutALeaderAndSaysSo) {
  node_.set_status(LeaderlessStatus());
  grpc::ClientContext context;
  etcdserverpb::StatusResponse response;
  ASSERT_TRUE(maintenance_->Status(&context, {}, &response).ok());
  EXPECT_EQ(response.leader(), 0u);
  EXPECT_THAT(response.errors(), ElementsAre("etcdserver: no leader"));
  EXPECT_EQ(Trailer(context, "holdfast-age-ms"), "absent");
  EXPECT_EQ(Trailer(context, "holdfast-proof"), "unknown");
}

TEST_F(ServicesTest, HasLeaderMetadataIsHonoured) {
  node_.set_status(LeaderlessStatus());
  const auto expect = [](const grpc::Status& status) {
    EXPECT_EQ(status.error_code(), grpc::StatusCode::UNAVAILABLE);
    EXPECT_EQ(status.error_message(), "etcdserver: no leader");
  };
  grpc::ClientContext status_context, list_context, alarm_context, defragment_context;
  for (auto* context : {&status_context, &list_context, &alarm_context, &defragment_context}) {
    context->AddMetadata("hasleader", "true");
  }
  etcdserverpb::StatusResponse status;
  etcdserverpb::MemberListResponse list;
  etcdserverpb::AlarmResponse alarm;
  etcdserverpb::DefragmentResponse defragment;
  expect(maintenance_->Status(&status_context, {}, &status));
  expect(cluster_->MemberList(&list_context, {}, &list));
  expect(maintenance_->Alarm(&alarm_context, {}, &alarm));
  expect(maintenance_->Defragment(&defragment_context, {}, &defragment));
}

TEST_F(ServicesTest, AlarmsGoThroughTheLog) {
  etcdserverpb::AlarmRequest request;
  etcdserverpb::AlarmResponse response;
  const auto call = [&](etcdserverpb::AlarmRequest::AlarmAction action) {
    grpc::ClientContext context;
    request.set_action(action);
    return maintenance_->Alarm(&context, request, &response);
  };
  ASSERT_TRUE(call(etcdserverpb::AlarmRequest::GET).ok());
  EXPECT_EQ(response.alarms_size(), 0);
  EXPECT_EQ(response.header().revision(), 17);
  EXPECT_EQ(response.header().member_id(), kSelf.value);
  request.set_memberid(kOther.value);
  request.set_alarm(etcdserverpb::NOSPACE);
  ASSERT_TRUE(call(etcdserverpb::AlarmRequest::ACTIVATE).ok());
  EXPECT_EQ(response.alarms_size(), 1);
  EXPECT_EQ(pipeline_.WaitForProposals(2)[1].alarm().member_id(), kOther.value);

  grpc::ClientContext status_context;
  etcdserverpb::StatusResponse status;
  ASSERT_TRUE(maintenance_->Status(&status_context, {}, &status).ok());
  // To the byte what etcd 3.4 says.
  EXPECT_THAT(status.errors(), ElementsAre("memberID:11 alarm:NOSPACE "));
  ASSERT_TRUE(call(etcdserverpb::AlarmRequest::DEACTIVATE).ok());
  EXPECT_EQ(response.alarms_size(), 0);

  pipeline_.refusals_ = 1;
  EXPECT_EQ(call(etcdserverpb::AlarmRequest::GET).error_message(), "etcdserver: request timed out");
}

TEST_F(ServicesTest, AFencedMemberTellsItsStatusAndNothingElse) {
  admission_.Fence();
  grpc::ClientContext status_context, alarm_context, hash_context, snapshot_context, move_context;
  etcdserverpb::StatusResponse status;
  ASSERT_TRUE(maintenance_->Status(&status_context, {}, &status).ok());
  EXPECT_THAT(status.errors(), ElementsAre("etcdserver: corrupt cluster"));
  const auto expect = [](const grpc::Status& refused) {
    EXPECT_EQ(refused.error_code(), grpc::StatusCode::DATA_LOSS);
    EXPECT_EQ(refused.error_message(), "etcdserver: corrupt cluster");
  };
  etcdserverpb::AlarmResponse alarm;
  etcdserverpb::HashKVResponse hash;
  etcdserverpb::SnapshotResponse piece;
  etcdserverpb::MoveLeaderResponse move;
  expect(maintenance_->Alarm(&alarm_context, {}, &alarm));
  expect(maintenance_->HashKV(&hash_context, {}, &hash));
  expect(maintenance_->MoveLeader(&move_context, {}, &move));
  auto snapshot = maintenance_->Snapshot(&snapshot_context, {});
  EXPECT_FALSE(snapshot->Read(&piece));
  expect(snapshot->Finish());
}

TEST_F(ServicesTest, DowngradeIsValidatedAsEtcdDoes) {
  using Request = etcdserverpb::DowngradeRequest;
  const auto call = [&](Request::DowngradeAction action, const std::string& version) {
    grpc::ClientContext context;
    Request request;
    request.set_action(action);
    request.set_version(version);
    etcdserverpb::DowngradeResponse response;
    const grpc::Status status = maintenance_->Downgrade(&context, request, &response);
    return status.ok() ? "ok " + response.version() : status.error_message();
  };
  EXPECT_EQ(call(Request::VALIDATE, "3.4.0"), "ok 3.5.0");
  EXPECT_EQ(call(Request::VALIDATE, "3.x"), "etcdserver: wrong downgrade target version format");
  EXPECT_EQ(call(Request::VALIDATE, "3.3"), "etcdserver: invalid downgrade target version");
  EXPECT_EQ(call(Request::CANCEL, ""), "etcdserver: no inflight downgrade job");
  EXPECT_EQ(call(Request::ENABLE, "3.4.0"), "ok 3.5.0");
  EXPECT_EQ(pipeline_.WaitForProposals(1)[0].downgrade().target_version(), "3.4.0");
  EXPECT_EQ(call(static_cast<Request::DowngradeAction>(7), ""), "etcdserver: unknown method");
}

TEST_F(ServicesTest, DefragmentFlushesAndMayBeRepeated) {
  for (int i = 1; i <= 3; ++i) {
    grpc::ClientContext context;
    etcdserverpb::DefragmentResponse response;
    ASSERT_TRUE(maintenance_->Defragment(&context, {}, &response).ok());
    EXPECT_FALSE(response.has_header());
    EXPECT_EQ(machine_.store_->flushes_, i);
  }
}

TEST_F(ServicesTest, AFailedFlushIsFatal) {
  machine_.store_->flush_status_ = absl::InternalError("IO error: No space left on device");
  grpc::ClientContext context;
  etcdserverpb::DefragmentResponse response;
  EXPECT_FALSE(maintenance_->Defragment(&context, {}, &response).ok());
  EXPECT_FALSE(fatal_.ok());
}

MemberAttributes Attributes() { return {.name = "a", .client_urls = {"http://a:2379"}}; }

TEST_F(ServicesTest, PublisherRetriesUntilItsRecordIsApplied) {
  pipeline_.refusals_ = 1;
  machine_.set_incarnation(7);
  Publisher publisher({base::Runtime::System(), kIds, &node_, &machine_, &pipeline_}, Attributes(),
                      NewStoreCommands({.incarnation = 9}, 0, {}));
  const auto proposed = pipeline_.WaitForProposals(2);
  EXPECT_EQ(proposed[1].member_attributes().id(), kSelf.value);
  publisher.Stop();
  EXPECT_EQ(machine_.member(kSelf.value)->name, "a");
  EXPECT_EQ(machine_.incarnation(), 7u) << "never replaced";
}

TEST_F(ServicesTest, PublisherSaysNothingTwice) {
  machine_.set_incarnation(7);
  machine_.set_member(kSelf.value, Attributes());
  Publisher publisher({base::Runtime::System(), kIds, &node_, &machine_, &pipeline_}, Attributes(),
                      NewStoreCommands({.incarnation = 9}, 0, {}));
  publisher.Stop();
  EXPECT_EQ(pipeline_.proposals(), 0u);
}

TEST_F(ServicesTest, PublisherReplacesAnOldRecord) {
  machine_.set_incarnation(7);
  machine_.set_member(kSelf.value, {.name = "a", .client_urls = {"http://old:2379"}});
  Publisher publisher({base::Runtime::System(), kIds, &node_, &machine_, &pipeline_}, Attributes(),
                      NewStoreCommands({.incarnation = 9}, 0, {}));
  const auto proposed = pipeline_.WaitForProposals(1);
  EXPECT_THAT(proposed[0].member_attributes().client_urls(), ElementsAre("http://a:2379"));
}

TEST_F(ServicesTest, PublisherAddsTheDiskToARecordOfAnEarlierRelease) {
  machine_.set_incarnation(7);
  machine_.set_member(kSelf.value, Attributes());
  MemberAttributes attributes = Attributes();
  attributes.disk_id = 0xd1;
  Publisher publisher({base::Runtime::System(), kIds, &node_, &machine_, &pipeline_}, attributes,
                      NewStoreCommands({.incarnation = 9}, 0, {}));
  EXPECT_EQ(pipeline_.WaitForProposals(1)[0].member_attributes().disk_id(), 0xd1u);
}

TEST_F(ServicesTest, OnlyTheLeaderGivesTheIncarnation) {
  {
    Publisher follower({base::Runtime::System(), kIds, &node_, &machine_, &pipeline_}, Attributes(),
                       NewStoreCommands({.incarnation = 9}, 0, {}));
    pipeline_.WaitForProposals(1);
  }
  EXPECT_EQ(machine_.incarnation(), 0u);
  raft::NodeStatus leading = LedStatus();
  leading.role = raft::Role::kLeader;
  node_.set_status(leading);
  Publisher leader({base::Runtime::System(), kIds, &node_, &machine_, &pipeline_}, Attributes(),
                   NewStoreCommands({.incarnation = 9}, 0, {}));
  const auto proposed = pipeline_.WaitForProposals(2);
  EXPECT_EQ(proposed[1].cluster_birth().incarnation(), 9u);
}

TEST_F(ServicesTest, PublisherStopsWhileThereIsNoLeader) {
  node_.set_status(LeaderlessStatus());
  Publisher publisher({base::Runtime::System(), kIds, &node_, &machine_, &pipeline_}, Attributes(),
                      NewStoreCommands({.incarnation = 9}, 0, {}));
  publisher.Stop();
  EXPECT_EQ(pipeline_.proposals(), 0u);
}

TEST_F(ServicesTest, ATakenPortIsExplained) {
  absl::StatusOr<Url> any = ParseUrl("http://127.0.0.1:0");
  const absl::StatusOr<PeerPort> first = PeerPort::Open({*any}, peers_.messenger());
  ASSERT_TRUE(first.ok()) << first.status();
  ASSERT_NE(first->bound[0].port, 0);
  const absl::Status second = PeerPort::Open(first->bound, peers_.messenger()).status();
  EXPECT_THAT(std::string(second.message()),
              HasSubstr("cannot listen on " + first->bound[0].ToString() +
                        ": address in use by another process"));
  // A name with two addresses, of which one is free, is not good enough either.
  Url by_name = first->bound[0];
  by_name.host = "localhost";
  EXPECT_FALSE(CheckCanListen("listen-client-urls", {by_name}).ok());
  EXPECT_THAT(
      std::string(CheckCanListen("listen-peer-urls", {{.host = "192.0.2.1", .port = 0}}).message()),
      HasSubstr("no such address"));
}

TEST(FatalText, TellsTheWayOut) {
  const auto text = [](const absl::Status& status) { return FatalText(status); };
  EXPECT_THAT(text(absl::InternalError(std::string("write: ") + std::strerror(ENOSPC))),
              HasSubstr("disk of the data directory is full"));
  EXPECT_THAT(text(absl::DataLossError("fsync failed")), HasSubstr("the disk failed"));
  EXPECT_THAT(text(absl::InternalError(std::strerror(EROFS))), HasSubstr("read-only"));
  // What the log says of a failed write, whatever the cause, is DataLoss.
  for (const auto& [error, way_out] :
       std::map<int, std::string>{{EMFILE, "LimitNOFILE="},
                                  {ENFILE, "fs.file-max"},
                                  {ENOMEM, "MemoryMax="},
                                  {EFBIG, "LimitFSIZE="},
                                  {EACCES, "the owner of the directory"},
                                  {ESTALE, "network file system"}}) {
    const std::string said = std::string("open 000012.sst: ") + std::strerror(error);
    EXPECT_THAT(text(absl::InternalError(said)), HasSubstr(way_out));
    EXPECT_THAT(text(absl::DataLossError(said)), HasSubstr(way_out));
  }
  EXPECT_THAT(text(absl::InternalError("odd")), HasSubstr("odd. What to do: start"));
}

}  // namespace
}  // namespace holdfast::server
