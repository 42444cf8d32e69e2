// Tests calls while members are slow, distant, unreachable or without a leader.
#include <unistd.h>

#include <array>
#include <atomic>
#include <memory>
#include <string>
#include <utility>

#include <fmt/format.h>
#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include "absl/synchronization/blocking_counter.h"
#include "absl/synchronization/notification.h"
#include "bench/cluster/reserved_port.h"
#include "bench/cluster/tcp_proxy.h"
#include "client/call/retry_budget.h"
#include "client/config/config_json.h"
#include "holdfast/client.h"
#include "tests/client/fake_server.h"
#include "tests/eventually.h"

namespace holdfast {
namespace {

using test::Answer;
using test::FakeServer;
using testing::HasSubstr;

// Runs three fake members behind a proxy that can delay or drop what they send.
class FailoverTest : public testing::Test {
 protected:
  static constexpr int kMembers = 3;
  static constexpr int kClientEnd = kMembers;
  static constexpr absl::Duration kLongTimeout = absl::Minutes(1);

  FailoverTest() {
    // The proxy applies rules only to parties that it knows. The client therefore gets a listener
    // too, although nothing connects to it.
    EXPECT_TRUE(network_->Listen(kClientEnd, bench::ReservePortUntilExit(), 1).ok());
    network_->SetProcess(kClientEnd, [] { return getpid(); });
    for (int i = 0; i < kMembers; ++i) {
      const int port = bench::ReservePortUntilExit();
      const std::string& own = Member(i).endpoint();
      EXPECT_TRUE(network_->Listen(i, port, std::stoi(own.substr(own.find(':') + 1))).ok());
      options_.endpoints.push_back(fmt::format("127.0.0.1:{}", port));
    }
    options_.seed = 11;
    options_.endpoint_choice = EndpointChoice::kRandom;
    options_.retry.try_timeout = kLongTimeout;
  }

  FakeServer& Member(int i) { return members_[static_cast<size_t>(i % kMembers)]; }
  bool DumpShows(int member, const std::string& text) {
    const std::string dump = client_->Dump();
    const size_t line = dump.find("endpoint " + options_.endpoints[member % kMembers]);
    return dump.substr(line, dump.find('\n', line) - line).find(text) != std::string::npos;
  }
  // Opens the client, and waits until it has a write session and has measured all round trips.
  // Returns the member in use.
  int Open() {
    client_ = Client::Open(options_).value();
    EXPECT_TRUE(client_->Put("k", "v").ok());
    for (int i = 0; i < kMembers; ++i)
      EXPECT_TRUE(Eventually([&] { return DumpShows(i, "round trip"); }));
    for (int i = 0; i < kMembers; ++i) {
      if (DumpShows(i, "(in use)")) return i;
    }
    return -1;
  }
  void MakeUnreachable(int member) { network_->Blackhole(member % kMembers, kClientEnd); }
  int Puts() { return Member(0).calls("Put") + Member(1).calls("Put") + Member(2).calls("Put"); }
  void StartPut(absl::Duration deadline = kLongTimeout) {
    client_->Put("k", "v", {.deadline = deadline}, [this](absl::StatusOr<WriteResult> result) {
      put_ = std::move(result);
      put_done_.Notify();
    });
  }
  absl::Status AwaitPut() {
    put_done_.WaitForNotification();
    return put_.status();
  }

