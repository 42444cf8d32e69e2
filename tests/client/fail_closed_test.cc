// Tests how guards, probation, overrides and crashes affect a fail-closed prefix
// (docs/use/mirrors.md).
#include <gtest/gtest.h>

#include <filesystem>
#include <fstream>
#include <system_error>

#include "client/disk/cache_directory.h"
#include "client/disk/cache_reader.h"
#include "client/disk/journal.h"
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
  WriteCopies();
  EXPECT_EQ(fs::file_size(FileOfPrefix(".journal")), 0U) << "a generation holds it all";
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
    const auto cached = internal::ReadCachedData(dir_ + "/" + FileNameOf(files->generations[0]));
    EXPECT_GE(cached->log->newest().id.step, 3U);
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
  EXPECT_EQ(internal::ListCacheFiles(dir_, "")->change_logs.size(), 1U);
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
  fs::create_directories(FileOfPrefix(".journal") + "/in the way");
  Change({{"/a/eve", ""}});
  // The disk thread may already have written a new file, which ends the failure.
  const bool is_current = !mirror().disk_failing();
  EXPECT_EQ(Values(), "ok ok none");
  CrashInAnOutage();
  const std::string values = Values();
  EXPECT_TRUE(values == "ok ok none" || (!is_current && values == "error error error")) << values;
}

TEST_F(FailClosedTest, ADamagedCacheFileIsNotReplacedByAnOlderOne) {
  Start();
  Commit({{"/a/eve", ""}});
  WriteCopies();
  const auto files = internal::ListCacheFiles(dir_, "");
  ASSERT_GE(files->generations.size(), 2U);
  fs::resize_file(dir_ + "/" + FileNameOf(files->generations.front()), 40);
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

internal::JournalChange Step(uint64_t from, uint64_t to) {
  return {.before = {from, 0},
          .after = {.digest = {to, 0}, .store = {.incarnation = 1}, .revision = to},
          .put = {{.key = "k", .value = std::to_string(to)}}};
}

std::string Replayed(internal::Journal& journal, uint64_t cache_file) {
  const auto changes = journal.ChangesAfter(Step(0, cache_file).after);
  if (!changes.ok()) return "error";
  internal::RecordBatch entries;
  entries.Add({.key = "k", .value = std::to_string(cache_file)});
  internal::ApplyChanges(*changes, &entries);
  return entries.ToEntries().at(0).value;
}

TEST_F(FailClosedTest, TheJournalReplaysToTheNewestDataOfAnyProcess) {
  internal::Journal journal(dir_, "stem");
  for (const auto& [from, to] : {std::pair(1, 3), {1, 2}, {3, 6}, {2, 4}, {8, 9}}) {
    ASSERT_TRUE(journal.Append(Step(from, to)).ok());
  }
  EXPECT_EQ(Replayed(journal, 1), "6");
  EXPECT_EQ(Replayed(journal, 2), "4");
  EXPECT_EQ(Replayed(journal, 7), "7");
  // A restored store has the same records. Once a cache file of that store holds them, the change
  // is not replayed, so the file keeps its age.
  internal::JournalChange restored = Step(20, 20);
  restored.other_history = true;
  ASSERT_TRUE(journal.Append(restored).ok());
  EXPECT_EQ(journal.ChangesAfter({.digest = {20, 0}, .store = {.incarnation = 9}})->size(), 1U);
  EXPECT_EQ(journal.ChangesAfter(restored.after)->size(), 0U);
}

TEST_F(FailClosedTest, AJournalMayBeTruncatedAnywhereButNotDamaged) {
  internal::Journal journal(dir_, "stem");
  const std::string path = dir_ + "/stem.journal";
  ASSERT_TRUE(journal.Append(Step(1, 2)).ok());
  const auto one = fs::file_size(path);
  for (auto cut = one; cut < 2 * one; ++cut) {
    ASSERT_TRUE(journal.Append(Step(2, 3)).ok());
    ASSERT_EQ(Replayed(journal, 1), "3");
    fs::resize_file(path, cut);
    ASSERT_EQ(Replayed(journal, 1), "2");
    ASSERT_TRUE(journal.DropTornTail().ok());
  }
  ASSERT_TRUE(journal.Append(Step(2, 3)).ok());
  std::fstream(path).seekp(20).put('!');
  EXPECT_EQ(Replayed(journal, 1), "error");
}

// A power failure may leave the length of a file without its last pages.
TEST_F(FailClosedTest, ABadRecordWithNoWholeOneBehindItIsATornEnd) {
  internal::Journal journal(dir_, "stem");
  const std::string path = dir_ + "/stem.journal";
  for (const char garbage : {'\0', '\1', '\xff'}) {
    ASSERT_TRUE(journal.Append(Step(1, 2)).ok());
    const auto one = fs::file_size(path);
    // The last bytes of a record are zeros anyway.
    for (auto cut = one; cut < 2 * one - 40; ++cut) {
      for (const uint64_t to : {3, 4, 5}) ASSERT_TRUE(journal.Append(Step(to - 1, to)).ok());
      fs::resize_file(path, cut);
      std::ofstream(path, std::ios::app) << std::string(4 * one - cut, garbage);
      ASSERT_EQ(Replayed(journal, 1), "2") << cut;
      fs::resize_file(path, one);
    }
    fs::remove(path);
  }
}

TEST_F(FailClosedTest, AShortenedLengthDoesNotHideTheRecordsBehindIt) {
  internal::Journal journal(dir_, "stem");
  for (const uint64_t to : {2, 3}) ASSERT_TRUE(journal.Append(Step(to - 1, to)).ok());
  std::fstream(dir_ + "/stem.journal").seekp(3).put('\5');
  EXPECT_EQ(Replayed(journal, 1), "error");
}

// Another process was disconnected while the key changed and changed back, and has since renewed
// the claim of the cache file.
TEST_F(FailClosedTest, AnAgeIsNeverGivenToOlderRecordsOfTheJournal) {
  internal::Journal journal(dir_, "stem");
  const auto start = [&journal](uint64_t claimed_revision) {
    internal::Loaded loaded;
    loaded.info = {.store = Step(0, 1).after.store, .revision = 1};
    loaded.info.claim.proof = Proof::kProven;
    loaded.info.claim.revision = claimed_revision;
    loaded.digest = Step(0, 1).after.digest;
    loaded.entries.Add({.key = "k", .value = "1"});
    EXPECT_TRUE(internal::ApplyJournal(journal, &loaded).ok());
    return std::pair(loaded.entries.ToEntries().at(0).value, loaded.info.claim.proof);
  };
  ASSERT_TRUE(journal.Append(Step(1, 3)).ok());
  EXPECT_EQ(start(2), std::pair(std::string("3"), Proof::kProven));
  EXPECT_EQ(start(4), std::pair(std::string("1"), Proof::kProven));

  // The withdrawal must stay, but the records that it names are older than the claim.
  const internal::JournalPosition at = Step(1, 3).after;
  ASSERT_TRUE(
      journal.Append({.before = at.digest, .after = at, .rejected_revision = 5, .withdrawn = {"w"}})
          .ok());
  EXPECT_EQ(start(4), std::pair(std::string("3"), Proof::kUnknown));

  ASSERT_TRUE(journal.Append(Step(3, 6)).ok());
  EXPECT_EQ(start(4), std::pair(std::string("6"), Proof::kProven));
}

}  // namespace
}  // namespace holdfast::test
