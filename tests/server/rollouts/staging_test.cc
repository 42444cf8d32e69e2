// Tests how rules and proposals are applied, and the transactions of a rollout, on a real store.
#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <cstdint>
#include <map>
#include <string>

#include <fmt/format.h>

#include "server/apply/cluster_version.h"
#include "server/apply/revision_metadata.h"
#include "server/rollouts/past_rollouts.h"
#include "server/rollouts/plans.h"
#include "tests/server/changes/change_world.h"

namespace holdfast::server::testing {
namespace {

using ::testing::HasSubstr;
using v1::Rollout;
using Values = std::map<std::string, std::string>;

class StagedStore : public ::testing::Test, protected ChangeWorld {
 protected:
  using ChangeWorld::Run;

  StagedStore() {
    Run(fmt::format("cluster_birth {{ incarnation: {} }}", kIncarnation));
    Put("a/k", "old");
    Put("a/gone", "old");
    RunAuth(fmt::format("kind: RAISE_LEVEL level: {}", kNewestClusterVersion));
    SetRule("");
  }

  StagingState State() const { return ReadStagingState(*view(), StagingState()).value(); }
  StagedPrefix Staged() const { return State().prefixes.at("a/"); }
  Rollout Current() const { return Staged().current.value_or(Rollout()); }
  Values Stored(const std::string& prefix = "a/") const {
    Values values;
    for (const auto& [key, record] : contents()) {
      if (key.starts_with(prefix)) values[key] = record.first;
    }
    return values;
  }

  // Applies the command, and returns "ok" or the error message. Checks that a rejected command has
  // written nothing.
  std::string Try(const command::v1::Command& command) {
    const int64_t before = revision();
    const absl::Status status = Apply(command).status;
    if (status.ok()) return "ok";
    EXPECT_EQ(revision(), before);
    return std::string(status.message());
  }
  std::string Try(const std::string& text) { return Try(Parse<command::v1::Command>(text)); }
  // Applies the plan's transaction. Returns false if its compares failed.
  bool Write(const RolloutPlan& plan) {
    command::v1::Command command;
    *command.mutable_txn() = plan.txn;
    command.set_with_marks(true);
    command.set_staging(plan.staging);
    const ApplyResult result = Apply(command, plan.note);
    CHECK_OK(result.status);
    return dynamic_cast<const etcdserverpb::TxnResponse&>(*result.response).succeeded();
  }
  template <class Make>
  auto Plan(Make make, uint64_t incarnation = kIncarnation) const {
    const StagedPrefix staged = Staged();
    return make(RolloutPlanner(*view(), staged, incarnation, now_ms));
  }
  void SetRule(const std::string& more) {
    const auto rule = CompleteRule(Parse<v1::Rule>("prefix: 'a/' staged: true " + more));
    CHECK(Write(PlanSetRule(State(), rule.value()).value()));
  }
  std::string Propose(const std::string& operations) {
    return Try(fmt::format("staging: PROPOSAL txn {{ {} }}", operations));
  }
  static std::string PutOf(const std::string& key, const std::string& value) {
    return fmt::format("success {{ request_put {{ key: '{}' value: '{}' }} }}", key, value);
  }
  void Start(uint64_t incarnation = kIncarnation) {
    CHECK(Write(Plan([](const auto& planner) { return planner.Start(); }, incarnation).value()));
  }
  // Starts a rollout that replaces everything under the prefix.
  void StartAChange() {
    CHECK(Propose("success { request_delete_range { key: 'a/' range_end: 'a0' } }" +
                  PutOf("a/k", "new") + PutOf("a/added", "new")) == "ok");
    Start();
  }
  absl::StatusOr<RolloutPlan> PlanCommit() const {
    return Plan([](const auto& planner) { return planner.Commit(); });
  }
  void Revert() {
    CHECK(Write(Plan([](const auto& planner) {
                  return planner.Revert("it is bad", ChangeFault::kFailed, {});
                }).value()));
  }