  std::array<FakeServer, kMembers> members_ = {FakeServer(FakeServer::Sessions::kYes),
                                               FakeServer(FakeServer::Sessions::kYes),
                                               FakeServer(FakeServer::Sessions::kYes)};
  const std::unique_ptr<bench::TcpProxy> network_ = bench::TcpProxy::Start().value();
  ClientOptions options_;
  absl::Notification put_done_;
  absl::StatusOr<WriteResult> put_;
  std::unique_ptr<Client> client_;
};

TEST_F(FailoverTest, TheFirstAttemptOutlivesRetriesWithTheSameRequestId) {
  options_.retry.try_timeout = absl::Milliseconds(50);
  const int used = Open();
  for (FakeServer& member : members_) member.Always(Answer::Hold());
  const int before = Puts();
  StartPut();
  ASSERT_TRUE(Eventually([&] { return Puts() == before + 3; }));
  Member(used).ReleaseHeld(Answer::Ok(9));
  ASSERT_TRUE(AwaitPut().ok()) << put_.status();
  EXPECT_EQ(put_->token.revision, 9U);
  for (FakeServer& member : members_) {
    EXPECT_EQ(member.seen().back().metadata.at("holdfast-session"),
              Member(used).seen().back().metadata.at("holdfast-session"));
  }
}

TEST_F(FailoverTest, ARejectedRetryOfAnOverdueWriteLeavesItsOutcomeUnknown) {
  options_.retry.try_timeout = absl::Milliseconds(50);
  const int used = Open();
  for (FakeServer& member : members_) {
    member.Always(Answer::Error(grpc::StatusCode::INVALID_ARGUMENT, "etcdserver: no"));
  }
  Member(used).Always(Answer::Hold());
  const int before = Puts();
  StartPut();
  ASSERT_TRUE(Eventually([&] { return Puts() >= before + 3; }));
  client_.reset();
  EXPECT_TRUE(MaybeCommitted(AwaitPut())) << put_.status();
}

TEST_F(FailoverTest, AnUnreachableMemberGetsNoRequestUntilAProbeSucceeds) {
  const int used = Open();
  MakeUnreachable(used);
  // Both the deadline and try_timeout are too long to end the first attempt during this test.
  ASSERT_TRUE(client_->Get("k", ReadOptions().Deadline(absl::Hours(1))).ok());
  EXPECT_TRUE(DumpShows(used, "no response to probes"));
  const int before = Member(used).calls();
  Member(used + 1).Always(Answer::NoLeader());
  Member(used + 2).Always(Answer::NoLeader());
  const absl::Status refused = client_->Put("k", "v").status();
  EXPECT_FALSE(MaybeCommitted(refused)) << refused;
  EXPECT_THAT(refused.ToString(), HasSubstr("No response to probes: " + options_.endpoints[used]));
  EXPECT_EQ(Member(used).calls(), before);
  network_->HealAll();
  EXPECT_TRUE(Eventually([&] { return !DumpShows(used, "no response to probes"); }));
}

TEST_F(FailoverTest, AWriteWithoutARequestIdWaitsForItsUnreachableMember) {
  options_.exactly_once = false;
  const int used = Open();
  const int before = Puts();
  MakeUnreachable(used);
  StartPut();
  ASSERT_TRUE(Eventually([&] { return DumpShows(used, "no response to probes"); }));
  ASSERT_TRUE(client_->Get("k").ok());
  network_->HealAll();
  EXPECT_TRUE(AwaitPut().ok()) << put_.status();
  EXPECT_EQ(Puts(), before + 1);
}

TEST_F(FailoverTest, AllWritesSurviveAnElectionWithinTheRetryBudget) {
  options_.retry.quorum_patience = kLongTimeout;
  options_.retry.budget_per_second = 2;
  const int used = Open();
  for (FakeServer& member : members_) member.Always(Answer::NoLeader());
  MakeUnreachable(used);
  constexpr int kWrites = 100;
  const int before = Puts();
  const absl::Time began = absl::Now();
  absl::BlockingCounter done(kWrites);
  std::atomic<int> succeeded = 0;
  for (int i = 0; i < kWrites; ++i) {
    client_->Put("k", "v", {.deadline = absl::Seconds(20)}, [&](const auto& result) {
      succeeded += result.ok() ? 1 : 0;
      done.DecrementCount();
    });
  }
  ASSERT_TRUE(Eventually([&] { return Puts() - before >= kWrites * 1.1 + 3; }));
  const int sent = Puts() - before;
  EXPECT_LE(sent, kWrites * 1.1 + internal::RetryBudget::kInitial + 1 +
                      2 * absl::ToDoubleSeconds(absl::Now() - began));
  for (FakeServer& member : members_) member.Always(Answer::Ok());
  done.Wait();
  EXPECT_EQ(succeeded, kWrites);
}

TEST_F(FailoverTest, WithoutAQuorumAWriteAsksOnlyTheMemberThatResponds) {
  options_.retry.quorum_patience = absl::Milliseconds(1);
  const int used = Open();
  MakeUnreachable(used);
  MakeUnreachable(used + 1);
  Member(used + 2).Always(Answer::NoLeader());
  ASSERT_FALSE(client_->Get("k").ok());
  ASSERT_TRUE(Eventually([&] { return DumpShows(used + 1, "no response to probes"); }));
  const int before = Puts();
  const absl::Status status = client_->Put("k", "v", {.deadline = absl::Hours(1)}).status();
  EXPECT_TRUE(absl::IsUnavailable(status)) << status;
  EXPECT_EQ(Puts(), before + 1);
}

TEST_F(FailoverTest, UsesTheNearestMemberUnlessTheChoiceIsRandom) {
  const int drawn = Open();
  const int near = (drawn + 2) % kMembers;
  network_->Delay(drawn, kClientEnd, absl::Milliseconds(150));
  network_->Delay((drawn + 1) % kMembers, kClientEnd, absl::Milliseconds(150));
  EXPECT_EQ(Open(), drawn);
  options_.endpoint_choice = EndpointChoice::kNearest;
  Open();
  EXPECT_TRUE(Eventually([&] { return DumpShows(near, "(in use)"); })) << client_->Dump();
}

TEST(EndpointChoiceConfig, IsReadFromJson) {
  const auto parse = [](const std::string& value) {
    return internal::ParseClientConfig(R"({"endpoint_choice": )" + value + "}");
  };
  EXPECT_EQ(parse(R"("random")")->endpoint_choice, EndpointChoice::kRandom);
  EXPECT_EQ(parse(R"("nearest")")->endpoint_choice, EndpointChoice::kNearest);
  EXPECT_THAT(parse(R"("")").status().ToString(), HasSubstr("endpoint_choice must be"));
}

}  // namespace
}  // namespace holdfast
