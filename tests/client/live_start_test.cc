// Tests that a live value starts as a running process would continue, if its key is deleted,
// invalid or badly overridden (G5, G17).
#include <gmock/gmock.h>

#include <filesystem>
#include <random>

#include "client/disk/cache_directory.h"
#include "client/disk/override_file.h"
#include "tests/client/start_fixture.h"
#include "tests/seed.h"

namespace holdfast::test {
namespace {

class LiveStartTest : public StartTest {
 protected:
  static Policy Closed() { return Policy::FailClosedAfter(absl::Hours(1)); }

  // Runs a process without any parser, until it has replaced all cache files.
  void RunTool(const Policy& policy = Policy::Latest()) {
    for (int i = 0; i < 5; ++i) {
      Start(policy);
      ChangeWhileAway({{"/a/other", std::to_string(revision_)}});
    }
  }

  std::vector<std::string> LiveValueFiles() const {
    return internal::ListCacheFiles(dir_, "").value().live_values;
  }

  // Begins another case of a test, with an empty cache directory.
  void StartOver() {
    if (set_ != nullptr) Close();
    EnableDiskCache();
    store_ = {{"/a/k", "1"}, {"/a/other", "1"}};
    ++revision_;
  }
};

TEST_F(LiveStartTest, TheDefaultStandsInUntilTheKeyIsWritten) {
  Start();
  const LiveValue live = OpenValue("/a/new", "9");
  ASSERT_EQ(ReadOf(live), "9 from default");
  EXPECT_EQ((*live)->fresh().source(), Source::kDefault);
  EXPECT_EQ((*live)->fresh().proof(), Proof::kUnknown);
  internal::MirrorLog log;
  EXPECT_THAT(Logged(log), testing::HasSubstr("uses the default of a live value"));
  EXPECT_EQ(mirror().problem(), "");
  Commit({{"/a/new", "typo"}});
  EXPECT_EQ(ReadOf(live), "9 from default");
  EXPECT_EQ(Value("/a/new"), "none");
  Commit({{"/a/new", "2"}});
  EXPECT_EQ(ReadOf(live), "2 from mirror");
  EXPECT_EQ((*live)->fresh().proof(), Proof::kProven);
  Commit({{"/a/new", ""}});
  EXPECT_EQ(ReadOf(live), "9 from default");
  EXPECT_EQ(Current(live), "9");
  EXPECT_EQ(mirror().problem(), "");
}

TEST_F(LiveStartTest, AnAbsentKeyGivesTheDefaultAndTellsTheCallbacks) {
  for (const Policy& policy :
       {Policy::Latest(), Policy::FailStatic(),
        Policy::FailOpenAfter(absl::Hours(1), {{.key = "/a/k", .value = "8"}})}) {
    StartOver();
    Start(policy);
    const LiveValue live = OpenValue("/a/k", "9");
    const auto heard = std::make_shared<std::string>();
    (*live)->OnChange([heard](const internal::AnyValue& value) { *heard += TextOf(value); });
    for (const char* const value : {"2", "", "2", ""}) Commit({{"/a/k", value}});
    EXPECT_EQ(*heard, "2929");
    Start(policy);
    EXPECT_EQ(OpenLive("/a/k", "9"), "9");
  }
}

TEST_F(LiveStartTest, TheValueOfAClearedOverrideDoesNotStay) {
  Start();
  const LiveValue with_default = OpenValue("/a/k", "9");
  const LiveValue without = OpenValue("/a/k");
  Commit({{"/a/k", ""}});
  WriteOverride(R"({"put": {"/a/k": "5"}})");
  // The disk's thread looks for the file when a tick asks it to.
  while (!mirror().status().overridden) scheduler_->Advance(absl::Seconds(1));
  EXPECT_EQ(Current(with_default) + Current(without), "55");
  std::filesystem::remove(internal::OverridePath(dir_, "/a/"));
  while (mirror().status().overridden) scheduler_->Advance(absl::Seconds(1));
  EXPECT_EQ(Current(with_default) + Current(without), "91");
}

TEST_F(LiveStartTest, AFailOpenValueTurnsToThePolicysDefaultWithItsAge) {
  Start(Policy::FailOpenAfter(absl::Minutes(1), {{.key = "/a/k", .value = "8"}}));
  const LiveValue live = OpenValue("/a/k", "9");
  const auto heard = std::make_shared<std::string>();
  (*live)->OnChange([heard](const internal::AnyValue& value) { *heard += TextOf(value); });
  BeginOutage();
  scheduler_->Advance(absl::Seconds(50));
  EXPECT_EQ(Current(live), "1");
  clock_->Advance(absl::Seconds(20));  // No timer of the mirror runs.
  EXPECT_EQ(Current(live), "8");
  scheduler_->Advance(absl::Seconds(1));
  EndOutage();
  EXPECT_EQ(*heard, "81");
}

TEST_F(LiveStartTest, AValueThatCannotFailEndsTheProcessUnderAFailClosedPolicy) {
  GTEST_FLAG_SET(death_test_style, "threadsafe");
  Start(Closed());
  const LiveValue live = OpenValue("/a/k");
  EXPECT_DEATH((*live)->Current(), "use Live::Get");
}

TEST_F(LiveStartTest, WithoutADefaultADeletedKeyKeepsItsLastValueAlsoAtARestart) {
  Start();
  const LiveValue running = OpenValue("/a/k");
  Commit({{"/a/k", "2"}});
  Commit({{"/a/k", ""}});
  EXPECT_EQ(ReadOf(running), "2 from mirror");
  RunTool();
  Start();
  scheduler_->Advance(absl::Hours(1));
  EXPECT_TRUE(absl::IsNotFound(OpenValue("/a/never").status()));
  const LiveValue live = OpenValue("/a/k");
  ASSERT_EQ(ReadOf(live), "2 from disk");
  EXPECT_EQ((*live)->fresh().proof(), Proof::kUnknown);
  EXPECT_EQ(mirror().problem(), "a new machine cannot start without the deleted key /a/k");
  internal::MirrorLog log;
  EXPECT_THAT(Logged(log), testing::HasSubstr("a new machine cannot start: /a/k"));
  Commit({{"/a/other", "new"}});
  EXPECT_TRUE(ServesNewest());
  Commit({{"/a/k", "2"}});
  EXPECT_EQ(ReadOf(live), "2 from mirror");
  EXPECT_EQ(mirror().problem(), "");
}

TEST_F(LiveStartTest, ADeletedKeyNeverOpensUnderAFailClosedPolicy) {
  Start(Closed());
  const LiveValue running = OpenValue("/a/k", "9");
  Commit({{"/a/k", ""}});
  EXPECT_EQ(ReadOf(running), "NOT_FOUND");
  EXPECT_THAT(mirror().problem(), testing::HasSubstr("cannot start"));
  Start(Closed());
  EXPECT_TRUE(absl::IsNotFound(OpenValue("/a/k", "9").status()));
  WriteOverride(R"({"put": {"/a/k": "typo"}})");
  Start(Closed());
  EXPECT_EQ(OpenLive("/a/k", "9"), "error");
}

TEST_F(LiveStartTest, AToolCannotDisplaceTheLastValidValue) {
  const std::pair<Policy, std::string> cases[] = {
      {Policy::Latest(), "1 from disk"},
      {Policy::FailOpenAfter(absl::Hours(1), {{.key = "/a/k", .value = "9"}}), "9 from default"},
      {Closed(), "FAILED_PRECONDITION"}};
  for (const auto& [policy, read] : cases) {
    StartOver();
    Start(policy);
    ASSERT_EQ(OpenLive("/a/k"), "1");
    ChangeWhileAway({{"/a/k", "typo"}});
    RunTool(policy);
    Start(policy);
    const LiveValue live = OpenValue("/a/k");
    EXPECT_EQ(ReadOf(live), read);
    EXPECT_THAT(RejectionReason(), testing::HasSubstr("not a number"));
    Commit({{"/a/k", "2"}});
    EXPECT_EQ(ReadOf(live), "2 from mirror");
  }
}

TEST_F(LiveStartTest, ARevocationIsNotTakenForTheCauseOfAnOlderMistake) {
  store_["/a/k"] = "typo";
  Start(Closed());
  WatchResponse revocation;
  mvccpb::Event& event = *revocation.add_events();
  event.set_type(mvccpb::Event::DELETE);
  event.mutable_kv()->set_key("/a/other");
  event.mutable_kv()->set_mod_revision(static_cast<int64_t>(++revision_));
  mirror().Apply(revocation);  // The new parser is the first to examine it.
  EXPECT_EQ(ReadOf(OpenValue("/a/k", "9")), "FAILED_PRECONDITION");
  EXPECT_EQ(Value("/a/other"), "error");
}

TEST_F(LiveStartTest, ANewerValidValueInACacheFileWins) {
  Start();
  ASSERT_EQ(OpenLive("/a/k"), "1");
  ChangeWhileAway({{"/a/k", "2"}});
  Start();
  ChangeWhileAway({{"/a/k", ""}});
  Start();
  Start();
  EXPECT_EQ(OpenLive("/a/k"), "2");
}

TEST_F(LiveStartTest, ADamagedFileOrThatOfAnotherStoreGivesTheDefault) {
  for (const bool is_damaged : {true, false}) {
    StartOver();
    Start();
    ASSERT_EQ(OpenLive("/a/k", "9"), "1");
    ChangeWhileAway({{"/a/k", "typo"}});
    ASSERT_EQ(LiveValueFiles().size(), 1U);
    if (is_damaged) {
      std::filesystem::resize_file(dir_ + "/" + LiveValueFiles().front(), 30);
    } else {
      ++incarnation_;
    }
    RunTool();
    Start();
    EXPECT_EQ(OpenLive("/a/k", "9"), "9");
  }
}

TEST_F(LiveStartTest, TheFileIsWrittenAgainAndRemovedWithTheCache) {
  Start();
  const LiveValue live = OpenValue("/a/k", "9");
  const auto flushed_files = [this] {
    FlushDisk();
    return LiveValueFiles();
  };
  ASSERT_EQ(flushed_files().size(), 1U);
  std::filesystem::remove(dir_ + "/" + LiveValueFiles().front());
  scheduler_->Advance(2 * internal::LastValidRecords::kSaveAgainEvery);
  EXPECT_EQ(flushed_files().size(), 1U);
  mirror().Forget();
  EXPECT_THAT(flushed_files(), testing::IsEmpty());
  EXPECT_EQ(OpenLive("/a/k", "8"), "8");
}

TEST_F(LiveStartTest, ADefaultLiftsNoGuard) {
  Start(Policy::FailStatic());
  ChangeWhileAway({{"/a/new", "1"}, {"/a/large", ValueOfSize(10'000)}});
  Start(Policy::FailStatic());
  EXPECT_EQ(OpenLive("/a/new", "9"), "9");
  EXPECT_FALSE(ServesNewest());
}

TEST_F(LiveStartTest, NoReadReturnsAnOverriddenValueThatAParserRejects) {
  for (const Policy& policy : {Policy::Latest(), Policy::FailStatic(), Closed()}) {
    for (const bool is_outage : {false, true}) {
      StartOver();
      store_["/a/revoked"] = "1";
      Start(policy);
      ChangeWhileAway({{"/a/k", "2"}});
      WriteOverride(R"({"put": {"/a/k": "typo", "/a/other": "fix"}, "delete": ["/a/revoked"]})");
      const auto serve = uplinks_->on_load;
      if (is_outage) uplinks_->on_load = nullptr;
      Start(policy);
      const LiveValue live = OpenValue("/a/k");
      for (const absl::Duration pause : {absl::ZeroDuration(), absl::Seconds(5)}) {
        scheduler_->Advance(pause);
        EXPECT_EQ(ReadOf(live), is_outage ? "1 from disk" : "2 from mirror");
        EXPECT_EQ(Value("/a/k"), Current(live));
        EXPECT_EQ(Value("/a/other"), "fix");
        EXPECT_EQ(Value("/a/revoked"), "none");
        EXPECT_THAT(RejectionReason(), testing::HasSubstr("/a/k: not a number"));
      }
      uplinks_->on_load = serve;
    }
  }
}

TEST_F(LiveStartTest, TheMirrorFollowsTheClusterOnceABadOverrideIsCleared) {
  WriteOverride(R"({"put": {"/a/k": "typo", "/a/other": "typo"}})");
  Start();
  const LiveValue first = OpenValue("/a/k");
  const LiveValue second = OpenValue("/a/other");
  EXPECT_EQ(Value("/a/k") + Value("/a/other"), "11");
  EXPECT_FALSE(mirror().status().overridden);
  Commit({{"/a/k", "2"}});
  EXPECT_EQ(ReadOf(first), "1 from mirror");
  std::filesystem::remove(internal::OverridePath(dir_, "/a/"));
  // The disk's thread looks for the file when a tick asks it to.
  while (mirror().status().refused_revision != 0) scheduler_->Advance(absl::Seconds(1));
  EXPECT_EQ(ReadOf(first), "2 from mirror");
  EXPECT_TRUE(ServesNewest());
}

TEST_F(LiveStartTest, ABadOverrideOfABadValueLeadsBackToTheCache) {
  const auto no_poison = [](const MirrorSnapshot&, const MirrorSnapshot& after) {
    return after.Find("/a/k").value_or(EntryView()).value == "poison"
               ? absl::InvalidArgumentError("poison")
               : absl::OkStatus();
  };
  for (const char* const stored : {"typo", "poison"}) {
    StartOver();
    Start(Policy::Latest().Validate(no_poison));
    ChangeWhileAway({{"/a/k", stored}, {"/a/other", "2"}});
    WriteOverride(R"({"put": {"/a/k": "typo"}})");
    Start(Policy::Latest().Validate(no_poison));
    EXPECT_EQ(ReadOf(OpenValue("/a/k")), "1 from disk");
    EXPECT_EQ(Value("/a/k") + Value("/a/other"), "11");
    Close();
    std::filesystem::remove(internal::OverridePath(dir_, "/a/"));
    Start();
    ChangeWhileAway({{"/a/k", ""}});
    Start();
    Start(Policy::Latest().Validate(no_poison));
    EXPECT_EQ(OpenLive("/a/k"), "1") << "a tool has cached " << stored;
  }
}

TEST_F(LiveStartTest, ABadOverrideDoesNotKeepAnotherKeyFromReturningToTheCache) {
  for (const Records& order : {Records{{"/a/k", "/a/other"}}, Records{{"/a/other", "/a/k"}}}) {
    StartOver();
    Start();
    ChangeWhileAway({{"/a/other", "typo"}});
    WriteOverride(R"({"put": {"/a/k": "typo"}})");
    Start();
    const LiveValue first = OpenValue(order.front().first);
    const LiveValue second = OpenValue(order.front().second);
    EXPECT_EQ(Current(first) + Current(second), "11");
    EXPECT_EQ(Value("/a/k") + Value("/a/other"), "11");
  }
}

// The model is a process that never stops: it has the last valid value, or the default if the key
// was deleted since.
TEST_F(LiveStartTest, AfterAnyHistoryANewProcessHasTheValueOfOneThatKeptRunning) {
  std::mt19937_64 random(TestSeed());
  std::string expected = "9";
  store_.erase("/a/k");
  for (int step = 0; step < 150; ++step) {
    SCOPED_TRACE(step);
    const bool is_overridden = random() % 4 == 0;
    if (is_overridden) WriteOverride(R"({"put": {"/a/k": "typo"}})");
    Start();
    scheduler_->Advance(absl::Seconds(random() % 2 == 0 ? 0 : 5));
    const LiveValue live = OpenValue("/a/k", "9");
    ASSERT_EQ(Current(live), expected);
    if (store_.contains("/a/k") && store_["/a/k"] == expected) {
      ASSERT_EQ(Value("/a/k"), expected);
    }
    const std::string values[] = {"", "typo", std::to_string(100 + step)};
    const size_t choice = random() % 3;
    if (choice != 1) expected = choice == 0 ? "9" : values[choice];
    if (!store_.contains("/a/k")) extra_fields_["/a/k"].set_create_revision(step + 1);
    if (!is_overridden && random() % 2 == 0) {
      Commit({{"/a/k", values[choice]}}, absl::Seconds(2));
      ASSERT_EQ(Current(live), expected);
    }
    ChangeWhileAway({{"/a/k", values[choice]}});
    std::filesystem::remove(internal::OverridePath(dir_, "/a/"));
    if (random() % 3 == 0) RunTool();
  }
}

}  // namespace
}  // namespace holdfast::test
