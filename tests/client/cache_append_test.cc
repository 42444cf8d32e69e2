// The change log of the disk cache: a change costs about its own size, and the guarantees of
// docs/internals/disk-cache.md hold at every step of a write, and with every torn tail.
#include <sys/fsuid.h>
#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <cstdint>
#include <filesystem>
#include <functional>
#include <map>
#include <memory>
#include <optional>
#include <set>
#include <sstream>
#include <string>
#include <utility>
#include <vector>

#include <fmt/format.h>
#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include "absl/cleanup/cleanup.h"
#include "base/rng.h"
#include "client/ctl/clients/cache_command.h"
#include "client/disk/cache_directory.h"
#include "client/disk/changed_keys.h"
#include "client/disk/generation_file.h"
#include "client/disk/last_good.h"
#include "client/disk/write_turn.h"
#include "client/mirror/mirror_impl.h"
#include "client/mirror/quarantine.h"
#include "client/versions/store_records.h"
#include "tests/client/cache_fixture.h"
#include "tests/scratch_dir.h"
#include "tests/seed.h"

namespace holdfast::internal {
namespace {

using test::FilesWith;
using test::InChild;
using test::ReadFile;
using test::WriteFile;
using testing::ElementsAre;
using testing::HasSubstr;
using testing::IsEmpty;
using testing::SizeIs;

// The records of a mirror, and the keys that it has changed since its last write.
struct CachedMirror {
  // A record whose value is empty deletes its key. Returns the change as the journal has it.
  JournalChange Change(Entry record) {
    JournalChange change = {.before = digest};
    const std::string key = record.key;
    record.mod_revision = ++revision;
    if (const auto old = records.extract(key)) digest.Remove(DigestOfEntry(ToView(old.mapped())));
    if (record.value.empty()) {
      change.deleted = {key};
    } else {
      digest.Add(DigestOfEntry(ToView(record)));
      change.put = {records[key] = std::move(record)};
    }
    change.after = {digest, {7, 9}, revision};
    ChangedKeys step(change.before, digest);
    step.Add(key);
    changed.Extend(std::move(step));
    return change;
  }
  JournalChange Put(uint64_t number, std::string value) {
    return Change({.key = fmt::format("/config/{:06}", number), .value = std::move(value)});
  }

  std::map<std::string, Entry, std::less<>> records;
  protocol::RecordDigest digest;
  uint64_t revision = 0;
  ChangedKeys changed;
  std::vector<SnapshotSummary> held_before;
  bool is_journaled = false;
  Urgency urgency = Urgency::kNormal;
};

class CacheAppendTest : public test::CacheTest {
 protected:
  static constexpr size_t kValueBytes = 200;

  CacheAppendTest() { Fill(200); }

  void Fill(uint64_t keys) {
    for (uint64_t i = 0; i < keys; ++i) mirror_.Put(i, std::string(kValueBytes, 'v'));
  }
  absl::Status Save(LastGood& files, CachedMirror& mirror, bool on_trial = false) const {
    GenerationInfo info = InfoAt(mirror.revision);
    info.held_before = mirror.held_before;
    const auto scan = [&](RecordVisitor visit) {
      for (const auto& [key, record] : mirror.records) {
        if (!visit(ToView(record))) return;
      }
    };
    const auto find = [&](std::string_view key) {
      const auto at = mirror.records.find(key);
      return at == mirror.records.end() ? std::nullopt : std::optional(ToView(at->second));
    };
    absl::Status status = files.WriteRecords(scan, info, on_trial,
                                             {.urgency = mirror.urgency,
                                              .digest = mirror.digest,
                                              .changed = &mirror.changed,
                                              .find = find,
                                              .is_journaled = mirror.is_journaled});
    if (status.ok()) mirror.changed = ChangedKeys(mirror.digest);
    return status;
  }
  // Changes the first key as a mirror does, and writes the cache.
  absl::Status Commit(LastGood& files, const std::string& value, bool on_trial = false) {
    const JournalChange change = mirror_.Put(0, value);
    const absl::Status status = mirror_.is_journaled ? files.NoteChange(change) : absl::OkStatus();
    return status.ok() ? Save(files, mirror_, on_trial) : status;
  }
  absl::Status Confirm(LastGood& files) {
    machine_.Advance(absl::Seconds(1));
    GenerationInfo info = InfoAt(mirror_.revision);
    info.is_journaled = mirror_.is_journaled;
    return files.NoteClaim(info);
  }
  // Expects that the process asks for a write, after which the cache has `value`.
  void ExpectRepair(LastGood& files, const std::string& value) {
    EXPECT_TRUE(absl::IsDataLoss(Confirm(files)));
    machine_.Advance(WriteTurn::kPatience);
    ASSERT_EQ(Save(files, mirror_), absl::OkStatus());
    EXPECT_EQ(FirstValue(Cached()), value);
    EXPECT_EQ(Confirm(files), absl::OkStatus());
  }
  // Returns a process that has written a cache file, and appended one step for each value.
  std::unique_ptr<LastGood> Begin(const std::vector<std::string>& values = {}) {
    std::unique_ptr<LastGood> files = Open();
    CHECK(Save(*files, mirror_).ok());
    for (const std::string& value : values) CHECK(Commit(*files, value).ok());
    return files;
  }

