// Tests the counts, limits, guards and rates of prefixes on a real state machine.
#include <fmt/format.h>
#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <map>
#include <memory>
#include <string>
#include <utility>
#include <vector>

#include "base/prefix_end.h"
#include "holdfast/auth.pb.h"
#include "protocol/prefix_limits.h"
#include "server/apply/cluster_version.h"
#include "server/apply/prefix_counts.h"
#include "server/request/rule_approvals.h"
#include "server/request/write_rates.h"
#include "server/rollouts/limit_plans.h"
#include "tests/scratch_dir.h"
#include "tests/seed.h"
#include "tests/server/kv/kv_test_util.h"

namespace holdfast::server::testing {
namespace {

using command::v1::Command;
using ::testing::HasSubstr;
using KeysAndBytes = std::pair<int64_t, int64_t>;

class LimitedStore : public ::testing::Test, private Proposer {
 protected:
  LimitedStore() {
    Reopen();
    Command raise;
    raise.set_auth(
        Parse<auth::v1::Change>(fmt::format("kind: RAISE_LEVEL level: {}", kNewestClusterVersion))
            .SerializeAsString());
    CHECK(Try(raise) == "ok");
    CHECK(Try("use_attributes {}") == "ok");
  }

  void Reopen() {
    if (machine_ != nullptr) CHECK(machine_->Flush().ok());
    machine_.reset();
    machine_ =
        KvStateMachine::Open({.dir = dir_.path(), .cluster_id = 1, .store = {}, .pipeline = this})
            .value();
  }
  // Returns "ok" or the error message. Checks that a rejected command has written nothing.
  std::string Try(const Command& command) {
    const int64_t before = machine_->applied_state().revision;
    const auto entry = std::make_shared<storage::Entry>();
    entry->index = machine_->applied() + 1;
    entry->type = storage::EntryType::kNormal;
    entry->payload = command.SerializeAsString();
    CHECK_OK(machine_->Apply({entry}));
    if (result_.ok()) return "ok";
    EXPECT_EQ(machine_->applied_state().revision, before);
    return std::string(result_.message());
  }
  std::string Try(const std::string& text) { return Try(Parse<Command>(text)); }
  std::string Txn(const std::string& fields, const std::string& more = "") {
    return Try(fmt::format("txn {{ {} }} {}", fields, more));
  }
  std::string Put(const std::string& key, size_t bytes) {
    return Try(fmt::format("put {{ key: '{}' value: '{}' }}", key, std::string(bytes, 'v')));
  }
  static std::string PutOp(const std::string& key, size_t bytes, const std::string& more = "") {
    return fmt::format("success {{ request_put {{ key: '{}' value: '{}' {} }} }}", key,
                       std::string(bytes, 'v'), more);
  }
  static std::string DeleteOp(const std::string& key, const std::string& end = "") {
    return fmt::format("success {{ request_delete_range {{ key: '{}' range_end: '{}' }} }}", key,
                       end);
  }
  void Fill(int64_t keys, const std::string& more = "") {
    std::string puts;
    for (int64_t i = 0; i < keys; ++i) puts += PutOp(fmt::format("a/{}", i), 1, more);
    CHECK(Txn(puts) == "ok");
  }
  std::string Limit(const std::string& prefix, const std::string& limits) {
    const LimitRules::Shared rules =
        machine_->limits() != nullptr ? machine_->limits() : std::make_shared<LimitRules>();
    const auto plan = PlanSetLimits(*rules, Parse<v1::SetLimitsRequest>(fmt::format(
                                                "limits {{ prefix: '{}' {} }}", prefix, limits)));
    return plan.ok() ? Txn(Text(plan->txn), "with_marks: true staging: ROLLOUT_END")
                     : std::string(plan.status().message());
  }
  KeysAndBytes Counted(const std::string& prefix) const {
    const PrefixCount count = PrefixCount::Read(*machine_->store()->NewView(), prefix).value();
    EXPECT_TRUE(count.is_complete());
    return {count.keys, count.bytes};
  }
  KeysAndBytes Recounted(const std::string& prefix) const {
    storage::RangeResult all;
    CHECK_OK(machine_->store()->NewView()->Range(
        {.key = prefix, .range_end = base::PrefixEnd(prefix)}, &all));
    size_t bytes = 0;
    for (const auto& one : all.kvs)
      bytes += one.key.size() + one.value.size() + one.metadata.size();
    return {all.kvs.size(), bytes};
  }

