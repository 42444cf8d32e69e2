// Tests what a member knows about its store and its history, regardless of how much of its log it
// has applied.
#include "server/members/own_store.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <cstdlib>
#include <filesystem>
#include <memory>
#include <string>
#include <utility>
#include <vector>

#include "server/members/history_check.h"
#include "storage/log/memory_log.h"
#include "tests/scratch_dir.h"

namespace holdfast::server {
namespace {

// The log and the state machine of a member that has just started.
class StartedDisk {
 public:
  StartedDisk(const std::vector<storage::EntryRef>& entries, size_t committed, size_t applied) {
    storage::LogBatch batch;
    batch.entries = entries;
    batch.hard_state = {Term(9), NodeId(), Index(committed)};
    EXPECT_TRUE(log.Append({batch}).ok());
    log.Reopen();
    KvStateMachine::Options options;
    options.dir = NewScratchDir();
    options.cluster_id = 7;
    machine = KvStateMachine::Open(options).value();
    EXPECT_TRUE(machine->Apply(absl::MakeConstSpan(entries).first(applied)).ok());
  }

  storage::MemoryLog log;
  std::unique_ptr<KvStateMachine> machine;
};

class OwnStoreTest : public testing::Test {
 protected:
  static raft::Membership MembershipOf(uint64_t voter, uint64_t learner = 0) {
    raft::Membership membership;
    membership.voters = {NodeId(voter)};
    if (learner != 0) membership.learners = {NodeId(learner)};
    return membership;
  }
  void Append(storage::EntryType type, std::string payload) {
    entries_.push_back(std::make_shared<const storage::Entry>(
        storage::Entry{term_, Index(entries_.size() + 1), type, std::move(payload)}));
  }
  void Put(uint64_t origin) {
    command::v1::Command command;
    command.set_origin(origin);
    command.mutable_put()->set_key("k");
    Append(storage::EntryType::kNormal, command.SerializeAsString());
  }
  void AppendNewStore(const protocol::StoreId& store, uint64_t current) {
    for (const auto& command : NewStoreCommands(store, current, {"http://gone", "http://gone"})) {
      Append(storage::EntryType::kNormal, command.SerializeAsString());
    }
  }
  // Member 1 bootstraps a store and goes through a forced recovery. Then member 2 joins.
  void ForceAndGrow() {
    AppendNewStore(first_, 0);
    AppendNewStore({7, 22}, 0);  // The next leader has also proposed a new store.
    Put(1);
    Append(storage::EntryType::kConfig, MembershipOf(1).Encode());
    AppendNewStore(forced_, first_.incarnation);
    Put(1);
    Append(storage::EntryType::kConfig, MembershipOf(1, 2).Encode());
  }

  const protocol::StoreId first_ = {7, 0x1234'5678'9abc'def0};
  const protocol::StoreId forced_ = NewStoreId(base::Runtime::System(), first_, 7);
  Term term_{1};
  std::vector<storage::EntryRef> entries_;
};

TEST_F(OwnStoreTest, AForcedMemberKnowsItsStoreBeforeItHasReplayed) {
  ForceAndGrow();
  for (size_t applied = 0; applied <= entries_.size(); ++applied) {
    const StartedDisk disk(entries_, entries_.size(), applied);
    const protocol::StoreId own =
        OwnStore::Find(NodeId(1), MembershipOf(1), {}, disk.log, disk.machine.get())->Get();
    EXPECT_EQ(own.ToText(), forced_.ToText()) << applied << " applied";
  }
}

TEST_F(OwnStoreTest, AJoiningMemberNeverReportsAStoreThatItOnlyReplays) {
  ForceAndGrow();
  for (size_t received = 1; received <= entries_.size(); ++received) {
    const std::vector part(entries_.begin(), entries_.begin() + static_cast<ptrdiff_t>(received));
    const StartedDisk disk(part, received, received);
    const auto own = [&](const protocol::StoreId& joined) {
      return OwnStore::Find(NodeId(2), MembershipOf(1, 2), joined, disk.log, disk.machine.get())
          ->Get();
    };
    EXPECT_EQ(own(forced_).ToText(), forced_.ToText());
    // A member of an earlier release does not tell the joining member which store it joins.
    EXPECT_EQ(own({}).incarnation, received == entries_.size() ? forced_.incarnation : 0);
  }
}

TEST_F(OwnStoreTest, EveryMemberLearnsTheUrlsOfAbandonedMembers) {
  ForceAndGrow();
  const StartedDisk disk(entries_, entries_.size(), entries_.size());
  EXPECT_THAT(AbandonedPeerUrls(*disk.machine, "/nonexistent", base::Runtime::System()->WallTime()),
              testing::ElementsAre("http://gone"));
}

bool EitherFindsAContradiction(const StartedDisk& one, const StartedDisk& other) {
  const HistoryCheck a(&one.log, one.machine.get());
  const HistoryCheck b(&other.log, other.machine.get());
  return a.Contradicts(b.Describe(other.log.recovered().last)) ||
         b.Contradicts(a.Describe(one.log.recovered().last));
}

TEST_F(OwnStoreTest, ALostHistoryIsFoundWhateverItsTermItsLengthAndItsReplay) {
  const auto history = [this](uint64_t term, uint64_t origin, int writes) {
    entries_.clear();
    term_ = Term(1);
    Put(1);
    term_ = Term(term);
    Append(storage::EntryType::kEmpty, "");
    for (int i = 0; i < writes; ++i) Put(origin);
    return entries_;
  };
  const auto current = history(3, 100, 3);
  const StartedDisk intact(current, current.size(), current.size());
  for (const uint64_t term : {2, 3, 4}) {
    for (const int writes : {1, 3, 6}) {
      const auto lost = history(term, 200, writes);
      for (const size_t applied : {size_t{0}, lost.size()}) {
        EXPECT_TRUE(EitherFindsAContradiction(intact, StartedDisk(lost, lost.size(), applied)))
            << "term " << term << ", " << writes << " writes, " << applied << " applied";
      }
    }
  }
  // Normal Raft operation causes no contradiction: neither a lagging member nor a former leader's
  // uncommitted entries.
  EXPECT_FALSE(EitherFindsAContradiction(intact, StartedDisk(history(3, 100, 1), 3, 2)));
  EXPECT_FALSE(EitherFindsAContradiction(intact, StartedDisk(history(2, 200, 6), 1, 1)));
}

TEST_F(OwnStoreTest, EpochsTellHistoriesApartWithoutTheLog) {
  Put(100);
  const StartedDisk one(entries_, 1, 1);
  entries_.clear();
  Put(200);
  const StartedDisk other(entries_, 1, 1);
  raft::v1::History theirs = HistoryCheck(&other.log, other.machine.get()).Describe(Index(1));
  theirs.clear_entries();
  EXPECT_TRUE(HistoryCheck(&one.log, one.machine.get()).Contradicts(theirs));
  EXPECT_FALSE(HistoryCheck(&other.log, other.machine.get()).Contradicts(theirs));
}

}  // namespace
}  // namespace holdfast::server