  // Chooses what to start from as a mirror with probation does.
  absl::StatusOr<Loaded> Start(LastGood& files) const {
    const Policy policy = Policy::FailStatic();
    Quarantine quarantine(&policy);
    quarantine.AddCrashes(files.Crashes(), machine_.wall.now, {});
    return LoadBestCacheFile(
        files, [&](const Loaded& file) { return quarantine.CrashesOn(file, {}); },
        [](const Loaded&) { return absl::OkStatus(); });
  }
  Loaded Cached() const { return Start(*Open()).value(); }
  static protocol::RecordDigest DigestOf(const Loaded& loaded) {
    protocol::RecordDigest digest;
    loaded.entries.ForEach([&](const EntryView& record) { digest.Add(DigestOfEntry(record)); });
    return digest;
  }
  static std::string FirstValue(const Loaded& loaded) {
    const std::optional<EntryView> record = loaded.entries.Find("/config/000000");
    return record.has_value() ? std::string(record->value.substr(0, 8)) : "none";
  }
  std::string PathWith(std::string_view part) const {
    return dir_.path() + "/" + FilesWith(dir_.path(), part).back();
  }

  // Runs `write` in a process that ends before its first step, then in one that ends before its
  // second, and so on, each on the directory as it is now. Returns the names of the steps.
  std::vector<std::string> EndAtEachStep(const std::function<absl::Status(LastGood&)>& write,
                                         const std::function<void(bool is_complete)>& check) {
    const ScratchDir saved(test::MemoryDirectory());
    std::filesystem::copy(dir_.path(), saved.path() + "/cache");
    std::vector<std::string> steps;
    for (int code = 1; code == 1;) {
      std::filesystem::remove_all(dir_.path());
      std::filesystem::copy(saved.path() + "/cache", dir_.path());
      code = InChild([&] {
        LastGood::Options dying = options();
        size_t count = 0;
        dying.before_step = [&](std::string_view step) {
          if (count++ < steps.size()) return 0;
          WriteFile(saved.path() + "/step", step);
          _exit(1);
        };
        const std::unique_ptr<LastGood> files = Open(dying);
        _exit(Start(*files).ok() && write(*files).ok() ? 0 : 2);
        return 2;
      });
      EXPECT_NE(code, 2);
      steps.push_back(code == 1 ? ReadFile(saved.path() + "/step") : "end");
      SCOPED_TRACE(steps.back());
      check(code == 0);
    }
    return steps;
  }

