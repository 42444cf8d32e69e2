// Tests how a member raises the cluster version, and holds its other proposals until then (Auth
// G1).
#include "server/members/version_gate.h"

#include <fmt/format.h>
#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <future>
#include <memory>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "server/apply/cluster_version.h"
#include "server/apply/state_machine.h"
#include "tests/scratch_dir.h"
#include "tests/server/fake_node.h"
#include "tests/server/kv/kv_test_util.h"
#include "wire/etcd/etcd_errors.h"

namespace holdfast::server {
namespace {

using ::testing::HasSubstr;

constexpr const char* kPutWithMetadata = "put { key: 'k' value: 'v' holdfast_metadata: 'label' }";
constexpr const char* kRuleChange = "staging: ROLLOUT_END txn {}";

class VersionGateTest : public ::testing::Test {
 protected:
  VersionGateTest() { pipeline_->SetNode(&node_); }
  ~VersionGateTest() override {
    gate_.reset();
    pipeline_->Stop();
  }

  void OpenGate() {
    gate_.emplace(MemberContext{.runtime = base::Runtime::System(),
                                .node = &node_,
                                .machine = machine_.get(),
                                .pipeline = pipeline_.get()});
  }
  void ApplyEarlier(const std::string& command) {
    node_.ApplyForeign(testing::Parse<command::v1::Command>(command).SerializeAsString());
  }
  std::future<absl::Status> Start(const std::string& command) {
    std::promise<absl::Status> done;
    std::future<absl::Status> result = done.get_future();
    gate_->Propose(testing::Parse<command::v1::Command>(command),
                   [done = std::move(done)](const ApplyResult& applied) mutable {
                     done.set_value(applied.status);
                   });
    return result;
  }
  absl::Status Propose(const std::string& command) { return Start(command).get(); }
  storage::KeyValue Get(std::string_view key) const {
    return machine_->Pin().view->Get(key).value().value_or(storage::KeyValue());
  }

  ScratchDir dir_;
  const std::unique_ptr<RequestPipeline> pipeline_ =
      RequestPipeline::Create(base::Runtime::System(), {.origin = 42});
  const std::unique_ptr<KvStateMachine> machine_ =
      KvStateMachine::Open(
          {.dir = dir_ / "db", .cluster_id = 1, .store = {}, .pipeline = pipeline_.get()})
          .value();
  FakeNode node_{machine_.get()};
  std::optional<VersionGate> gate_;
};

TEST_F(VersionGateTest, TheFirstWriteIsAppliedAtTheNewestVersion) {
  EXPECT_TRUE(VersionGate::IsNeeded(*machine_));
  OpenGate();
  EXPECT_EQ(Propose(kPutWithMetadata), absl::OkStatus());
  EXPECT_EQ(Get("k").metadata, "label");
  EXPECT_EQ(machine_->level(), kOldestPeerVersion);
  EXPECT_FALSE(VersionGate::IsNeeded(*machine_));
  EXPECT_FALSE(Propose("put { key: 'holdfast/rules/mine' }").ok());
}

TEST_F(VersionGateTest, WritesKeepTheirOrder) {
  constexpr int kWrites = 200;
  OpenGate();
  std::vector<std::future<absl::Status>> results;
  results.reserve(kWrites);
  for (int i = 0; i < kWrites; ++i) results.push_back(Start(fmt::format("put {{ key: '{}' }}", i)));
  for (int i = 0; i < kWrites; ++i) {
    ASSERT_EQ(results[i].get(), absl::OkStatus());
    EXPECT_EQ(Get(std::to_string(i)).mod_revision, i + 2);
  }
}

TEST_F(VersionGateTest, AWriteThatFailsAtTheGateHasCertainlyHadNoEffect) {
  node_.set_reads(FakeNode::Mode::kRefuse, absl::DeadlineExceededError("no response"));
  OpenGate();
  EXPECT_EQ(Propose(kPutWithMetadata), ErrNoLeader());
  EXPECT_EQ(machine_->applied(), Index());
  node_.set_reads(FakeNode::Mode::kApply);
  EXPECT_EQ(Propose(kPutWithMetadata), absl::OkStatus());
  EXPECT_EQ(Get("k").version, 1);
}

TEST_F(VersionGateTest, KeysUnderTheReservedPrefixesHoldBackOnlyRules) {
  ApplyEarlier("put { key: 'holdfast/sets/mine' value: 'first' }");
  OpenGate();
  EXPECT_EQ(Propose(kPutWithMetadata), absl::OkStatus());
  EXPECT_EQ(Get("k").metadata, "label");
  EXPECT_EQ(Propose("put { key: 'holdfast/sets/mine' value: 'second' }"), absl::OkStatus());
  EXPECT_EQ(machine_->level(), kVersionWithoutReservedKeys);
  EXPECT_THAT(Propose(kRuleChange).ToString(), HasSubstr("'holdfast/sets/mine'"));

  EXPECT_EQ(Propose("delete_range { key: 'holdfast/sets/mine' }"), absl::OkStatus());
  // It passes the gate, and the state machine checks it by the newest rules.
  EXPECT_THAT(Propose(kRuleChange).ToString(), HasSubstr("not under a staged prefix"));
  EXPECT_EQ(machine_->level(), kOldestPeerVersion);
}

TEST_F(VersionGateTest, AStoppedGateRejectsWrites) {
  node_.set_reads(FakeNode::Mode::kRefuse);
  OpenGate();
  gate_->Stop();
  EXPECT_EQ(Propose(kPutWithMetadata), ErrStopped());
}

}  // namespace
}  // namespace holdfast::server
