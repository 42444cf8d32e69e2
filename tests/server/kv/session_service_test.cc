// The Sessions service over a real connection, and the leader's keeping of logged time.
#include "server/kv/session_service.h"

#include <memory>
#include <string>

#include <gmock/gmock.h>
#include <grpcpp/grpcpp.h>
#include <gtest/gtest.h>

#include <thread>

#include "holdfast/client.grpc.pb.h"
#include "kv_test_util.h"
#include "server/apply/session_table.h"
#include "server/doctor/session_checkup.h"
#include "server/kv/session_clock.h"
#include "server/kv/session_metrics.h"
#include "tests/base/fake_clock_runtime.h"
#include "tests/scratch_dir.h"
#include "tests/server/fake_node.h"
#include "tests/wire/test_server.h"

namespace holdfast::server {
namespace {

using ::testing::HasSubstr;

class SessionServiceTest : public ::testing::Test {
 protected:
  static constexpr uint64_t kCluster = 11;

  SessionServiceTest() {
    pipeline_ = RequestPipeline::Create(base::Runtime::System(), {.origin = 42});
    KvStateMachine::Options options;
    options.dir = dir_ / "sm";
    options.cluster_id = kCluster;
    options.pipeline = pipeline_.get();
    auto machine = KvStateMachine::Open(options);
    CHECK_OK(machine.status());
    machine_ = *std::move(machine);
    member_.machine = machine_.get();
    metrics_ = std::make_unique<SessionMetrics>(member_);
    metrics_->Register(&registry_);
    node_ = std::make_unique<FakeNode>(machine_.get());
    pipeline_->SetNode(node_.get());
    admission_ = std::make_unique<Admission>(base::Runtime::System(), node_.get());
    member_ = {&clock_,         {kCluster, FakeNode::kSelf},
               node_.get(),     machine_.get(),
               pipeline_.get(), admission_.get()};
    service_ =
        std::make_unique<SessionService>(member_, SessionService::Options{.ttl = absl::Minutes(5)});
    server_ = std::make_unique<TestServer>(std::vector<RpcService*>{service_.get()});
    stub_ = v1::Sessions::NewStub(server_->Connect());
  }
  ~SessionServiceTest() override {
    service_->Stop();
    pipeline_->Stop();
    server_->Shutdown();
  }

  grpc::Status Open(v1::SessionOpenResponse* response) {
    grpc::ClientContext context;
    return stub_->Open(&context, {}, response);
  }
  grpc::Status Close(uint64_t session) {
    grpc::ClientContext context;
    v1::SessionCloseRequest request;
    request.set_session(session);
    v1::SessionCloseResponse response;
    const grpc::Status status = stub_->Close(&context, request, &response);
    EXPECT_EQ(response.header().cluster_id(), status.ok() ? kCluster : 0);
    return status;
  }
  SessionClockRecord Clock() const {
    SessionClockRecord record;
    const auto bytes = *machine_->store()->NewView()->GetMeta(kMetaSessionClock);
    if (bytes.has_value()) CHECK(Decode(*bytes, &record));
    return record;
  }

