// Tests how guards, probation, overrides and crashes affect a fail-closed prefix
// (docs/use/mirrors.md).
#include <gtest/gtest.h>

#include <filesystem>
#include <fstream>
#include <system_error>

#include "client/disk/cache_directory.h"
#include "client/disk/cache_reader.h"
#include "tests/client/guarded_fixture.h"

namespace holdfast::test {
namespace {

namespace fs = std::filesystem;

Policy Closed() { return Policy::FailClosedAfter(absl::Hours(4)); }

class FailClosedTest : public GuardedTest {
 protected:
  FailClosedTest() {
    EnableDiskCache();
    with_defaults_ = false;
    store_ = {{"/a/ann", "ok"}, {"/a/bob", "ok"}, {"/a/eve", "ok"}};
  }

  void Start(const Policy& policy = Closed()) {
    policy_ = policy;
    Open({{"/a/", policy}});
    RunUntil([&] { return mirror().has_data(); });
    scheduler_->Advance(absl::Seconds(12));
    WriteCopies();
  }
  // Waits for work on the validator's thread or the disk thread. No virtual time passes.
  template <class Holds>
  void RunUntil(Holds holds) {
    while (!holds()) scheduler_->Drain();
  }
  void WriteCopies() {
    done_ = false;
    std::thread writer([this] {
      set_->WriteCopies();
      done_ = true;
    });
    RunUntil([&] { return done_.load(); });
    writer.join();
    scheduler_->Drain();
  }
  // Commits `changes` without letting time pass, so no cache file is written after WriteCopies.
  void Change(const Records& changes) { Commit(changes, absl::ZeroDuration()); }
  // Simulates a crash while the store is down. The next process finds the files as they are at this
  // moment.
  void CrashInAnOutage() {
    const std::string left = dir_ + ".left";
    fs::create_directory(left);
    for (const fs::directory_entry& file : fs::directory_iterator(dir_)) {
      std::error_code gone;
      fs::copy_file(file, left / file.path().filename(), gone);
    }
    Close();
    fs::remove_all(dir_);
    fs::rename(left, dir_);
    on_load_ = std::exchange(uplinks_->on_load, nullptr);
    Open({{"/a/", policy_}});
  }
  void EndOutage() {
    uplinks_->on_load = on_load_;
    FailWatch(line(), absl::UnavailableError("gone"));
    scheduler_->Advance(absl::Seconds(40));
  }
  void ReplaceStore(std::map<std::string, std::string> records) {
    store_ = std::move(records);
    ++incarnation_;
    FailWatch(line(), absl::UnavailableError("gone"));
    scheduler_->Advance(absl::Seconds(40));
  }
  std::string Values() { return Value("/a/ann") + " " + Value("/a/bob") + " " + Value("/a/eve"); }
  std::string FileOfPrefix(const std::string& ending) const {
    return dir_ + "/" + internal::CacheStem("/a/") + ending;
  }

