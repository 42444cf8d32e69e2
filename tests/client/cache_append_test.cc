// The log of the disk cache: a change costs about its own size, and the guarantees of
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
#include "client/disk/cache_directory.h"
#include "client/disk/changed_keys.h"
#include "client/disk/generation_file.h"
#include "client/disk/last_good.h"
#include "client/disk/write_turn.h"
#include "client/versions/store_records.h"
#include "ctl/clients/cache_command.h"
#include "tests/client/cache_log_fixture.h"
#include "tests/seed.h"

namespace holdfast::internal {
namespace {

using test::FilesWith;
using test::ReadFile;
using test::WriteFile;
using testing::ElementsAre;
using testing::HasSubstr;
using testing::IsEmpty;
using testing::SizeIs;

using CacheAppendTest = test::CacheLogTest;
using test::CachedMirror;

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
    const uint64_t log_bytes = std::filesystem::file_size(file.substr(0, file.rfind('.')) + ".log");
    const uint64_t file_bytes = std::filesystem::file_size(PathWith(".good"));
    EXPECT_LT(log_bytes / changes, kValueBytes + 400);
    EXPECT_LT((log_bytes + file_bytes) / changes, 16 * kValueBytes);
    EXPECT_LE(log_bytes, file_bytes / 4 + 100) << "two small records follow the last step";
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
  EXPECT_LE(FilesWith(dir_.path(), ".log").size(), 3U);
}

TEST_F(CacheAppendTest, EndingAtAnyStepLosesNoAcknowledgedWriteAndNoServedRevocation) {
  // The large value is too much for the log, so it needs a new cache file.
  for (const std::string& value : {std::string("small"), std::string(100 * kValueBytes, 'L')}) {
    for (const bool may_revoke : {false, true}) {
      mirror_.may_revoke = may_revoke;
      std::filesystem::remove_all(dir_.path());
      Begin({"one", "two"});
      int ends = 0;  // The first one comes before the change is logged and served.
      const auto check = [&](bool is_complete) {
        const std::string cached = FirstValue(Cached());
        EXPECT_TRUE(cached == value.substr(0, 8) ||
                    (cached == "two" && !is_complete && (!may_revoke || ++ends == 1)));
        EXPECT_THAT(Cached().passed_over, IsEmpty());
      };
      const auto steps =
          EndAtEachStep([&](LastGood& files) { return Commit(files, value); }, check);
      EXPECT_THAT(steps, testing::Contains(value == "small" || may_revoke ? "sync log" : "rename"));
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

TEST_F(CacheAppendTest, ATornOrDamagedLogGivesAnEarlierStepWithItsAge) {
  std::map<std::string, absl::Duration> ages;  // By the digest of each version.
  std::vector<uint64_t> ends;                  // Of the steps in the log.
  {
    LastGood::Options measuring = options();
    measuring.before_step = [&](std::string_view step) {
      if (step == "sync log") ends.push_back(std::filesystem::file_size(PathWith(".log")));
      return 0;
    };
    const std::unique_ptr<LastGood> files = Open(measuring);
    ASSERT_EQ(Save(*files, mirror_), absl::OkStatus());
    for (int minutes = 3; minutes > 0; --minutes) {
      ages[mirror_.digest.ToBytes()] = absl::Minutes(minutes);
      machine_.Advance(absl::Minutes(1));
      ASSERT_EQ(Commit(*files, std::to_string(minutes)), absl::OkStatus());
      ASSERT_EQ(files->NoteClaim(InfoAt(mirror_.revision)), absl::OkStatus());
    }
    ages[mirror_.digest.ToBytes()] = absl::ZeroDuration();
  }
  const std::string path = PathWith(".log");
  const std::string whole = ReadFile(path);
  for (size_t at = 0; at < whole.size(); ++at) {
    std::string flipped = whole;
    flipped[at] = static_cast<char>(flipped[at] ^ (1 << (at % 8)));
    // After a power cut, a tail that was not written yet may read as zeros.
    const std::string zeroed = whole.substr(0, at) + std::string(whole.size() - at, '\0');
    for (const std::string& bytes : {whole.substr(0, at), zeroed, flipped}) {
      WriteFile(path, bytes);
      const Loaded loaded = Open()->Load(nullptr).value();
      const uint64_t intact = std::ranges::mismatch(bytes, whole).in1 - bytes.begin();
      ASSERT_GE(loaded.step, std::ranges::upper_bound(ends, intact) - ends.begin()) << at;
      ASSERT_GE(AgeOf(loaded.info.claim), ages.at(DigestOf(loaded).ToBytes())) << at;
    }
  }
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
        machine_.Advance(absl::Milliseconds(1));
        mirror_.Put(0, "newer");
        const absl::Status first = Save(*other, mirror_);
        EXPECT_TRUE(first.ok() || absl::IsAborted(first)) << step;
        machine_.Advance(WriteTurn::kPatience);
        EXPECT_EQ(Save(*other, mirror_), absl::OkStatus()) << step;
        return 0;
      };
      const std::unique_ptr<LastGood> files = Open(suspended);
      ASSERT_TRUE(files->Load(nullptr).ok());
      mirror_.Put(0, value);
      CachedMirror own = mirror_;
      const absl::Status resumed = Save(*files, own);
      ASSERT_TRUE(resumed.ok() || absl::IsAborted(resumed) || absl::IsAlreadyExists(resumed))
          << resumed;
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

TEST_F(CacheAppendTest, AProcessThatClosesContinuesFromTheStepOfAnother) {
  const std::unique_ptr<LastGood> writer = Begin();
  const std::unique_ptr<LastGood> closing = Open();
  ASSERT_TRUE(closing->Load(nullptr).ok());
  mirror_.Put(0, "written");
  CachedMirror ahead = mirror_;
  ASSERT_EQ(Save(*writer, mirror_), absl::OkStatus());
  ahead.Put(0, "ahead");
  EXPECT_TRUE(absl::IsAborted(Save(*closing, ahead)));
  ahead.urgency = Urgency::kLastChance;
  ASSERT_EQ(Save(*closing, ahead), absl::OkStatus());
  EXPECT_EQ(FirstValue(Cached()), "ahead");
  EXPECT_THAT(Generations(), SizeIs(1));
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
  std::filesystem::remove(PathWith(".log"));
  EXPECT_GE(AgeOf(Cached().info.claim), absl::Minutes(4));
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
  mirror_.may_revoke = true;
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

TEST_F(CacheAppendTest, ALogThatRootHasLeftIsReplaced) {
  // Root may read any file, so this thread acts as another user.
  constexpr uid_t kNobody = 65534;
  const uid_t user = geteuid() == 0 ? kNobody : geteuid();
  ASSERT_EQ(chown(dir_.path().c_str(), user, static_cast<gid_t>(-1)), 0);
  const int before = setfsuid(user);
  const absl::Cleanup restore = [before] { setfsuid(before); };
  mirror_.may_revoke = true;
  const std::unique_ptr<LastGood> files = Begin({"revoked"});
  ASSERT_EQ(Confirm(*files), absl::OkStatus());
  const std::string log = PathWith(".log");
  std::filesystem::remove(log);
  WriteFile(log, "");
  std::filesystem::permissions(log, std::filesystem::perms::none);
  ASSERT_FALSE(Open()->Load(nullptr).ok());
  ExpectRepair(*files, "revoked");
  EXPECT_EQ(FirstValue(Cached()), "revoked");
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
  std::string log = ReadFile(PathWith(".log"));
  log[log.find("new")] ^= 1;
  WriteFile(PathWith(".log"), log);
  EXPECT_EQ(run(ctl::CacheVerify), ctl::kRefused);
  EXPECT_EQ(run(ctl::CacheExport), ctl::kOk);
}

TEST(ChangedKeysTest, BeginsAnewAfterAGapOrBeyondItsLimit) {
  const auto step = [](uint64_t from, uint64_t to, const std::string& key) {
    ChangedKeys changed({from, 0}, from, {to, 0});
    changed.Add(key);
    return changed;
  };
  ChangedKeys changed = step(1, 2, "a");
  changed.Extend(step(2, 3, "b"));
  EXPECT_EQ(changed.before().low, 1U);
  EXPECT_EQ(changed.since(), 1U);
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