  ScratchDir dir_;
  base::FakeClockRuntime clock_;
  std::unique_ptr<RequestPipeline> pipeline_;
  std::unique_ptr<KvStateMachine> machine_;
  std::unique_ptr<FakeNode> node_;
  std::unique_ptr<Admission> admission_;
  MemberContext member_;
  std::unique_ptr<SessionMetrics> metrics_;
  MetricsRegistry registry_;
  std::unique_ptr<SessionService> service_;
  std::unique_ptr<TestServer> server_;
  std::unique_ptr<v1::Sessions::Stub> stub_;
};

TEST_F(SessionServiceTest, OpensSessionsOfTheConfiguredTtlUnderIdsOfTheirOwn) {
  v1::SessionOpenResponse one, two;
  ASSERT_TRUE(Open(&one).ok());
  ASSERT_TRUE(Open(&two).ok());
  EXPECT_NE(one.session(), 0u);
  EXPECT_NE(one.session(), two.session());
  EXPECT_EQ(one.ttl_ms(), 300'000u);
  EXPECT_EQ(one.window(), kSessionWindow);
  EXPECT_EQ(one.header().cluster_id(), kCluster);
  EXPECT_EQ(one.header().revision(), 1);
  EXPECT_EQ(one.header().raft_term(), 3u);
  EXPECT_EQ(Clock().sessions, 2u);
}

TEST_F(SessionServiceTest, ClosesThemKnownOrNot) {
  v1::SessionOpenResponse opened;
  ASSERT_TRUE(Open(&opened).ok());
  EXPECT_TRUE(Close(opened.session()).ok());
  EXPECT_TRUE(Close(opened.session()).ok());
  EXPECT_EQ(Clock().sessions, 0u);
}

TEST_F(SessionServiceTest, AFullTableDropsItsLongestIdleSessions) {
  node_->set_proposals(FakeNode::Mode::kHold);
  const auto apply = [this](const command::v1::Command& command) {
    node_->Propose(command.SerializeAsString(), [](const absl::Status&) {});
  };
  const auto put_in = [](uint64_t session) {
    auto put = Parse<command::v1::Command>(
        "put { key: 'k' } session { sequence: 1 lowest_unacknowledged: 1 }");
    put.mutable_session()->set_session(session);
    return put;
  };
  auto open = Parse<command::v1::Command>("session_open { ttl_ms: 3600000 }");
  const auto later = Parse<command::v1::Command>("session_time { term: 3 advance_ms: 20000 }");
  // The oldest have the highest ids. The very first one writes again at the end.
  for (uint64_t id = kSessionsMax; id > 0; --id) {
    open.mutable_session_open()->set_session(id);
    apply(open);
    if (id == kSessionsMax - 1) apply(put_in(id));
    if (id == kSessionsMax - SessionEvictor::kSessionsPerRound) apply(later);
  }
  apply(put_in(kSessionsMax));
  node_->set_proposals(FakeNode::Mode::kApply);
  node_->ReleaseHeld();

  v1::SessionOpenResponse opened;
  ASSERT_TRUE(Open(&opened).ok());
  ASSERT_TRUE(Open(&opened).ok());
  const uint64_t left = kSessionsMax - SessionEvictor::kSessionsPerRound + 2;
  EXPECT_EQ(registry_.Read("holdfast_write_sessions").at(0).value, left);
  const auto exists = [this](uint64_t id) {
    return machine_->store()->NewView()->GetMeta(SessionMetaKey(id))->has_value();
  };
  EXPECT_TRUE(exists(kSessionsMax));
  EXPECT_FALSE(exists(kSessionsMax - SessionEvictor::kSessionsPerRound));
  EXPECT_TRUE(exists(kSessionsMax - SessionEvictor::kSessionsPerRound - 1));

  // A retry in a dropped session is not applied again.
  const int64_t revision = machine_->applied_state().revision;
  apply(put_in(kSessionsMax - 1));
  EXPECT_EQ(machine_->applied_state().revision, revision);

  Problems problems;
  CheckWriteSessions(member_, registry_, &problems);
  ASSERT_EQ(problems.size(), 1);
  EXPECT_EQ(problems[0].kind(), "sessions");
  EXPECT_THAT(problems[0].text(), HasSubstr("4096 were dropped: 95906 belong to clients without"));
}

TEST_F(SessionServiceTest, PassesOnARefusalAndIsAdmittedAsWritesAre) {
  node_->set_proposals(FakeNode::Mode::kRefuse);
  v1::SessionOpenResponse opened;
  EXPECT_EQ(Open(&opened).error_message(), "etcdserver: no leader");
  node_->set_proposals(FakeNode::Mode::kApply);
  admission_->SetShortOfSpace(true);
  EXPECT_EQ(Open(&opened).error_code(), grpc::StatusCode::RESOURCE_EXHAUSTED);
  EXPECT_TRUE(Close(1).ok());
  admission_->Fence();
  EXPECT_EQ(Open(&opened).error_code(), grpc::StatusCode::DATA_LOSS);
  EXPECT_EQ(Close(1).error_code(), grpc::StatusCode::DATA_LOSS);
  EXPECT_EQ(Clock().sessions, 0u);
}

TEST_F(SessionServiceTest, ALeaderWithAQuorumSaysWhatTimePasses) {
  raft::Claim claim;
  claim.at = clock_.Sample();
  node_->set_claim(claim);
  v1::SessionOpenResponse opened;
  ASSERT_TRUE(Open(&opened).ok());
  const Index before = machine_->applied();
  // The first look proposes, at once, and carries no time.
  SessionClock clock(member_, {.look_every = absl::Hours(1)});
  const absl::Time end = absl::Now() + absl::Seconds(10);
  while (machine_->applied() == before && absl::Now() < end) std::this_thread::yield();
  clock.Stop();
  EXPECT_EQ(machine_->applied(), before + 1);
  EXPECT_EQ(Clock().now_ms, 0u);
}

// ---------------------------------------------------------------- when, and how much

class SessionClockTest : public ::testing::Test {
 protected:
  using Proposed = std::optional<uint64_t>;
  Proposed Turn(absl::Duration later) {
    clock_.Advance(later);
    return core_.Turn(clock_.Sample(), leading_);
  }
  void Done(bool applied, uint64_t term = 3) { core_.OnDone(Term(term), applied, clock_.Sample()); }
  // The first entry of a term, applied.
  void Begin() {
    ASSERT_EQ(Turn(absl::ZeroDuration()), Proposed(0));
    Done(true);
  }

  base::FakeClock clock_;
  SessionClockCore core_;
  SessionClockCore::Leading leading_ = {
      .leads = true, .term = Term(3), .alive = true, .sessions = true};
};

TEST_F(SessionClockTest, MeasuresFromOneOfItsEntriesToTheNext) {
  Begin();
  EXPECT_EQ(Turn(absl::Seconds(9)), std::nullopt);
  const Proposed advance = Turn(absl::Seconds(2));
  ASSERT_TRUE(advance.has_value());
  // Never more than has passed, and little less.
  EXPECT_LE(*advance, 11'000u);
  EXPECT_GE(*advance, 10'900u);
  EXPECT_EQ(Turn(absl::Seconds(60)), std::nullopt);  // one at a time
  Done(true);
  EXPECT_EQ(Turn(absl::Seconds(5)), std::nullopt);
}

TEST_F(SessionClockTest, AnOutageIsNoTime) {
  Begin();
  leading_.alive = false;
  EXPECT_EQ(Turn(absl::Hours(2)), std::nullopt);
  leading_.alive = true;
  EXPECT_EQ(Turn(absl::ZeroDuration()), Proposed(kSessionAdvanceMsMax));
}

TEST_F(SessionClockTest, AnotherTermBeginsAnew) {
  Begin();
  leading_.leads = false;
  EXPECT_EQ(Turn(absl::Seconds(30)), std::nullopt);
  leading_.leads = true;
  EXPECT_EQ(Turn(absl::Seconds(30)), Proposed(0));
  Done(true);
  leading_.term = Term(4);
  EXPECT_EQ(Turn(absl::Seconds(30)), Proposed(0));
  Done(true, /*term=*/3);  // an answer to what was asked before
  EXPECT_EQ(Turn(absl::Seconds(30)), std::nullopt);
  Done(true, /*term=*/4);
  EXPECT_TRUE(Turn(absl::Seconds(30)).has_value());
}

TEST_F(SessionClockTest, AnEntryOfUnknownOutcomeIsNotCountedTwice) {
  Begin();
  ASSERT_TRUE(Turn(absl::Seconds(10.1)).has_value());
  Done(false);
  EXPECT_EQ(Turn(absl::Seconds(10.1)), Proposed(0));
}

TEST_F(SessionClockTest, WithoutSessionsNothingIsWritten) {
  leading_.sessions = false;
  EXPECT_EQ(Turn(absl::Seconds(30)), std::nullopt);
  leading_.sessions = true;
  Begin();
  leading_.sessions = false;
  EXPECT_EQ(Turn(absl::Seconds(30)), std::nullopt);
  leading_.sessions = true;
  EXPECT_EQ(Turn(absl::Seconds(30)), Proposed(0));
}

}  // namespace
}  // namespace holdfast::server