  Policy policy_ = Closed();
  std::function<void(Line&, const Line::Load&)> on_load_;
};

TEST_F(FailClosedTest, ACrashUndoesNoServedChangeAndBlocksNoLaterOne) {
  Start();
  Change({{"/a/eve", ""}});
  Change({{"/a/bob", "disabled"}});
  for (int crashes = 0; crashes < 3; ++crashes) {
    CrashInAnOutage();
    EXPECT_EQ(Values(), "ok disabled none");
    EXPECT_EQ(mirror().fresh().revision(), revision_);
    EXPECT_EQ(mirror().fresh().proof(), Proof::kProven);
    uplinks_->on_load = on_load_;
  }
  EndOutage();
  Commit({{"/a/ann", ""}});
  EXPECT_EQ(Values(), "none disabled none");
}

TEST_F(FailClosedTest, ALargeMirrorAppendsItsChangesUnderEveryPolicy) {
  for (const auto& [key, value] : Keys(0, 100, ValueOfSize(1000))) store_[key] = value;
  for (const Policy& policy : {Closed(), Policy::Latest(), Policy::FailStatic()}) {
    EnableDiskCache();
    Start(policy);
    for (const char* const value : {"disabled", "", "ok"}) {
      Change({{"/a/bob", value}});
      Change({{"/a/eve", value}});
      RunUntil([&] { return ServesNewest(); });
      WriteCopies();
    }
    Close();
    const auto files = internal::ListCacheFiles(dir_, "");
    ASSERT_EQ(files->generations.size(), 1U);
    const auto cached = internal::ReadCachedData(dir_, files->generations[0]);
    EXPECT_GE(cached->steps, 3U);
    EXPECT_EQ(cached->content.entries.Find("/a/eve")->mod_revision, revision_);
  }
}

TEST_F(FailClosedTest, ALargeMirrorKeepsItsRevocationsAndWithdrawalsAcrossCrashes) {
  for (const auto& [key, value] : Keys(0, 100, ValueOfSize(1000))) store_[key] = value;
  Start(Closed().HoldIfDeletes(0.3));
  Change({{"/a/eve", ""}});
  WriteCopies();
  Change({{"/a/bob", "disabled"}});
  Commit(Keys(0, 100, ""));
  Commit({{"/a/ann", "disabled"}});
  for (int crashes = 0; crashes < 2; ++crashes) {
    WriteCopies();
    CrashInAnOutage();
    EXPECT_EQ(Values(), "error disabled none");
    uplinks_->on_load = on_load_;
  }
  EXPECT_EQ(internal::ListCacheFiles(dir_, "")->logs.size(), 1U);
}

TEST_F(FailClosedTest, NeitherAnImportNorAMassRevocationIsRejected) {
  Start();
  Commit(Keys(0, 100, ValueOfSize(200)));
  Commit({{"/a/eve", "disabled"}});
  EXPECT_TRUE(ServesNewest());
  Commit(Keys(0, 90, ""));
  EXPECT_TRUE(ServesNewest());
}

TEST_F(FailClosedTest, AnEmptyStoreDoesNotWipeEvenASmallMirror) {
  Start();
  ReplaceStore({});
  EXPECT_EQ(Values(), "ok ok ok");
  EXPECT_TRUE(mirror().fresh().superseded());
  ReplaceStore({{"/a/ann", "ok"}, {"/a/bob", "ok"}});
  EXPECT_TRUE(ServesNewest()) << "a restored store may lack some of few keys";
}

TEST_F(FailClosedTest, TheGuardAgainstAReplacedStoreCannotBeTurnedOff) {
  Start(Policy::FailStatic().HoldIfDeletes(1));
  Commit(Keys(0, 20, "x"));
  Commit(Keys(0, 10, ""));
  EXPECT_TRUE(ServesNewest());
  ReplaceStore({{"/a/ann", "ok"}});
  EXPECT_EQ(Values(), "ok ok ok");
  EXPECT_EQ(mirror().rejection_cause()->ReasonName(), "replaced_store");
}

TEST_F(FailClosedTest, AnOverrideDoesNotHideThatAllKeysAreDeleted) {
  std::ofstream(internal::OverridePath(dir_, "/a/")) << R"({"put": {"/a/ann": "mine"}})";
  Start(Policy::FailStatic());
  Commit({{"/a/ann", ""}, {"/a/bob", ""}, {"/a/eve", ""}});
  EXPECT_EQ(Values(), "mine ok ok");
}

TEST_F(FailClosedTest, AFullSyncThatIsTooLargeWithdrawsAllKeys) {
  Start(Closed().MaxBytes(1000));
  store_ = {{"/a/ann", "revoked"}, {"/a/large", ValueOfSize(2000)}};
  ++revision_;
  FailWatch(line(), absl::UnavailableError("gone"));
  scheduler_->Advance(absl::Seconds(5));
  EXPECT_EQ(Values() + " " + Value("/a/large"), "error error error error");
  store_.erase("/a/large");
  ++revision_;
  scheduler_->Advance(absl::Seconds(65));
  EXPECT_EQ(Values(), "revoked none none");
}

TEST_F(FailClosedTest, WhatChangesBeneathAnOverrideReachesTheDisk) {
  Start();
  const std::string path = internal::OverridePath(dir_, "/a/");
  Close();
  std::ofstream(path) << R"({"put": {"/a/bob": "forced", "/a/zoe": "forced"}})";
  Start();
  Commit({{"/a/eve", ""}});
  WriteCopies();
  Change({{"/a/bob", ""}});
  EXPECT_EQ(Values(), "ok forced none");
  fs::remove(path);
  CrashInAnOutage();
  EXPECT_EQ(Values(), "ok none none");
  EXPECT_EQ(Value("/a/zoe"), "none");
}

TEST_F(FailClosedTest, KeysThatChangeAfterARejectedRevisionAreNotServed) {
  Start(Closed().Validate(
      [](const MirrorSnapshot&, const MirrorSnapshot& after) {
        const bool bad = after.Find("/a/bob").value_or(EntryView()).value == "poison";
        return bad ? absl::InvalidArgumentError("poison") : absl::OkStatus();
      },
      absl::Hours(1)));
  const auto refuses = [&] { return mirror().status().refused_revision == revision_; };
  Change({{"/a/bob", "poison"}});
  RunUntil(refuses);
  EXPECT_EQ(Values(), "ok ok ok");
  Change({{"/a/eve", ""}});
  RunUntil(refuses);
  EXPECT_EQ(Values(), "ok ok error");
  EXPECT_TRUE(absl::IsFailedPrecondition(mirror().Snapshot().status()));
  EXPECT_TRUE(absl::IsFailedPrecondition(mirror().Scan("/a/e").status()));
  EXPECT_TRUE(mirror().Scan("/a/a").ok());
  CrashInAnOutage();
  EXPECT_EQ(Values(), "ok ok error");
  ++revision_;
  store_["/a/bob"] = "mended";
  EndOutage();
  RunUntil([&] { return ServesNewest(); });
  EXPECT_EQ(Values(), "ok mended none");
}

TEST_F(FailClosedTest, ARevocationInTheRevisionOfARejectedValueTakesEffect) {
  Start(Closed().MaxBytes(100));
  Change({{"/a/large", ValueOfSize(200)}, {"/a/eve", ""}});
  EXPECT_EQ(Values(), "ok ok error");
}

TEST_F(FailClosedTest, AnOverrideBehindARejectedUpdateStillLocksOut) {
  Start(Closed().MaxBytes(100));
  Change({{"/a/large", ValueOfSize(200)}});
  std::ofstream(FileOfPrefix(".new")) << R"({"put": {"/a/ann": "ok"}, "delete": ["/a/eve"]})";
  fs::rename(FileOfPrefix(".new"), internal::OverridePath(dir_, "/a/"));
  // The disk's thread looks for the file when a tick asks it to.
  while (Values() == "ok ok ok") scheduler_->Advance(absl::Seconds(1));
  EXPECT_EQ(Values(), "ok ok error");
  Change({{"/a/large", ""}});
  EXPECT_EQ(Values(), "ok ok none");
}

TEST_F(FailClosedTest, ARejectedOverrideBlocksNoRevocation) {
  Start(Closed().MaxBytes(100));
  std::ofstream(FileOfPrefix(".new"))
      << R"({"put": {"/a/large": ")" << ValueOfSize(200) << R"("}})";
  fs::rename(FileOfPrefix(".new"), internal::OverridePath(dir_, "/a/"));
  scheduler_->Advance(absl::Seconds(1));
  RunUntil([&] { return mirror().status().refused_revision != 0; });
  Change({{"/a/eve", ""}});
  EXPECT_EQ(Values(), "ok ok error");
}

TEST_F(FailClosedTest, AnExplicitGuardBlocksOnlyTheMassDeletion) {
  for (const auto& [key, value] : Keys(0, 20, "ok")) store_[key] = value;
  Start(Closed().HoldIfDeletes(0.3));
  Commit(Keys(0, 20, ""));
  Commit({{"/a/eve", "disabled"}});
  EXPECT_EQ(Value("/a/1000"), "ok");
  EXPECT_EQ(Values(), "ok ok error");
}

TEST_F(FailClosedTest, ACacheFileThatCannotBeKeptCurrentIsRemoved) {
  Start();
  fs::remove(FileOfPrefix(".v3.000000000001.log"));
  fs::create_directories(FileOfPrefix(".v3.000000000002.log") + "/in the way");
  Change({{"/a/eve", ""}});
  // The disk thread may already have written a new file, which ends the failure.
  const bool is_current = !mirror().disk_failing();
  EXPECT_EQ(Values(), "ok ok none");
  CrashInAnOutage();
  const std::string values = Values();
  EXPECT_TRUE(values == "ok ok none" || (!is_current && values == "error error error")) << values;
}

TEST_F(FailClosedTest, ADamagedCacheFileIsReplacedOnlyByOneWhoseLogsLeadToItsData) {
  Start();
  Commit({{"/a/large", ValueOfSize(size_t{1} << 20)}, {"/a/eve", ""}});
  // The disk thread writes the file that the large change has made due.
  while (!fs::exists(FileOfPrefix(".v3.000000000002.good"))) scheduler_->Advance(absl::Seconds(1));
  Change({{"/a/bob", ""}});
  Close();
  fs::resize_file(FileOfPrefix(".v3.000000000002.good"), 40);
  on_load_ = std::exchange(uplinks_->on_load, nullptr);
  Open({{"/a/", policy_}});
  EXPECT_EQ(Values(), "ok none none");
  fs::remove(FileOfPrefix(".v3.000000000001.log"));
  CrashInAnOutage();
  EXPECT_EQ(Values(), "error error error");
}

TEST_F(FailClosedTest, KeysWithALeaseMayGoInAnyNumberUnlessTheStoreIsReplaced) {
  Start(Policy::FailStatic());
  const auto add_leased = [&] {
    WatchResponse response;
    response.set_watch_id(1);
    ++revision_;
    for (const auto& [key, value] : Keys(0, 40, "x")) {
      mvccpb::KeyValue& kv = *response.add_events()->mutable_kv();
      kv.set_key(key);
      kv.set_value(store_[key] = value);
      kv.set_mod_revision(static_cast<int64_t>(revision_));
      kv.set_lease(7);
    }
    line().sink.lock()->OnWatch(line().number, response);
    scheduler_->Advance(absl::Seconds(1));
  };
  add_leased();
  Commit(Keys(0, 25, ""));  // The remaining keys match no data that was served before.
  EXPECT_TRUE(ServesNewest());
  add_leased();
  ReplaceStore({{"/a/ann", "ok"}, {"/a/new", "ok"}});
  EXPECT_FALSE(ServesNewest());
}

}  // namespace
}  // namespace holdfast::test