  CachedMirror mirror_;
};

TEST_F(CacheAppendTest, AChangeCostsAFewTimesItsSizeHoweverLargeThePrefixIs) {
  for (const uint64_t keys : {1'000, 4'000}) {
    Fill(keys);
    mirror_.changed = ChangedKeys(mirror_.digest);
    mirror_.held_before = {{.keys = keys, .sample = std::vector<uint64_t>(kKeySampleMax, 1)}};
    const std::unique_ptr<LastGood> files = Begin();
    const std::string file = PathWith(".good");
    uint64_t changes = 0;
    while (PathWith(".good") == file) {
      ASSERT_LT(++changes, keys);
      ASSERT_EQ(Commit(*files, std::string(kValueBytes, 'w')), absl::OkStatus());
    }
    const uint64_t log_bytes = std::filesystem::file_size(ChangeLogPathOf(file));
    const uint64_t file_bytes = std::filesystem::file_size(PathWith(".good"));
    EXPECT_LT(log_bytes / changes, kValueBytes + 300);
    EXPECT_LT((log_bytes + file_bytes) / changes, 13 * kValueBytes);
    EXPECT_LE(log_bytes, file_bytes / 4);
  }
}

TEST_F(CacheAppendTest, RandomChangesOfSeveralProcessesAreReadBack) {
  const uint64_t seed = TestSeed();
  SCOPED_TRACE(testing::Message() << "HOLDFAST_SEED=" << seed);
  base::Rng rng(seed);
  std::unique_ptr<LastGood> files = Begin();
  int appended = 0;
  for (int round = 0; round < 300; ++round) {
    for (uint64_t left = 1 + rng.Below(4); left > 0; --left) {
      mirror_.Change({.key = fmt::format("/config/{:06}", rng.Below(250)),
                      .value = std::string(rng.Below(4) * kValueBytes, 'r'),
                      .expires = static_cast<int64_t>(rng.Below(2)),
                      .metadata = std::string(rng.Below(2), 'm')});
    }
    if (rng.Below(10) == 0) {
      files = Open();
      ASSERT_TRUE(files->Load(nullptr).ok());
    }
    ASSERT_EQ(Save(*files, mirror_), absl::OkStatus());
    const Loaded loaded = Cached();
    ASSERT_EQ(DigestOf(loaded), mirror_.digest);
    ASSERT_TRUE(std::ranges::is_sorted(loaded.entries.ToEntries(), {}, &Entry::key));
    ASSERT_EQ(loaded.info.revision, mirror_.revision);
    ASSERT_THAT(loaded.passed_over, IsEmpty());
    appended += loaded.step > 0 ? 1 : 0;
  }
  EXPECT_GT(appended, 200);
  EXPECT_THAT(FilesWith(dir_.path(), ".good"), SizeIs(3));
  EXPECT_LE(FilesWith(dir_.path(), ".changes").size(), 3U);
}

TEST_F(CacheAppendTest, EndingAtAnyStepLosesNoAcknowledgedWriteAndNoServedRevocation) {
  // The large value is too much for the change log, so it needs a new cache file.
  for (const std::string& value : {std::string("small"), std::string(100 * kValueBytes, 'L')}) {
    for (const bool is_journaled : {false, true}) {
      mirror_.is_journaled = is_journaled;
      std::filesystem::remove_all(dir_.path());
      Begin({"one", "two"});
      const auto check = [&](bool is_complete) {
        const std::string cached = FirstValue(Cached());
        EXPECT_TRUE(cached == value.substr(0, 8) ||
                    (cached == "two" && !is_complete && !is_journaled));
        EXPECT_THAT(Cached().passed_over, IsEmpty());
      };
      const auto steps =
          EndAtEachStep([&](LastGood& files) { return Commit(files, value); }, check);
      EXPECT_THAT(steps, testing::Contains(value == "small" ? "sync log" : "rename"));
    }
  }
}

TEST_F(CacheAppendTest, EndingAtAnyStepInProbationLeadsBackToTheGoodStep) {
  Begin({"one", "good"});
  const auto write = [&](LastGood& files) {
    absl::Status status = files.NoteTrial(
        {{"/config/000000", protocol::DigestOfContent("/config/000000", "bad")}}, std::nullopt);
    status.Update(Commit(files, "bad", /*on_trial=*/true));
    for (uint64_t other = 1; other <= 3; ++other) {
      mirror_.Put(other, "harmless");
      status.Update(Save(files, mirror_, /*on_trial=*/true));
    }
    return status;
  };
  const auto check = [&](bool) {
    EXPECT_EQ(FirstValue(Cached()), "good");
    EXPECT_TRUE(Cached().good);
  };
  EXPECT_THAT(EndAtEachStep(write, check), SizeIs(9));
  // Once good data has replaced the bad steps, they are no fallback, even without their crash.
  const std::unique_ptr<LastGood> successor = Open();
  ASSERT_TRUE(Start(*successor).ok());
  ASSERT_EQ(Commit(*successor, "repaired"), absl::OkStatus());
  ASSERT_EQ(successor->ForgetSuspects(), absl::OkStatus());
  const auto older = Open()->Load([](const Loaded& data) {
    return FirstValue(data) == "repaired" ? absl::InvalidArgumentError("no") : absl::OkStatus();
  });
  EXPECT_EQ(FirstValue(older.value()), "good");
}

TEST_F(CacheAppendTest, AStepIsGoodOnlyOnceItIsMarked) {
  Begin();
  const auto write = [&](LastGood& files) {
    absl::Status status = Commit(files, "proven", /*on_trial=*/true);
    const uint64_t proven = mirror_.revision;
    status.Update(files.MarkGood(proven));
    status.Update(Commit(files, "unproven", /*on_trial=*/true));
    status.Update(files.MarkGood(proven));
    return status;
  };
  std::vector<std::string> values;
  const auto steps = EndAtEachStep(write, [&](bool) { values.push_back(FirstValue(Cached())); });
  EXPECT_THAT(steps, ElementsAre("append", "sync log", "mark", "append", "sync log", "end"));
  EXPECT_THAT(values,
              ElementsAre("vvvvvvvv", "vvvvvvvv", "vvvvvvvv", "proven", "proven", "proven"));
}

TEST_F(CacheAppendTest, AnUnprovenFileStaysWhileItHasTheNewestGoodStep) {
  ASSERT_EQ(Save(*Open(), mirror_, /*on_trial=*/true), absl::OkStatus());
  const std::unique_ptr<LastGood> files = Open();
  ASSERT_EQ(Commit(*files, "good"), absl::OkStatus());
  for (int i = 0; i < 4; ++i)
    ASSERT_EQ(Commit(*files, std::string(100 * kValueBytes, 'L'), true), absl::OkStatus());
  const auto good = Open()->Load(
      [](const Loaded& data) { return data.good ? absl::OkStatus() : absl::AbortedError("no"); });
  EXPECT_EQ(FirstValue(good.value()), "good");
}

TEST_F(CacheAppendTest, ATornOrDamagedLogGivesAnEarlierStepWithItsAgeAndIsReplaced) {
  std::map<std::string, absl::Duration> ages;  // By the digest of each version.
  {
    const std::unique_ptr<LastGood> files = Begin();
    for (int minutes = 3; minutes > 0; --minutes) {
      ages[mirror_.digest.ToBytes()] = absl::Minutes(minutes);
      machine_.Advance(absl::Minutes(1));
      ASSERT_EQ(Commit(*files, std::to_string(minutes)), absl::OkStatus());
      ASSERT_EQ(files->NoteClaim(InfoAt(mirror_.revision)), absl::OkStatus());
    }
  }
  const std::string path = PathWith(".changes");
  const std::string whole = ReadFile(path);
  for (size_t at = 0; at < whole.size(); ++at) {
    std::string flipped = whole;
    flipped[at] = static_cast<char>(flipped[at] ^ (1 << (at % 8)));
    // After a power cut, a tail that was not written yet may read as zeros.
    const std::string zeroed = whole.substr(0, at) + std::string(whole.size() - at, '\0');
    for (const std::string& bytes : {whole.substr(0, at), zeroed, flipped}) {
      if (bytes == whole) continue;
      WriteFile(path, bytes);
      const Loaded loaded = Open()->Load(nullptr).value();
      const auto intact = std::ranges::mismatch(bytes, whole).in1 - bytes.begin();
      ASSERT_EQ(loaded.step, intact * 3 / std::ssize(whole)) << at;
      ASSERT_GE(AgeOf(loaded.info.claim), ages.at(DigestOf(loaded).ToBytes())) << at;
    }
  }
  WriteFile(path, whole + whole.substr(0, 20));
  const std::unique_ptr<LastGood> files = Open();
  ASSERT_EQ(files->Load(nullptr)->step, 3U);
  ASSERT_EQ(Commit(*files, "next"), absl::OkStatus());
  EXPECT_EQ(FirstValue(Cached()), "next");
}

TEST_F(CacheAppendTest, TheJournalReplacesATornTailButAFailClosedPrefixRefusesDamage) {
  mirror_.is_journaled = true;
  Begin({"one", "two", ""});
  LastGood::Options closed = options();
  closed.newest_only = true;
  const std::string path = PathWith(".changes");
  std::string whole = ReadFile(path);
  for (size_t length = 0; length < whole.size(); ++length) {
    WriteFile(path, whole.substr(0, length));
    ASSERT_EQ(FirstValue(Open(closed)->Load(nullptr).value()), "none") << length;
  }
  whole[30] ^= 1;
  WriteFile(path, whole);
  EXPECT_TRUE(absl::IsNotFound(Open(closed)->Load(nullptr).status()));
  EXPECT_THAT(Cached().passed_over, ElementsAre(HasSubstr("change log is damaged")));
}

TEST_F(CacheAppendTest, AFailedAppendIsRepeatedAndAFailedSyncNeedsANewFile) {
  std::string failing_step;
  LastGood::Options failing = options();
  failing.before_step = [&](std::string_view step) { return step == failing_step ? ENOSPC : 0; };
  const std::unique_ptr<LastGood> files = Open(failing);
  ASSERT_EQ(Save(*files, mirror_), absl::OkStatus());
  for (const auto& [step, file] : {std::pair("append", 1U), {"sync log", 2U}}) {
    failing_step = step;
    EXPECT_TRUE(absl::IsResourceExhausted(Commit(*files, step)));
    failing_step.clear();
    ASSERT_EQ(Save(*files, mirror_), absl::OkStatus());
    EXPECT_EQ(FirstValue(Cached()), step);
    EXPECT_EQ(Cached().generation, file);
  }
}

TEST_F(CacheAppendTest, AWriterThatIsSuspendedAtAnyStepUndoesNoStepOfAnother) {
  const std::unique_ptr<LastGood> other = Begin();
  for (const std::string& value : {std::string("small"), std::string(100 * kValueBytes, 'L')}) {
    size_t count = 0;
    for (size_t suspended_at = 1; count + 1 >= suspended_at; ++suspended_at) {
      LastGood::Options suspended = options();
      count = 0;
      suspended.before_step = [&](std::string_view step) {
        if (++count != suspended_at) return 0;
        mirror_.Put(0, "newer");
        EXPECT_TRUE(absl::IsAborted(Save(*other, mirror_))) << step;
        machine_.Advance(WriteTurn::kPatience);
        EXPECT_EQ(Save(*other, mirror_), absl::OkStatus()) << step;
        return 0;
      };
      const std::unique_ptr<LastGood> files = Open(suspended);
      ASSERT_TRUE(files->Load(nullptr).ok());
      mirror_.Put(0, value);
      CachedMirror own = mirror_;
      const absl::Status resumed = Save(*files, own);
      ASSERT_TRUE(resumed.ok() || absl::IsAborted(resumed)) << resumed;
      // The other process takes the lock again, and catches up if it has not written.
      ASSERT_EQ(DigestOf(Cached()), mirror_.digest) << suspended_at;
      ASSERT_EQ(Save(*other, mirror_), absl::OkStatus());
    }
    EXPECT_GE(count, 2U);
  }
}

TEST_F(CacheAppendTest, ProcessesWithTheSameChangesAppendEachOnce) {
  std::unique_ptr<LastGood> a = Begin();
  std::unique_ptr<LastGood> b = Open();
  ASSERT_TRUE(b->Load(nullptr).ok());
  for (uint32_t step = 1; step <= 4; ++step) {
    mirror_.Put(step, "changed");
    CachedMirror same = mirror_;
    ASSERT_EQ(Save(*a, mirror_), absl::OkStatus());
    ASSERT_EQ(Save(*b, same), absl::OkStatus());
    EXPECT_EQ(Cached().step, step);
    a.swap(b);
  }
}

TEST_F(CacheAppendTest, AProcessThatClosesWritesNoLargeFileOverAnotherOnesRecentStep) {
  const std::unique_ptr<LastGood> writer = Begin();
  const std::unique_ptr<LastGood> closing = Open();
  ASSERT_TRUE(closing->Load(nullptr).ok());
  mirror_.Put(0, "written");
  CachedMirror ahead = mirror_;
  ASSERT_EQ(Save(*writer, mirror_), absl::OkStatus());
  ahead.Put(0, "ahead");
  ahead.urgency = Urgency::kLastChance;
  EXPECT_TRUE(absl::IsAborted(Save(*closing, ahead)));
  machine_.Advance(absl::Seconds(3));
  ASSERT_EQ(Save(*closing, ahead), absl::OkStatus());
  EXPECT_EQ(FirstValue(Cached()), "ahead");
}

TEST_F(CacheAppendTest, TheCacheFileNeverGetsTheAgeOfAStep) {
  const std::unique_ptr<LastGood> files = Begin();
  // The second step has the records of the cache file again.
  for (const char* const value : {"new", ""}) {
    machine_.Advance(absl::Minutes(1));
    mirror_.Put(999, value);
    ASSERT_EQ(Save(*files, mirror_), absl::OkStatus());
    machine_.Advance(absl::Minutes(1));
    ASSERT_EQ(files->NoteClaim(InfoAt(mirror_.revision)), absl::OkStatus());
    EXPECT_LT(AgeOf(Cached().info.claim), absl::Seconds(1));
  }
  std::filesystem::remove(PathWith(".changes"));
  EXPECT_GE(AgeOf(Cached().info.claim), absl::Minutes(4));
}

TEST_F(CacheAppendTest, AStepKeepsARevocationThatTheJournalHasLost) {
  mirror_.is_journaled = true;
  const std::unique_ptr<LastGood> files = Begin({"revoked"});
  std::filesystem::remove(PathWith(".journal"));
  EXPECT_EQ(Confirm(*files), absl::OkStatus());
  EXPECT_EQ(FirstValue(Cached()), "revoked");
  // The next change is only in the journal, which now begins at the step.
  ASSERT_EQ(files->NoteChange(mirror_.Put(0, "")), absl::OkStatus());
  EXPECT_EQ(Cached().step, 1U);
  EXPECT_EQ(FirstValue(Cached()), "none");
}

TEST_F(CacheAppendTest, AFileWithOlderDataIsReplaced) {
  mirror_.is_journaled = true;
  const std::unique_ptr<LastGood> files = Begin();
  mirror_.Put(1, "first");
  CachedMirror lagging = mirror_;
  lagging.changed = ChangedKeys(lagging.digest);  // So it has to write a new file.
  ASSERT_EQ(Commit(*files, "second"), absl::OkStatus());
  ASSERT_EQ(Commit(*files, "revoked"), absl::OkStatus());
  ASSERT_EQ(Confirm(*files), absl::OkStatus());
  // Without the change log, the lagging process cannot tell that the cache is ahead of it.
  ASSERT_EQ(Cached().step, 2U);
  std::filesystem::remove(PathWith(".changes"));
  std::filesystem::remove(PathWith(".journal"));
  machine_.Advance(WriteTurn::kPatience);
  ASSERT_EQ(Save(*Open(), lagging), absl::OkStatus());
  ASSERT_NE(FirstValue(Cached()), "revoked");
  ExpectRepair(*files, "revoked");
}

TEST_F(CacheAppendTest, RootGivesItsFilesToTheServiceThatOwnsTheCache) {
  if (geteuid() != 0) GTEST_SKIP() << "needs root";
  constexpr uid_t kService = 1234;
  const auto owners = [this] {
    std::set<uid_t> found;
    for (const auto& file : std::filesystem::directory_iterator(dir_.path())) {
      struct stat info = {};
      if (lstat(file.path().c_str(), &info) == 0) found.insert(info.st_uid);
    }
    return found;
  };
  ASSERT_EQ(chown(dir_.path().c_str(), kService, kService), 0);
  mirror_.is_journaled = true;
  Begin();
  EXPECT_EQ(owners(), std::set<uid_t>{0}) << "the directory's owner has never had this data";

  for (const auto& file : std::filesystem::directory_iterator(dir_.path())) {
    if (file.path().extension() != ".lock") std::filesystem::remove(file.path());
  }
  ASSERT_EQ(chown(PathWith(".lock").c_str(), kService, kService), 0);
  const std::unique_ptr<LastGood> files = Begin({"revoked"});
  ASSERT_EQ(Confirm(*files), absl::OkStatus());
  EXPECT_EQ(owners(), std::set<uid_t>{kService});
}

TEST_F(CacheAppendTest, AJournalThatRootHasLeftIsReplaced) {
  // Root may read any file, so this thread acts as another user.
  constexpr uid_t kNobody = 65534;
  const uid_t user = geteuid() == 0 ? kNobody : geteuid();
  ASSERT_EQ(chown(dir_.path().c_str(), user, static_cast<gid_t>(-1)), 0);
  const int before = setfsuid(user);
  const absl::Cleanup restore = [before] { setfsuid(before); };
  mirror_.is_journaled = true;
  const std::unique_ptr<LastGood> files = Begin({"revoked"});
  ASSERT_EQ(Confirm(*files), absl::OkStatus());
  WriteFile(PathWith(".journal"), "");
  std::filesystem::permissions(PathWith(".journal"), std::filesystem::perms::none);
  ASSERT_FALSE(Open()->Load(nullptr).ok());
  ExpectRepair(*files, "revoked");
  EXPECT_EQ(FirstValue(Cached()), "revoked");
}

TEST_F(CacheAppendTest, AnUnprovenStepBeforeATruncatedRecordIsWrittenAsAFile) {
  ASSERT_EQ(Commit(*Begin(), "new", /*on_trial=*/true), absl::OkStatus());
  WriteFile(PathWith(".changes"), ReadFile(PathWith(".changes")) + "abc");
  const std::unique_ptr<LastGood> files = Open();
  ASSERT_EQ(files->Load(nullptr)->step, 1U);
  ExpectRepair(*files, "new");
}

TEST_F(CacheAppendTest, TheLogOfARemovedFileDoesNotApplyToItsSuccessor) {
  const CachedMirror first = mirror_;
  Begin({"stale"});
  std::filesystem::remove(PathWith(".good"));
  machine_.Advance(absl::Seconds(1));
  mirror_ = first;
  const std::unique_ptr<LastGood> files = Begin();
  EXPECT_EQ(DigestOf(Cached()), first.digest);
  ASSERT_EQ(Commit(*files, "current"), absl::OkStatus());
  EXPECT_EQ(FirstValue(Cached()), "current");
  ASSERT_EQ(files->RemoveAll(), absl::OkStatus());
  EXPECT_THAT(FilesWith(dir_.path(), ".0000"), IsEmpty());
}

TEST_F(CacheAppendTest, DataFromBeforeTheClockWasSetHasTheAgeOfTheLastDatedStep) {
  Begin();
  machine_.Advance(absl::Hours(24));
  ASSERT_EQ(Commit(*Open(), "dated"), absl::OkStatus());
  for (const std::string& value : {std::string("small"), std::string(100 * kValueBytes, 'L')}) {
    machine_.Reboot(absl::Minutes(1));
    machine_.wall.synchronized = false;
    ASSERT_EQ(Commit(*Open(), value), absl::OkStatus());
    machine_.Reboot(absl::Minutes(1));
    machine_.wall.synchronized = true;
    EXPECT_GE(AgeOf(Cached().info.claim), absl::Minutes(value == "small" ? 2 : 4));
    EXPECT_LT(AgeOf(Cached().info.claim), absl::Minutes(5));
  }
}

TEST_F(CacheAppendTest, AStepHasTheRememberedSnapshotsAndTheRecordsOfLiveValues) {
  mirror_.held_before = {{.keys = 1, .sample = {5}}};
  const std::unique_ptr<LastGood> files = Begin({"one"});
  mirror_.held_before.front().ago = absl::Hours(1);
  mirror_.held_before.push_back({.keys = 2, .sample = {6, 7}, .trusted = true});
  ASSERT_EQ(Commit(*files, "two"), absl::OkStatus());
  const std::vector<SnapshotSummary> held = Cached().info.held_before;
  ASSERT_THAT(held, SizeIs(2));
  EXPECT_THAT(held[0].sample, ElementsAre(5));
  EXPECT_GE(held[0].ago, absl::Hours(1));
  EXPECT_THAT(held[1].sample, ElementsAre(6, 7));
  std::vector<std::string> values;
  for (const Entry& record : files->RecordsOf({7, 9}, "/config/000000"))
    values.push_back(record.value.substr(0, 3));
  EXPECT_THAT(values, ElementsAre("two", "one", "vvv"));
}

TEST_F(CacheAppendTest, HoldfastctlShowsExportsAndVerifiesTheSteps) {
  const std::unique_ptr<LastGood> files = Begin({"good"});
  ASSERT_EQ(Commit(*files, "new", /*on_trial=*/true), absl::OkStatus());
  std::istringstream in;
  std::ostringstream out;
  const auto run = [&](auto command) {
    out.str("");
    ctl::CacheArgs args;
    args.dir = dir_.path();
    return command(ctl::Common(), args, machine_.surroundings(), ctl::Io{in, out, out});
  };
  ASSERT_EQ(run(ctl::CacheShow), ctl::kOk);
  EXPECT_THAT(out.str(), testing::ContainsRegex("1 +unproven +202 .*\n.* 1 +good +201 "));
  ASSERT_EQ(run(ctl::CacheExport), ctl::kOk);
  EXPECT_THAT(out.str(), HasSubstr("\"bmV3\""));  // "new" in base64.
  EXPECT_EQ(run(ctl::CacheVerify), ctl::kOk);
  std::string log = ReadFile(PathWith(".changes"));
  log[30] ^= 1;
  WriteFile(PathWith(".changes"), log);
  EXPECT_EQ(run(ctl::CacheVerify), ctl::kRefused);
  EXPECT_EQ(run(ctl::CacheExport), ctl::kOk);
}

TEST(ChangedKeysTest, BeginsAnewAfterAGapOrBeyondItsLimit) {
  const auto step = [](uint64_t from, uint64_t to, const std::string& key) {
    ChangedKeys changed({from, 0}, {to, 0});
    changed.Add(key);
    return changed;
  };
  ChangedKeys changed = step(1, 2, "a");
  changed.Extend(step(2, 3, "b"));
  EXPECT_EQ(changed.before().low, 1U);
  EXPECT_THAT(changed.keys(), ElementsAre("a", "b"));
  changed.Extend(step(4, 5, "c"));
  EXPECT_EQ(changed.before().low, 4U);
  EXPECT_THAT(changed.keys(), ElementsAre("c"));
  for (const uint64_t from : {5, 6})
    changed.Extend(step(from, from + 1, std::string(ChangedKeys::kBytesMax / 2 + from, 'k')));
  EXPECT_EQ(changed.before().low, 7U);
  EXPECT_THAT(changed.keys(), IsEmpty());
}

}  // namespace
}  // namespace holdfast::internal