  ScratchDir dir_;
  std::unique_ptr<KvStateMachine> machine_;

 private:
  uint64_t origin() const override { return 0; }
  void Complete(std::vector<Completion> all) override { result_ = all.back().result.status; }

  absl::Status result_;
};

TEST_F(LimitedStore, AFullPrefixTakesOnlyWritesThatDoNotGrowIt) {
  Put("a/k", 97);
  Limit("a/", "max_bytes: 50 max_value_bytes: 20");
  EXPECT_THAT(Put("a/l", 0), HasSubstr("a/ has 100 of at most 50 bytes, and this write adds 3"));
  EXPECT_THAT(Put("a/k", 98), HasSubstr("under a/ may have 20 bytes, and that of 'a/k' has 98"));
  EXPECT_EQ(Put("a/k", 97), "ok");
  EXPECT_EQ(Put("a0", 500), "ok");
  EXPECT_EQ(Txn("failure { request_put { key: 'a/not-taken' } }"), "ok");
  EXPECT_NE(Txn(fmt::format("success {{ request_txn {{ {} }} }}", PutOp("a/l", 1))), "ok");
  EXPECT_NE(Txn(PutOp("a/l", 1) + "holdfast_accept: true holdfast_push: 'now'"), "ok");
  EXPECT_EQ(Txn(PutOp("a/l", 20) + DeleteOp("a/k")), "ok");
}

TEST_F(LimitedStore, NestedLimitsRejectExactlyWhatAModelRejects) {
  const std::map<std::string, KeysAndBytes> limits = {
      {"a", {9, 150}}, {"ab", {3, 50}}, {"b", {5, 80}}};
  for (const auto& [prefix, most] : limits)
    Limit(prefix, fmt::format("max_keys: {} max_bytes: {}", most.first, most.second));
  base::Rng rng(TestSeed());
  const auto random_key = [&rng] {
    return std::string{"abc"[rng.Below(3)], "abc"[rng.Below(3)], "abcd"[rng.Below(4)]};
  };
  std::map<std::string, size_t> model;
  int rejected = 0;
  for (int round = 0; round < 3000; ++round) {
    auto next = model;
    std::string ops;
    for (uint64_t left = 1 + rng.Below(8); left > 0; --left) {
      const std::string key = random_key();
      if (rng.OneIn(5)) {
        const std::string end = rng.OneIn(3) ? "" : random_key();
        ops += DeleteOp(key, end);
        std::erase_if(next, [&](const auto& one) {
          return end.empty() ? one.first == key : one.first >= key && one.first < end;
        });
      } else {
        next[key] = 1 + rng.Below(30);
        ops += PutOp(key, next[key] - 1, "holdfast_metadata: 'm'");
      }
    }
    bool fits = true;
    for (auto [prefix, left] : limits) {
      for (const auto& [key, bytes] : next) {
        if (key.starts_with(prefix)) left = {left.first - 1, left.second - key.size() - bytes};
      }
      fits &= left.first >= 0 && left.second >= 0;
    }
    ASSERT_EQ(Txn(ops) == "ok", fits) << ops;
    if (fits) model = next;
    rejected += fits ? 0 : 1;
    for (const auto& one : limits) ASSERT_EQ(Counted(one.first), Recounted(one.first));
  }
  EXPECT_GT(rejected, 100);
}

TEST_F(LimitedStore, TheFirstCountIsExactDespiteWritesAndRestarts) {
  Fill(3 * kCountedKeysMax);
  Limit("a/", "max_keys: 1000000");
  int steps = 0;
  for (; machine_->is_counting(); ++steps) {
    const std::string next = PrefixCount::Read(*machine_->store()->NewView(), "a/")->uncounted_from;
    Command at_cursor;
    at_cursor.mutable_put()->set_key(next);
    ASSERT_EQ(Try(at_cursor), "ok");
    ASSERT_EQ(
        Txn(PutOp(fmt::format("a/!{}", steps), 5) + PutOp("a/9", 7) + DeleteOp("a/24", "a/26")),
        "ok");
    Reopen();
    Try("count_prefixes {}");
  }
  EXPECT_GE(steps, 2);
  EXPECT_EQ(Counted("a/"), Recounted("a/"));
  // A count that was left behind by removed limits would be outdated.
  Limit("a/", "max_keys: -1");
  Txn(DeleteOp("a/1", "a/9"));
  Limit("a/", "max_keys: 1");
  EXPECT_EQ(Counted("a/"), Recounted("a/"));
}

TEST_F(LimitedStore, GuardsNeedAnAccept) {
  Limit("a/", "max_delete_percent: 30 max_growth: 2");
  EXPECT_EQ(Put("a/0", 5000), "ok");
  EXPECT_THAT(Txn(DeleteOp("a/0")), HasSubstr("deletes 1 of the 1 keys"));
  EXPECT_THAT(Put("a/0", 10004), HasSubstr("grows a/ from 5003 to 10007 bytes"));
  EXPECT_EQ(Put("a/0", 10003), "ok");
  Fill(10);
  EXPECT_THAT(Try("delete_range { key: 'A' range_end: 'a/4' }"),
              HasSubstr("deletes 4 of the 10 keys of a/, and the limit is 30%"));
  EXPECT_EQ(Txn(DeleteOp("a/", "a/3") + DeleteOp("a/1", "a/3")), "ok");
  EXPECT_EQ(Try("delete_range { key: 'a/' range_end: 'a0' holdfast_accept: true }"), "ok");
  EXPECT_THAT(Txn(DeleteOp("a", "z")), HasSubstr("reserved"));
}

TEST_F(LimitedStore, ALargeRangeIsJudgedByItsNumberOfKeys) {
  Limit("a/", "max_delete_percent: 60");
  Fill(10'000, "holdfast_expires: 5");
  Put("b", 1);
  EXPECT_THAT(Txn(DeleteOp("A", "c")), HasSubstr("deletes 10000 of the 10000 keys"));
  EXPECT_THAT(Txn(DeleteOp("a/1", "a/7")), HasSubstr("deletes 6666 of the 10000 keys"));
  EXPECT_EQ(Txn(DeleteOp("a/1", "a/6")), "ok");
}

TEST_F(LimitedStore, ExpiryLeasesRevertsAndRevocationsPass) {
  Limit("a/", "max_keys: 10 max_bytes: 40 max_delete_percent: 0");
  Fill(10, "holdfast_expires: 5");
  Try("expire { until: 5 }");
  EXPECT_EQ(Counted("a/"), KeysAndBytes(0, 0));
  Try("lease_grant { id: 7 ttl_s: 9 }");
  Fill(10, "lease: 7");
  EXPECT_EQ(Txn(DeleteOp("a/1")), "ok");
  Try("lease_revoke { id: 7 }");
  EXPECT_EQ(Counted("a/"), KeysAndBytes(0, 0));
  Fill(10);
  const std::string of_accounts = fmt::format("holdfast_push: '{}'", protocol::kAccountPushReason);
  EXPECT_EQ(Txn(PutOp("a/1", 50) + DeleteOp("a/2") + PutOp("a/removed/2", 0) + of_accounts), "ok");
  EXPECT_NE(Txn(PutOp("a/new-user", 50) + of_accounts), "ok");
  EXPECT_NE(Txn(PutOp("a/x", 50), "with_marks: true staging: ROLLOUT_STEP"), "ok");
  EXPECT_EQ(Txn(PutOp("a/x", 50), "with_marks: true staging: ROLLOUT_END"), "ok");
  EXPECT_EQ(Txn(PutOp("a/y", 50) + DeleteOp("a/3"), "with_marks: true"), "ok");
}

TEST_F(LimitedStore, InvalidLimitsChangeNothing) {
  for (const char* limits :
       {"", "max_keys: 0", "max_bytes: -2", "max_keys: -1", "max_growth: 1", "max_growth: inf",
        "max_delete_percent: nan", "max_writes_per_second: 2000000000", "max_bytes_per_second: 0"})
    EXPECT_NE(Limit("a/", limits), "ok") << limits;
  for (const char* prefix : {"", "hold", "holdfast/x"})
    EXPECT_NE(Limit(prefix, "max_keys: 1"), "ok");
  EXPECT_EQ(machine_->limits(), nullptr);
}

TEST_F(LimitedStore, ARateAllowsABurstAndThenNamesTheWait) {
  Limit("a/", "max_writes_per_second: 4");
  Limit("a/b/", "max_writes_per_second: 2");
  WriteRates rates;
  const auto wait_ms = [&](const std::string& ops, int at_ms) {
    const absl::Status status =
        rates.Take(*machine_->limits(), *machine_, Parse<etcdserverpb::TxnRequest>(ops),
                   absl::Milliseconds(at_ms));
    return RateRejection::Of(status).value_or(RateRejection()).retry_after_ms;
  };
  for (const uint64_t wait : {0, 0, 500, 500})
    EXPECT_EQ(wait_ms(PutOp("a/b/k", 1) + PutOp("a/b/l", 1), 0), wait);
  for (const uint64_t wait : {0, 0, 250}) EXPECT_EQ(wait_ms(PutOp("a/k", 1), 0), wait);
  EXPECT_EQ(wait_ms(DeleteOp("a/k") + PutOp("b", 1), 0), 0);
  EXPECT_EQ(wait_ms(PutOp("a/k", 1) + "holdfast_push: 'now'", 0), 0);
  for (const uint64_t wait : {0, 250}) EXPECT_EQ(wait_ms(PutOp("a/k", 1), 250), wait);
}

TEST_F(LimitedStore, ARateInBytesAdmitsAMinuteAtOnceAndAValueOfAnySize) {
  Limit("a/", "max_bytes_per_second: 1000");
  WriteRates rates;
  const auto put_of = [](size_t bytes) {
    etcdserverpb::RequestOp op;
    op.mutable_request_put()->set_key("a/k");
    op.mutable_request_put()->mutable_value()->resize(bytes - 3 - protocol::kPutOverheadBytes);
    return op;
  };
  const auto wait_ms = [&](size_t bytes, int at_seconds) {
    etcdserverpb::TxnRequest txn;
    *txn.add_success() = put_of(bytes / 2);
    *txn.add_success()->mutable_request_txn()->add_failure() = put_of(bytes / 2);
    *txn.add_failure() = put_of(bytes - 1);  // Only the larger branch counts.
    const absl::Status status =
        rates.Take(*machine_->limits(), *machine_, txn, absl::Seconds(at_seconds));
    return RateRejection::Of(status).value_or(RateRejection()).retry_after_ms;
  };
  for (const uint64_t wait : {0, 0, 0, 0, 20'000}) EXPECT_EQ(wait_ms(20'000, 1), wait);
  EXPECT_EQ(wait_ms(1'000'000, 21), 0);
  EXPECT_EQ(wait_ms(1000, 22), 999'000);
  Limit("a/", "max_bytes_per_second: 1000000");  // A higher rate also pays off the debt sooner.
  EXPECT_EQ(wait_ms(1000, 22), 0);
}

TEST_F(LimitedStore, ARuleApprovesOnlyWhatBothOfItsGuardsHaveSeen) {
  Fill(1);
  Limit("a/", "max_delete_percent: 100");
  Limit("b/", "max_growth: 2");
  Limit("a/", "max_growth: 0");
  const int64_t since = machine_->applied_state().revision;
  Limit("a/", "max_keys: 9");
  const auto approvals = [&](const char* prefix, int64_t held, const char* hold = "guard") {
    return ApprovalsByRules(
        *machine_, Parse<v1::PrefixReport>(fmt::format(
                       "prefix: '{}' refused_revision: {} hold: '{}'", prefix, held, hold)));
  };
  EXPECT_EQ(Text(approvals("a", since + 9).at(0)),
            fmt::format(R"(prefix: "a/" first_revision: {} last_revision: {})", since, since + 1));
  EXPECT_TRUE(approvals("a/", since - 1).empty());
  EXPECT_TRUE(approvals("b/", since + 1).empty());
  EXPECT_TRUE(approvals("a/", since + 1, "replaced_store").empty());
}

}  // namespace
}  // namespace holdfast::server::testing
