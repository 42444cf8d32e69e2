// The log of a prefix whose changes may be revocations, alone and shared by several workers. The
// random cases are in cache_crash_test.cc.
#include <sys/resource.h>

#include <cerrno>
#include <cstdint>
#include <filesystem>
#include <memory>
#include <string>
#include <vector>

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include "client/disk/cache_directory.h"
#include "tests/client/cache_log_fixture.h"

namespace holdfast::test {
namespace {

using internal::WithdrawnKeys;
using testing::ElementsAre;
using testing::HasSubstr;
using testing::IsEmpty;
using testing::Pointee;
using testing::SizeIs;
using Order = internal::ChangedKeys::Order;

class CacheRevocationsTest : public CacheLogTest {
 protected:
  static constexpr uint64_t kToken = 999;

  struct Worker {
    std::unique_ptr<LastGood> files;
    CachedMirror mirror;
  };

  CacheRevocationsTest() { mirror_.may_revoke = true; }

  // Returns a worker that has started from the cache, which must have the store's data.
  Worker Join() {
    Worker worker = {Open(), mirror_};
    CHECK(worker.files->Load(nullptr)->digest == mirror_.digest);
    worker.mirror.changed = internal::ChangedKeys(mirror_.digest, mirror_.revision);
    return worker;
  }
  void CatchUp(Worker& worker) {
    worker.mirror.JumpTo(mirror_);
    ASSERT_EQ(Log(*worker.files, worker.mirror), absl::OkStatus());
  }
  // Makes the log large enough for a new cache file.
  void BeginNextFile(LastGood& files) {
    const std::string before = Generations().back();
    ASSERT_EQ(Commit(files, std::string(size_t{1} << 20, 'L')), absl::OkStatus());
    ASSERT_NE(Generations().back(), before);
  }
  uint64_t LogBytes() const { return fs::file_size(PathWith(".log")); }
};

TEST_F(CacheRevocationsTest, AChangeIsWrittenOnceHoweverManyWorkersHaveIt) {
  std::vector<uint64_t> bytes;
  for (const size_t count : {1, 20}) {
    fs::remove_all(dir_.path());
    Begin();
    std::vector<Worker> workers(count);
    for (Worker& worker : workers) worker = Join();
    for (int change = 0; change < 10; ++change) {
      mirror_.Put(0, "changed");
      for (Worker& worker : workers) CatchUp(worker);
      for (Worker& worker : workers)
        ASSERT_EQ(Save(*worker.files, worker.mirror), absl::OkStatus());
      machine_.Advance(absl::Seconds(1));
      for (Worker& worker : workers)
        ASSERT_EQ(worker.files->NoteClaim(InfoAt(mirror_.revision)), absl::OkStatus());
    }
    bytes.push_back(LogBytes());
  }
  EXPECT_EQ(bytes[0], bytes[1]);
}

TEST_F(CacheRevocationsTest, TheClaimsOfAnIdlePrefixDoNotGrowItsLog) {
  const std::unique_ptr<LastGood> files = Begin({"one"});
  for (int i = 0; i < 2; ++i) ASSERT_EQ(Confirm(*files), absl::OkStatus());
  const uint64_t bytes = LogBytes();
  for (int i = 0; i < 10; ++i) {
    ASSERT_EQ(Confirm(*files), absl::OkStatus());
    ASSERT_LT(AgeOf(Cached().info.claim), absl::Milliseconds(100));
  }
  EXPECT_EQ(LogBytes(), bytes);
  ASSERT_EQ(Commit(*files, "two"), absl::OkStatus());
  EXPECT_EQ(FirstValue(Cached()), "two");
}

TEST_F(CacheRevocationsTest, AWorkerThatHasMissedAKeyAndItsDeletionRemovesItFromTheCache) {
  Begin();
  Worker killed = Join();
  Worker cut_off = Join();
  internal::GenerationInfo proof = InfoAt(mirror_.revision);
  mirror_.Put(kToken, "valid");
  CatchUp(killed);
  mirror_.Put(kToken, "");
  machine_.Advance(absl::Minutes(1));
  cut_off.mirror.JumpTo(mirror_);
  proof.claim = InfoAt(mirror_.revision).claim;
  EXPECT_TRUE(absl::IsDataLoss(cut_off.files->NoteClaim(proof)));
  EXPECT_GE(AgeOf(Cached().info.claim), absl::Minutes(1)) << "its age is not that of the token";
  ASSERT_EQ(Save(*cut_off.files, cut_off.mirror), absl::OkStatus());
  EXPECT_EQ(DigestOf(Cached()), mirror_.digest);
  EXPECT_THAT(Generations(), SizeIs(1));
}

TEST_F(CacheRevocationsTest, AKeyOfTheCacheFileThatAWorkerHasNeverSeenIsRemovedToo) {
  const std::unique_ptr<LastGood> first = Begin();
  Worker cut_off = Join();
  mirror_.Put(kToken, "valid");
  BeginNextFile(*first);
  mirror_.Put(kToken, "");
  CatchUp(cut_off);
  EXPECT_EQ(DigestOf(Cached()), mirror_.digest);
}

TEST_F(CacheRevocationsTest, AWorkerThatLagsBringsNoDeletedKeyBack) {
  Begin();
  Worker lagging = Join();
  Worker idle = Join();
  internal::GenerationInfo proof = InfoAt(mirror_.revision);
  mirror_.Put(kToken, "valid");
  lagging.mirror.JumpTo(mirror_);
  mirror_.Put(kToken, "");
  proof.claim = InfoAt(mirror_.revision).claim;
  ASSERT_EQ(idle.files->NoteClaim(proof), absl::OkStatus());
  ASSERT_EQ(Log(*lagging.files, lagging.mirror), absl::OkStatus());
  EXPECT_TRUE(absl::IsAlreadyExists(Save(*lagging.files, lagging.mirror)));
  EXPECT_EQ(DigestOf(Cached()), mirror_.digest);
  EXPECT_EQ(Cached().info.revision, mirror_.revision) << "a stopped worker's step could apply";
  mirror_.Put(0, "later");
  CatchUp(lagging);
  EXPECT_EQ(DigestOf(Cached()), mirror_.digest);
}

TEST_F(CacheRevocationsTest, AWorkerThatResumesKeepsTheBetterAgeOnlyForTheSameRecords) {
  const std::unique_ptr<LastGood> current = Begin();
  Worker paused = Join();
  const internal::Claim before_pause = InfoAt(mirror_.revision).claim;
  machine_.Advance(absl::Minutes(1));
  ASSERT_EQ(Confirm(*current), absl::OkStatus());
  for (const char* const value : {"", "new"}) {
    mirror_.Put(kToken, value);
    paused.mirror.JumpTo(mirror_);
    ASSERT_EQ(paused.files->NoteChange(paused.mirror.TakeUpdate(before_pause)), absl::OkStatus());
    EXPECT_EQ(Cached().info.revision, mirror_.revision);
    EXPECT_EQ(AgeOf(Cached().info.claim) > absl::Minutes(1), *value != '\0');
  }
}

TEST_F(CacheRevocationsTest, AJobThatEndsRightAfterItsFirstProofLeavesThatAge) {
  for (const bool is_written_before_proof : {false, true}) {
    fs::remove_all(dir_.path());
    const std::unique_ptr<LastGood> files = Open();
    ASSERT_EQ(files->NoteChange(mirror_.TakeUpdate({})), absl::OkStatus());
    if (is_written_before_proof) {
      ASSERT_EQ(files->WriteRecords(mirror_.TakeUpdate({}), mirror_.urgency), absl::OkStatus());
    }
    ASSERT_EQ(Save(*files, mirror_), absl::OkStatus());
    EXPECT_EQ(Cached().info.claim.proof, Proof::kProven);
  }
}

TEST_F(CacheRevocationsTest, ATornRecordHidesNothingBehindIt) {
  const std::unique_ptr<LastGood> files = Begin();
  const CachedMirror before = mirror_;
  const uint64_t start = LogBytes();
  mirror_.Put(0, "torn");
  ASSERT_EQ(Log(*files, mirror_), absl::OkStatus());
  const std::string whole = ReadFile(PathWith(".log"));
  for (size_t length = start; length < whole.size(); ++length) {
    for (const char garbage : {'\1', '\xff'}) {
      WriteFile(PathWith(".log"), whole.substr(0, length) + std::string(length % 3 * 300, garbage));
      mirror_ = before;
      Worker next = Join();
      mirror_.Put(0, "");
      CatchUp(next);
      const Loaded loaded = Cached();
      ASSERT_EQ(FirstValue(loaded), "none") << length;
      ASSERT_THAT(loaded.passed_over, IsEmpty()) << length;
    }
  }
}

TEST_F(CacheRevocationsTest, AValueThatLooksLikeALogIsNotReadAsOne) {
  Begin({"forged"});
  const std::string forged = ReadFile(PathWith(".log"));
  fs::remove_all(dir_.path());
  mirror_ = {.may_revoke = true};
  Fill(200);
  const std::unique_ptr<LastGood> files = Begin();
  mirror_.Put(1, forged + "end");
  ASSERT_EQ(Log(*files, mirror_), absl::OkStatus());
  fs::resize_file(PathWith(".log"), LogBytes() - 34);
  EXPECT_EQ(Cached().step, 0U);
}

TEST_F(CacheRevocationsTest, ALogThatHasLostASyncedChangeMakesTheCacheUnusable) {
  const std::unique_ptr<LastGood> files = Begin({"one", "revoked"});
  std::string log = ReadFile(PathWith(".log"));
  log[log.find("revoked")] ^= 1;
  WriteFile(PathWith(".log"), log);
  EXPECT_THAT(Open()->Load(nullptr).status().ToString(), HasSubstr("its log is damaged"));
  ASSERT_EQ(Save(*Open(), mirror_), absl::OkStatus());
  EXPECT_EQ(FirstValue(Cached()), "revoked");
  machine_.Advance(absl::Seconds(1));
  ASSERT_EQ(Commit(*files, "next"), absl::OkStatus());
  EXPECT_EQ(FirstValue(Cached()), "next");
  fs::remove(PathWith(".log"));
  EXPECT_THAT(Open()->Load(nullptr).status().ToString(), HasSubstr("its log is missing"));
  ExpectRepair(*files, "next");
}

TEST_F(CacheRevocationsTest, NoStartFallsBackToDataBeforeARevocation) {
  const std::unique_ptr<LastGood> files = Begin({"one"});
  BeginNextFile(*files);
  ASSERT_EQ(Commit(*files, "revoked"), absl::OkStatus());
  std::vector<std::string> offered;
  const auto reject = [&offered](const Loaded& data) {
    offered.push_back(FirstValue(data));
    return absl::InvalidArgumentError("invalid");
  };
  EXPECT_FALSE(Open()->Load(reject).ok());
  EXPECT_THAT(offered, ElementsAre("revoked"));
}

TEST_F(CacheRevocationsTest, NoStartFallsBackToAnOlderFileOnceTheNewerOnesAreRemoved) {
  const std::unique_ptr<LastGood> files = Begin({"valid"});
  for (int i = 0; i < 2; ++i) {
    machine_.Advance(absl::Minutes(1));
    mirror_.Put(1, std::string(size_t{1} << 20, 'L'));
    BeginNextFile(*files);
  }
  for (const char* const name : {"3.good", "2.good", "2.log"}) fs::remove(PathWith(name));
  EXPECT_THAT(Open()->Load(nullptr).status().ToString(), HasSubstr("changes that were served"));
}

TEST_F(CacheRevocationsTest, DataWhoseChangedKeysAreUnknownIsCachedBeforeItIsServed) {
  Begin({"one"});
  for (const bool is_restored : {false, true}) {
    mirror_.Put(is_restored ? 1 : 0, "");
    mirror_.Put(kToken, "new");
    mirror_.store.incarnation += is_restored ? uint64_t{1} << 28 : 0;
    mirror_.changed = {};
    ASSERT_EQ(Log(*Open(), mirror_), absl::OkStatus());
    EXPECT_EQ(DigestOf(Cached()), mirror_.digest);
    EXPECT_EQ(Cached().info.store, mirror_.store);
  }
}

TEST_F(CacheRevocationsTest, AWorkerThatStillHasAReplacedStoreDoesNotBringItBack) {
  const std::unique_ptr<LastGood> files = Begin();
  Worker paused = Join();
  CachedMirror restored = mirror_;
  restored.store.incarnation += uint64_t{1} << 28;
  mirror_.JumpTo(restored, Order::kOtherHistory);
  ASSERT_EQ(Commit(*files, ""), absl::OkStatus());
  paused.mirror.Put(1, "late");
  ASSERT_EQ(Log(*paused.files, paused.mirror), absl::OkStatus());
  EXPECT_TRUE(absl::IsAlreadyExists(Save(*paused.files, paused.mirror)));
  EXPECT_EQ(DigestOf(Cached()), mirror_.digest);
}

TEST_F(CacheRevocationsTest, AChangeThatNoStepCanHoldMakesTheCacheUnusableUntilItsFile) {
  Begin();
  Worker lagging = Join();
  mirror_.Put(1, "older");
  lagging.mirror.JumpTo(mirror_);
  mirror_.Put(0, "");
  for (uint64_t key = 2; key < 10; ++key) mirror_.Put(key, std::string(size_t{8} << 20, 'v'));
  const std::unique_ptr<LastGood> files = Open();
  ASSERT_EQ(Log(*files, mirror_), absl::OkStatus());
  ASSERT_EQ(Log(*lagging.files, lagging.mirror), absl::OkStatus());
  EXPECT_TRUE(absl::IsAlreadyExists(Save(*lagging.files, lagging.mirror)));
  EXPECT_THAT(Open()->Load(nullptr).status().ToString(), HasSubstr("changes that were served"));
  CatchUp(lagging);
  ASSERT_EQ(Save(*lagging.files, lagging.mirror), absl::OkStatus());
  EXPECT_EQ(FirstValue(Cached()), "none");
}

TEST_F(CacheRevocationsTest, TheLogFollowsARestoreToEarlierRevisions) {
  CachedMirror restored = mirror_;
  restored.store.incarnation++;
  const std::unique_ptr<LastGood> files = Begin({"one", "two"});
  mirror_.JumpTo(restored, Order::kOtherHistory);
  ASSERT_EQ(files->NoteChange(mirror_.TakeUpdate({})), absl::OkStatus());
  const Loaded loaded = Cached();
  EXPECT_EQ(loaded.digest, restored.digest);
  EXPECT_EQ(loaded.info.store, restored.store);
  EXPECT_EQ(loaded.info.claim.proof, Proof::kUnknown) << "no age of the old store applies";
  ASSERT_EQ(Commit(*files, "next"), absl::OkStatus());
  EXPECT_EQ(FirstValue(Cached()), "next");
}

TEST_F(CacheRevocationsTest, WithdrawnKeysOutlastCacheFilesOfOtherWorkersUntilTheirRevision) {
  const std::unique_ptr<LastGood> other = Begin();
  Worker rejecting = Join();
  rejecting.mirror.withdrawals = {
      .withdrawn = std::make_shared<WithdrawnKeys>(WithdrawnKeys{"/config/a"}),
      .enforced = std::make_shared<WithdrawnKeys>(WithdrawnKeys{"/config/b"}),
      .until = mirror_.revision + 3};
  ASSERT_EQ(Commit(*other, "one"), absl::OkStatus());
  ASSERT_EQ(Log(*rejecting.files, rejecting.mirror), absl::OkStatus());
  BeginNextFile(*other);
  EXPECT_THAT(Cached().withdrawals.withdrawn, Pointee(ElementsAre("/config/a")));
  EXPECT_THAT(Cached().withdrawals.enforced, Pointee(ElementsAre("/config/b")));
  ASSERT_EQ(Commit(*other, "three"), absl::OkStatus());
  EXPECT_EQ(Cached().withdrawals.withdrawn, nullptr);
}

TEST_F(CacheRevocationsTest, AFullDiskCostsTheCacheOnlyIfTheRecordsChange) {
  Begin();
  LastGood::Options full = options();
  // These two steps take no space.
  full.before_step = [](std::string_view step) {
    return step == "claim" || step == "sync log" ? 0 : ENOSPC;
  };
  const std::unique_ptr<LastGood> files = Open(full);
  mirror_.Put(kToken, "");
  EXPECT_EQ(Log(*files, mirror_), absl::OkStatus());
  EXPECT_EQ(Save(*files, mirror_), absl::OkStatus());
  machine_.Advance(absl::Minutes(1));
  EXPECT_EQ(Confirm(*files), absl::OkStatus());
  EXPECT_LT(AgeOf(Cached().info.claim), absl::Seconds(1));
  mirror_.Put(0, "");
  EXPECT_TRUE(absl::IsResourceExhausted(Log(*files, mirror_)));
  EXPECT_THAT(Generations(), IsEmpty());
}

TEST_F(CacheRevocationsTest, AWorkerThatLagsCannotUndoAChangeThatAnotherHasFailedToLog) {
  for (const bool is_reverted : {false, true}) {
    fs::remove_all(dir_.path());
    Begin({"valid"});
    Worker lagging = Join();
    LastGood::Options full = options();
    full.before_step = [](std::string_view) { return ENOSPC; };
    const std::unique_ptr<LastGood> failing = Open(full);
    for (const uint64_t key : {1, 0}) {
      mirror_.Put(key, is_reverted ? "later" : "");
      ASSERT_TRUE(absl::IsResourceExhausted(Log(*failing, mirror_)));
    }
    ASSERT_THAT(FilesWith(dir_.path(), ".floor"), SizeIs(1));
    ASSERT_EQ(Save(*lagging.files, lagging.mirror), absl::OkStatus());
    EXPECT_THAT(Open()->Load(nullptr).status().ToString(), HasSubstr("changes that were served"));
    if (is_reverted) {
      mirror_ = lagging.mirror;
      ASSERT_EQ(Confirm(*lagging.files), absl::OkStatus());
    } else {
      CatchUp(lagging);
      EXPECT_EQ(FirstValue(Cached()), "none");
      ASSERT_EQ(Save(*lagging.files, lagging.mirror), absl::OkStatus());
    }
    EXPECT_EQ(DigestOf(Cached()), mirror_.digest);
    EXPECT_THAT(FilesWith(dir_.path(), ".floor"), IsEmpty());
  }
}

TEST_F(CacheRevocationsTest, ACacheFileThatKeepsFailingIsReportedAndLosesNoChange) {
  Begin();
  LastGood::Options failing = options();
  failing.before_step = [](std::string_view step) { return step == "rename" ? EIO : 0; };
  const std::unique_ptr<LastGood> files = Open(failing);
  ASSERT_TRUE(files->Load(nullptr).ok());
  std::vector<bool> is_ok;
  for (char value = 'a'; value <= 'e'; ++value) {
    is_ok.push_back(Commit(*files, std::string(size_t{1} << 20, value)).ok());
    EXPECT_EQ(DigestOf(Cached()), mirror_.digest);
  }
  EXPECT_THAT(is_ok, ElementsAre(true, true, true, false, false));
}

TEST_F(CacheRevocationsTest, APowerCutThatTakesTheEndOfALogLeavesTheDataBeforeIt) {
  Begin({"synced"});
  const CachedMirror synced = mirror_;
  const std::string first_log = PathWith(".log");
  const uint64_t step_begins = LogBytes();
  LastGood::Options interrupted = options();
  interrupted.before_step = [](std::string_view step) { return step == "append" ? 0 : EIO; };
  const std::unique_ptr<LastGood> files = Open(interrupted);
  ASSERT_TRUE(files->Load(nullptr).ok());
  ASSERT_FALSE(Commit(*files, std::string(size_t{1} << 20, 'L')).ok());
  ASSERT_NE(PathWith(".log"), first_log);
  std::string log = ReadFile(first_log);
  log[step_begins + 1000] ^= 1;
  WriteFile(first_log, log);
  EXPECT_EQ(DigestOf(Cached()), synced.digest);
  ASSERT_EQ(Commit(*Open(), "next"), absl::OkStatus());
  EXPECT_EQ(FirstValue(Cached()), "next");
}

TEST_F(CacheRevocationsTest, AFailedFileOfAnotherPolicyTakesNoRevocationWithIt) {
  Begin();
  Worker closed = Join();
  mirror_.Put(0, "");
  LastGood::Options full = options();
  full.before_step = [&](std::string_view) {
    CatchUp(closed);
    return ENOSPC;
  };
  CachedMirror ordinary = mirror_;
  ordinary.may_revoke = false;
  ordinary.changed = {};
  fs::remove(PathWith(".log"));
  ASSERT_TRUE(absl::IsResourceExhausted(Save(*Open(full), ordinary)));
  EXPECT_THAT(FilesWith(dir_.path(), "2.log"), SizeIs(1));
  EXPECT_FALSE(Open()->Load(nullptr).ok());
}

TEST_F(CacheRevocationsTest, AFileWhoseLogWasBegunAgainMeanwhileIsReplaced) {
  LastGood::Options slow = options();
  std::unique_ptr<LastGood> files;
  slow.before_step = [&](std::string_view step) {
    if (step != "rename" || !Generations().empty()) return 0;
    fs::remove(PathWith(".log"));
    mirror_.Put(0, "");
    EXPECT_EQ(Log(*files, mirror_), absl::OkStatus());
    return 0;
  };
  files = Open(slow);
  for (int writes = 0; writes < 2; ++writes) ASSERT_EQ(Save(*files, mirror_), absl::OkStatus());
  EXPECT_EQ(FirstValue(Cached()), "none");
}

TEST_F(CacheRevocationsTest, AWorkerThatIsBehindStillSyncsTheLog) {
  Begin();
  int syncs = 0;
  LastGood::Options counting = options();
  counting.before_step = [&syncs](std::string_view step) {
    syncs += step == "sync log" ? 1 : 0;
    return 0;
  };
  CachedMirror behind = mirror_;
  Worker ahead = Join();
  mirror_.Put(0, "");
  CatchUp(ahead);
  EXPECT_TRUE(absl::IsAlreadyExists(Save(*Open(counting), behind)));
  EXPECT_EQ(syncs, 1);
}

TEST_F(CacheRevocationsTest, WhatAnotherWorkerHasWrittenCountsAsSavedOnlyAfterASync) {
  for (const bool is_full : {false, true}) {
    fs::remove_all(dir_.path());
    const std::unique_ptr<LastGood> other = Begin();
    int syncs = 0;
    LastGood::Options counting = options();
    counting.before_step = [&](std::string_view step) {
      syncs += step == "sync log" ? 1 : 0;
      return is_full && step == "append" ? ENOSPC : 0;
    };
    // Otherwise it is only the name of the cache file that may not be synced yet.
    if (is_full) {
      mirror_.Put(0, "");
      ASSERT_EQ(Log(*other, mirror_), absl::OkStatus());
    }
    const std::unique_ptr<LastGood> files = Open(counting);
    for (int writes = 0; writes < 2; ++writes) ASSERT_EQ(Save(*files, mirror_), absl::OkStatus());
    EXPECT_EQ(syncs, 1) << is_full;
  }
}

TEST_F(CacheRevocationsTest, AProcessWithoutAFreeDescriptorStillKeepsARevocation) {
  const std::unique_ptr<LastGood> other = Begin();
  Worker worker = Join();
  const auto revoke_without_descriptors = [&] {
    mirror_.Put(mirror_.revision % 200, "");
    worker.mirror.JumpTo(mirror_);
    rlimit limit = {};
    CHECK(getrlimit(RLIMIT_NOFILE, &limit) == 0);
    const rlimit none = {.rlim_cur = 0, .rlim_max = limit.rlim_max};
    CHECK(setrlimit(RLIMIT_NOFILE, &none) == 0);
    const absl::Status status = Log(*worker.files, worker.mirror);
    CHECK(setrlimit(RLIMIT_NOFILE, &limit) == 0);
    return status.ok();
  };
  EXPECT_TRUE(revoke_without_descriptors());
  EXPECT_EQ(DigestOf(Cached()), mirror_.digest);
  BeginNextFile(*other);
  EXPECT_FALSE(revoke_without_descriptors()) << "it cannot open the next log";
  EXPECT_FALSE(Open()->Load(nullptr).ok());
}

}  // namespace
}  // namespace holdfast::test