  const Values before_ = {{"a/gone", "old"}, {"a/k", "old"}};
  const Values after_ = {{"a/added", "new"}, {"a/k", "new"}};
};

TEST_F(StagedStore, NoPlainWriteReachesTheKeys) {
  for (const char* write :
       {"put { key: 'a/k' }", "delete_range { key: 'a/k' }",
        "delete_range { key: 'A' range_end: 'b' }",
        "txn { failure { request_txn { success { request_put { key: 'a/new' } } } } }"}) {
    EXPECT_THAT(Try(write), HasSubstr("use `holdfastctl put --staged`, or `--push REASON`"));
  }
  for (const char* other :
       {"put { key: 'a' }", "put { key: 'a0' }", "delete_range { key: 'A' range_end: 'a/' }",
        "txn { compare { key: 'a/k' } failure { request_range { key: 'a/k' } } }"}) {
    EXPECT_EQ(Try(other), "ok");
  }
}

TEST_F(StagedStore, ABrokenInvariantFailsThePlanButDoesNotStopTheMember) {
  StartAChange();
  const auto revert = [](const auto& planner) {
    return planner.Revert("", ChangeFault::kFailed, {});
  };
  EXPECT_TRUE(absl::IsInternal(Plan(revert).status())) << "nothing is committed yet";
  EXPECT_TRUE(Write(PlanCommit().value()));
  EXPECT_EQ(Stored(), after_);
}

TEST_F(StagedStore, ClientsCannotWriteTheRecords) {
  for (const char* write : {"put { key: 'holdfast/rules/b/' }", "put { key: 'holdfast/sets/9/k' }",
                            "delete_range { key: 'holdfast/rules/a/' holdfast_push: 'now' }",
                            "delete_range { key: 'b' range_end: '\\0' }"}) {
    EXPECT_THAT(Try(write), HasSubstr("is reserved"));
  }
  EXPECT_EQ(Try("put { key: 'holdfast/mine' }"), "ok");
}

TEST_F(StagedStore, RemovingTheRuleLeavesNothingBehind) {
  StartAChange();
  ASSERT_EQ(Propose(PutOf("a/k", "later")), "ok");
  ASSERT_TRUE(Write(PlanRemoveRule(Staged())));
  EXPECT_EQ(Stored(""), before_);
  EXPECT_EQ(Try("delete_range { key: '\\0' range_end: '\\0' }"), "ok");
}

TEST_F(StagedStore, RulesDoNotNestEvenIfTheyAreSetAtOnce) {
  const auto plan = [this](const std::string& prefix) {
    return PlanSetRule(State(), *CompleteRule(Parse<v1::Rule>("staged: true prefix: " + prefix)));
  };
  EXPECT_THAT(plan("'a/b/'").status().ToString(), HasSubstr("rules cannot nest"));
  const RolloutPlan outer = plan("'c/'").value();
  const RolloutPlan inner = plan("'c/d/'").value();
  EXPECT_TRUE(Write(outer));
  EXPECT_FALSE(Write(inner));
}

TEST_F(StagedStore, AChangeIsInvisibleUntilOneRevisionCommitsIt) {
  StartAChange();
  EXPECT_EQ(Stored(), before_);
  const RolloutPlan commit = PlanCommit().value();
  const int64_t last = revision();
  ASSERT_TRUE(Write(commit));
  EXPECT_FALSE(Write(commit)) << "a second leader has planned the same";
  EXPECT_EQ(Stored(), after_);
  EXPECT_EQ(revision(), last + 1);
  EXPECT_EQ(Current().committed_revision(), last + 1);
  EXPECT_EQ(RevisionMetadataAt(*view(), last + 1).value().value_or(command::v1::Note()).kind(),
            command::v1::Note::ROLLOUT_COMMIT);
}

TEST_F(StagedStore, ACommitNeverOverwritesAPush) {
  for (const char* push : {"put { key: 'a/added' holdfast_push: 'fire' }",
                           "delete_range { key: 'a/k' holdfast_push: 'fire' }"}) {
    StartAChange();
    const RolloutPlan planned_before = PlanCommit().value();
    ASSERT_EQ(Try(push), "ok");
    const auto metadata =
        RevisionMetadataAt(*view(), revision()).value().value_or(command::v1::Note());
    EXPECT_EQ(metadata.kind(), command::v1::Note::PUSH);
    EXPECT_EQ(metadata.why(), "fire");
    EXPECT_FALSE(Write(planned_before));
    EXPECT_THAT(PlanCommit().status().ToString(), HasSubstr("after the rollout had started"));
    ASSERT_TRUE(Write(Plan([](const auto& planner) { return planner.End(Rollout::HALTED, ""); })));
  }
}

TEST_F(StagedStore, ARevertRestoresWhatNobodyHasChangedSince) {
  StartAChange();
  ASSERT_TRUE(Write(PlanCommit().value()));
  ASSERT_EQ(Try("put { key: 'a/k' value: 'repaired' holdfast_push: 'fire' }"), "ok");
  Revert();
  EXPECT_EQ(Stored(), (Values{{"a/gone", "old"}, {"a/k", "repaired"}}));
  EXPECT_EQ(Current().state(), Rollout::REVERTED);
  EXPECT_THAT(Current().outcome(), HasSubstr("1 of its keys stay"));
  EXPECT_EQ(Stored("holdfast/sets/"), Values());
}

TEST_F(StagedStore, ARevertNeedsNoHistory) {
  StartAChange();
  ASSERT_TRUE(Write(PlanCommit().value()));
  Run(fmt::format("compaction {{ revision: {} }}", revision()));
  Revert();
  EXPECT_EQ(Stored(), before_);
  EXPECT_EQ(Stored("holdfast/sets/"), Values());
}

RolloutPlan AsByAnEarlierRelease(RolloutPlan commit) {
  auto& writes = *commit.txn.mutable_success();
  const auto is_copy = [](const auto& write) {
    return write.request_put().key().starts_with(ReplacedRecordKey(""));
  };
  writes.erase(std::remove_if(writes.begin(), writes.end(), is_copy), writes.end());
  return commit;
}

TEST_F(StagedStore, TheCommitOfAnEarlierReleaseIsRevertedFromTheHistory) {
  StartAChange();
  ASSERT_TRUE(Write(AsByAnEarlierRelease(PlanCommit().value())));
  Revert();
  EXPECT_EQ(Stored(), before_);
}

TEST_F(StagedStore, ARevertThatCompactionPreventsSaysSo) {
  StartAChange();
  ASSERT_TRUE(Write(AsByAnEarlierRelease(PlanCommit().value())));
  Run(fmt::format("compaction {{ revision: {} }}", revision()));
  Revert();
  EXPECT_EQ(Stored(), after_);
  EXPECT_THAT(Current().outcome(), HasSubstr("could not be reverted"));
  EXPECT_EQ(Current().last_failed_id(), Current().id()) << "so the alert fires";
}

TEST_F(StagedStore, AFullStoreCanStillRevert) {
  StartAChange();
  ASSERT_TRUE(Write(PlanCommit().value()));
  alarms.Raise({1, AlarmType::kNoSpace});
  EXPECT_THAT(Propose(PutOf("a/k", "more")), HasSubstr("space exceeded"));
  Revert();
  EXPECT_EQ(Stored(), before_);
}

TEST_F(StagedStore, KeysThatHaveTheirValueAlreadyAreLeftOut) {
  ASSERT_EQ(Propose(PutOf("a/k", "old") + PutOf("a/gone", "new")), "ok");
  Start();
  EXPECT_EQ(*Staged().changes, (ChangeSet{{"a/gone", "new"}}));
  EXPECT_EQ(Current().scope(), "a/gone") << "permissions are checked on it";
  ASSERT_TRUE(Write(Plan([](const auto& planner) { return planner.Commit("now"); }).value()));
  ASSERT_EQ(Propose(PutOf("a/gone", "new")), "ok");
  Start();
  EXPECT_EQ(Current().state(), Rollout::UNCHANGED);
}

TEST_F(StagedStore, AWaitingProposalGivesWayOnlyToOneThatCoversItsKeys) {
  StartAChange();
  ASSERT_EQ(Propose(PutOf("a/k", "second")), "ok");
  const int64_t second = revision();
  EXPECT_THAT(Propose(PutOf("a/other", "third")), HasSubstr("is already waiting"));
  ASSERT_EQ(Propose(PutOf("a/k", "third") + PutOf("a/other", "third")), "ok");
  EXPECT_EQ(FindRollout(*view(), Staged(), second).value().at(0).state(), Rollout::REPLACED);
  EXPECT_EQ(Stored(ChangeSetPrefix(second)), Values());
  const std::vector<Rollout> listed = ListRollouts(*view(), Staged(), 5).value();
  ASSERT_EQ(listed.size(), 3);
  EXPECT_EQ(listed[1].id(), second);
  EXPECT_EQ(listed[1].state(), Rollout::REPLACED);
}

TEST_F(StagedStore, AHaltOfAWaitingProposalCoversOnlyWhatItWouldChange) {
  ASSERT_EQ(Propose(PutOf("a/added", "1")), "ok");
  Start();
  ASSERT_EQ(Propose(PutOf("a/k", "old") + PutOf("a/gone", "new")), "ok");
  const auto halt = [](const auto& plan) { return plan.DropWaiting("", ChangeFault::kHalted); };
  ASSERT_TRUE(Write(Plan(halt).value()));
  EXPECT_EQ(FindFailure({{"a/k", "old"}}, Current(), ChangeFault::kHalted), 0);
  EXPECT_NE(FindFailure({{"a/gone", "new"}}, Current(), ChangeFault::kHalted), 0);
}

TEST_F(StagedStore, AWaitingProposalNeverUndoesAPush) {
  StartAChange();
  ASSERT_EQ(Propose(PutOf("a/k", "second")), "ok");
  ASSERT_EQ(Try("delete_range { key: 'a/k' holdfast_push: 'fire' }"), "ok");
  ASSERT_TRUE(Write(Plan([](const auto& planner) { return planner.End(Rollout::HALTED, ""); })));
  Start();
  EXPECT_EQ(Current().state(), Rollout::HALTED);
  EXPECT_THAT(Current().outcome(), HasSubstr("after it was proposed"));
}

TEST_F(StagedStore, AWaitingProposalFollowsARolloutThatWasPushed) {
  StartAChange();
  ASSERT_EQ(Propose(PutOf("a/k", "second")), "ok");
  ASSERT_TRUE(Write(Plan([](const auto& planner) { return planner.Commit("now"); }).value()));
  Start();
  EXPECT_EQ(Current().state(), Rollout::TRYING);
}

TEST_F(StagedStore, ReplacingAPrefixAlsoDeletesWhatTheRolloutBeforeAdds) {
  StartAChange();
  ASSERT_EQ(Propose("success { request_delete_range { key: 'a/' range_end: 'a0' } }" +
                    PutOf("a/k", "only")),
            "ok");
  EXPECT_THAT(
      std::string(Plan([](const auto& planner) { return planner.Commit(); }).status().message()),
      HasSubstr("takes back its change of 'a/added'"));
  for (int rollouts = 0; rollouts < 2; ++rollouts) {
    if (rollouts > 0) Start();
    ASSERT_TRUE(Write(Plan([](const auto& planner) { return planner.Commit("now"); }).value()));
  }
  EXPECT_EQ(Stored(), (Values{{"a/k", "only"}}));
}

TEST_F(StagedStore, AProposalStaysInsideItsPrefix) {
  EXPECT_THAT(Propose(PutOf("a/k", "1") + PutOf("b/k", "1")), HasSubstr("keys outside it"));
  EXPECT_THAT(Propose(PutOf("b/k", "1")), HasSubstr("not under a staged prefix"));
}

TEST_F(StagedStore, PlainWritesOfAJobBecomeOneProposal) {
  SetRule("propose_plain_writes: true");
  const ApplyResult first = Apply(Parse<command::v1::Command>("put { key: 'a/k' value: 'new' }"));
  EXPECT_EQ(dynamic_cast<etcdserverpb::PutResponse&>(*first.response).header().holdfast_rollout(),
            revision());
  Put("a/added", "new");
  Delete("a/gone");
  for (const char* write :
       {"put { key: 'a/k' ignore_value: true }",
        "txn { compare { key: 'a/k' } success { request_put { key: 'a/k' } } }"}) {
    EXPECT_THAT(Try(write), HasSubstr("cannot become one"));
  }
  EXPECT_EQ(Stored(), before_);
  Start();
  EXPECT_EQ(Current().keys(), 3);
  ASSERT_TRUE(Write(PlanCommit().value()));
  EXPECT_EQ(Stored(), after_);
}

TEST_F(StagedStore, AProposalFromBeforeARestoreNeverStarts) {
  ASSERT_EQ(Propose(PutOf("a/k", "new")), "ok");
  Start(kIncarnation + 1);
  EXPECT_EQ(Current().state(), Rollout::HALTED);
  EXPECT_THAT(Current().outcome(), HasSubstr("restored"));
}

TEST_F(StagedStore, ARollbackIsNeverStaged) {
  StartAChange();
  ASSERT_TRUE(Write(PlanCommit().value()));
  ASSERT_TRUE(Restore(fmt::format("undo: {}", revision())).ok());
  EXPECT_EQ(Stored(), before_);
  EXPECT_EQ(Current().state(), Rollout::WATCHING) << "the record is not undone with the keys";
}

TEST_F(StagedStore, ProposingNeedsTheKeysAndPushingAPermissionOfItsOwn) {
  EnableAuth(kVersionWithoutReservedKeys);
  user = "b";
  EXPECT_THAT(Propose(PutOf("a/k", "new")), HasSubstr("permission denied"));
  user = "a";
  EXPECT_EQ(Propose(PutOf("a/k", "new")), "ok");
  const std::string push = "put { key: 'a/k' holdfast_push: 'fire' }";
  EXPECT_THAT(Try(push), HasSubstr("permission to write the key holdfast/push"));
  RunAuth("kind: GRANT_PERMISSION role: 'a' permission { key: 'holdfast/push' write: true }");
  EXPECT_EQ(Try(push), "ok");
}

TEST_F(StagedStore, AChangeWhoseCommitCouldNotCarryItsCopiesHaltsAtItsStart) {
  command::v1::Command command;
  command.set_staging(command::v1::PROPOSAL);
  for (int i = 0; i < 1000; ++i) {
    const std::string key = fmt::format("a/{:04000}", i);
    ASSERT_EQ(Try(fmt::format("put {{ key: '{}' value: '{:05000}' holdfast_push: 'x' }}", key, i)),
              "ok");
    command.mutable_txn()->add_success()->mutable_request_put()->set_key(key);
  }
  ASSERT_EQ(Try(command), "ok");
  Start();
  EXPECT_EQ(Current().state(), Rollout::HALTED);
  EXPECT_THAT(Current().outcome(), HasSubstr("with the copies that a revert needs"));
}

TEST_F(StagedStore, TheLargestProposalIsCommittedAndRevertedInOneRevisionEach) {
  command::v1::Command command;
  command.set_staging(command::v1::PROPOSAL);
  for (int i = 0; i <= kProposalKeysMax; ++i) {
    auto* const put = command.mutable_txn()->add_success()->mutable_request_put();
    put->set_key(fmt::format("a/{:05}", i));
    put->set_value(std::string(400, 'v'));
  }
  EXPECT_THAT(Try(command), HasSubstr("at most 10000 keys"));
  command.mutable_txn()->mutable_success()->RemoveLast();
  ASSERT_EQ(Try(command), "ok");
  Start();
  ASSERT_TRUE(Write(PlanCommit().value()));
  EXPECT_EQ(Stored().size(), kProposalKeysMax + before_.size());
  Revert();
  EXPECT_EQ(Stored(), before_);
}

}  // namespace
}  // namespace holdfast::server::testing
