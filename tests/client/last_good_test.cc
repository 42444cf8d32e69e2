// The copies on disk: whatever happens to the process, the disk or the clock, what is read back is
// a whole generation that was once written, and its age is never too small. Drills 4, 5, 8, 14.
#include "client/disk/last_good.h"

#include <fcntl.h>
#include <sys/mman.h>
#include <sys/resource.h>
#include <sys/stat.h>

#include <algorithm>
#include <atomic>
#include <set>

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include "absl/time/clock.h"
#include "base/frames.h"
#include "base/rng.h"
#include "base/strings.h"
#include "client/disk/cache_directory.h"
#include "client/disk/generation_file.h"
#include "client/disk/stored_claim.h"
#include "client/mirror/cache_listing.h"
#include "tests/client/cache_fixture.h"
#include "tests/client/last_good_fixture.h"
#include "tests/seed.h"

namespace holdfast::internal::last_good_test {
namespace {

namespace fs = test::fs;
using test::CacheTest;
using test::FilesWith;
using test::InChild;
using test::ReadFile;
using test::Records;
using test::WriteFile;
using testing::ElementsAre;
using testing::HasSubstr;
using testing::IsEmpty;
using testing::SizeIs;

// ------------------------------------------------------------------------- what is written is read

TEST_F(LastGoodTest, WhatWasWrittenIsReadBackWithItsAge) {
  WriteTwo();
  machine_.Advance(absl::Seconds(30));
  const auto loaded = Load();
  ASSERT_TRUE(loaded.ok()) << loaded.status();
  EXPECT_EQ(RecordsOf(*loaded), kNew);
  EXPECT_EQ(loaded->entries.ToEntries().at(0).mod_revision, 20U);
  EXPECT_EQ(loaded->entries.ToEntries().at(0).create_revision, 1U);
  EXPECT_EQ(loaded->entries.ToEntries().at(0).version, 3U);
  EXPECT_EQ(loaded->info.store.cluster_id, 7U);
  EXPECT_EQ(loaded->info.store.incarnation, 9U);
  EXPECT_EQ(loaded->info.revision, 20U);
  EXPECT_EQ(loaded->generation, 2U);
  EXPECT_TRUE(loaded->good);
  EXPECT_EQ(loaded->info.claim.source, Source::kDisk);
  EXPECT_EQ(loaded->info.claim.proof, Proof::kProven);
  EXPECT_GE(AgeOf(loaded->info.claim), absl::Seconds(30));
  EXPECT_LT(AgeOf(loaded->info.claim), absl::Seconds(31));
  EXPECT_THAT(loaded->passed_over, IsEmpty());
}

TEST_F(LastGoodTest, AnEmptyPrefixIsACopyToo) {
  {
    auto last_good = Open();
    ASSERT_TRUE(Write(*last_good, {}, InfoAt(10)).ok());
  }
  const auto loaded = Load();
  ASSERT_TRUE(loaded.ok()) << loaded.status();
  EXPECT_TRUE(loaded->entries.empty());
  EXPECT_EQ(loaded->info.revision, 10U);
}

TEST_F(LastGoodTest, ManyBlocksAreReadBackInOrder) {
  Records many;
  for (int i = 0; i < 3000; ++i) {
    many["/config/" + std::to_string(i)] = std::string(static_cast<size_t>(i % 700), 'v');
  }
  many["/config/large"] = std::string(3 * kGenerationBlockBytes, 'x');
  {
    auto last_good = Open();
    ASSERT_TRUE(Write(*last_good, many, InfoAt(10)).ok());
  }
  const auto loaded = Load();
  ASSERT_TRUE(loaded.ok()) << loaded.status();
  EXPECT_EQ(RecordsOf(*loaded), many);
}

TEST_F(LastGoodTest, NothingThereIsNotFound) {
  const auto loaded = Load();
  EXPECT_TRUE(absl::IsNotFound(loaded.status())) << loaded.status();
}

TEST_F(LastGoodTest, FilesAreForThisUserAlone) {
  const mode_t mask = umask(0);
  LastGood::Options deep = options();
  deep.dir += "/made/for/it";
  auto last_good = CacheTest::Open(deep);
  ASSERT_TRUE(Write(*last_good, kOld, InfoAt(10)).ok());
  ASSERT_TRUE(last_good->NoteClaim(InfoAt(10)).ok());
  umask(mask);
  struct stat info;
  ASSERT_EQ(stat((dir_.path() + "/made").c_str(), &info), 0);
  EXPECT_EQ(info.st_mode & 0777, 0700U);
  const std::vector<std::string> files = FilesWith(deep.dir, "");
  EXPECT_THAT(files, SizeIs(4));  // generation, log, lock, trial
  for (const std::string& name : files) {
    ASSERT_EQ(stat((deep.dir + "/" + name).c_str(), &info), 0);
    EXPECT_EQ(info.st_mode & 0777, 0600U) << name;
  }
}

TEST_F(LastGoodTest, PrefixesShareADirectory) {
  LastGood::Options other = options();
  other.prefix = "/config";  // a name much like the other's
  {
    auto a = Open();
    auto b = CacheTest::Open(other);
    ASSERT_TRUE(Write(*a, kOld, InfoAt(10)).ok());
    ASSERT_TRUE(Write(*b, kNew, InfoAt(20)).ok());
  }
  EXPECT_EQ(RecordsOf(*Load()), kOld);
  EXPECT_EQ(RecordsOf(*CacheTest::Open(other)->Load(nullptr)), kNew);
}

TEST_F(LastGoodTest, NamesAreBoundedAndTellPrefixesApart) {
  std::set<std::string> stems;
  const std::vector<std::string> prefixes = {"",
                                             "/",
                                             "//",
                                             "/a/b",
                                             "/a_b",
                                             "/a/b/",
                                             std::string(5000, 'x'),
                                             std::string(5001, 'x'),
                                             "..",
                                             "./",
                                             std::string("\0", 1),
                                             "\xff\xfe"};
  for (const std::string& prefix : prefixes) {
    const std::string stem = CacheStem(prefix);
    EXPECT_LE(stem.size(), 57U);
    EXPECT_EQ(stem.find_first_of("./"), std::string::npos) << stem;
    stems.insert(stem);
  }
  EXPECT_EQ(stems.size(), prefixes.size());
  EXPECT_THAT(CacheStem("/config/edge/"), testing::StartsWith("config_edge-"));
}

TEST_F(LastGoodTest, KeysOutOfOrderOrOfAnotherPrefixAreRefused) {
  auto last_good = Open();
  EXPECT_TRUE(absl::IsInvalidArgument(Write(*last_good, {{"/other", "1"}}, InfoAt(10))));
  const auto twice = [](RecordVisitor visit) {
    if (visit({.key = "/config/a"})) visit({.key = "/config/a"});
  };
  EXPECT_TRUE(absl::IsInvalidArgument(WriteScan(*last_good, twice, InfoAt(10))));
  EXPECT_THAT(Generations(), IsEmpty());
}

// ----------------------------------------------------------------------------------------- damage

TEST_F(LastGoodTest, NoFlippedBitIsEverRead) {
  WriteTwo();
  const std::string sound = ReadFile(Newest());
  ASSERT_LT(sound.size(), 1000U);
  for (size_t bit = 0; bit < 8 * sound.size(); ++bit) {
    std::string flipped = sound;
    flipped[bit / 8] = static_cast<char>(flipped[bit / 8] ^ (1 << (bit % 8)));
    WriteFile(Newest(), flipped);
    ASSERT_FALSE(ReadGenerationContent(Newest(), true).ok()) << "bit " << bit;
    if (bit % 61 != 0) continue;
    const auto loaded = Load();
    ASSERT_TRUE(loaded.ok()) << "bit " << bit << ": " << loaded.status();
    ASSERT_EQ(RecordsOf(*loaded), kOld);
    ASSERT_THAT(loaded->passed_over, SizeIs(1));
  }
  EXPECT_THAT(Generations(), SizeIs(2)) << "a reader removes nothing";
}

TEST_F(LastGoodTest, NoCutOffFileIsEverRead) {
  WriteTwo();
  const std::string sound = ReadFile(Newest());
  for (size_t length = 0; length < sound.size(); ++length) {
    WriteFile(Newest(), sound.substr(0, length));
    const auto loaded = Load();
    ASSERT_TRUE(loaded.ok()) << loaded.status();
    ASSERT_EQ(RecordsOf(*loaded), kOld) << "cut to " << length;
  }
  WriteFile(Newest(), sound + '\0');
  EXPECT_EQ(RecordsOf(*Load()), kOld) << "something follows the end";
  WriteFile(Newest(), sound);
  EXPECT_EQ(RecordsOf(*Load()), kNew);
}

TEST_F(LastGoodTest, NoRandomDamageIsEverRead) {
  WriteTwo();
  const std::string sound = ReadFile(Newest());
  const uint64_t seed = TestSeed();
  SCOPED_TRACE(testing::Message() << "HOLDFAST_SEED=" << seed);
  base::Rng rng(seed);
  for (int i = 0; i < 5000; ++i) {
    std::string bytes = sound;
    for (uint64_t n = 1 + rng.Below(8); n > 0; --n) {
      const size_t at = rng.Below(bytes.size());
      switch (rng.Below(3)) {
        case 0:
          bytes[at] = static_cast<char>(rng.Next());
          break;
        case 1:
          bytes.erase(at, 1 + rng.Below(40));
          break;
        default:
          bytes.insert(at, bytes.substr(rng.Below(bytes.size()), rng.Below(60)));
      }
      if (bytes.empty()) bytes = "x";
    }
    if (bytes == sound) continue;
    WriteFile(Newest(), bytes);
    ASSERT_FALSE(ReadGenerationContent(Newest(), true).ok()) << "round " << i;
  }
}

// Every block sound by itself, and yet not the file that was written.
TEST_F(LastGoodTest, SoundBlocksOfAnotherFileAreNotRead) {
  WriteTwo();
  const std::vector<std::string> names = Generations();
  const auto frames = [&](const std::string& name) {
    const std::string bytes = ReadFile(dir_.path() + "/" + name);
    base::FrameReader reader(base::SourceOf(bytes));
    std::vector<std::string> all;
    std::string frame;
    while (*reader.Next(&frame)) all.push_back(frame);
    return all;
  };
  const std::vector<std::string> old = frames(names[0]), now = frames(names[1]);
  ASSERT_THAT(now, SizeIs(3));
  for (const std::vector<std::string>& mixed :
       {std::vector{now[0], old[1], now[2]}, std::vector{old[0], now[1], now[2]},
        std::vector{now[0], now[2]}, std::vector{now[0], now[1], now[1], now[2]},
        std::vector{now[0], now[1], old[2]}, std::vector{now[1], now[0], now[2]},
        std::vector{now[0], now[1], now[2], now[2]}}) {
    std::string bytes;
    base::FrameWriter writer([&](std::string_view piece) {
      bytes += piece;
      return absl::OkStatus();
    });
    for (const std::string& frame : mixed) ASSERT_TRUE(writer.Write(frame).ok());
    WriteFile(Newest(), bytes);
    EXPECT_FALSE(ReadGenerationContent(Newest(), true).ok());
    EXPECT_EQ(RecordsOf(*Load()), kOld);
  }
}

TEST_F(LastGoodTest, ACopyUnderAnothersNameIsNotRead) {
  WriteTwo();
  const std::string sound = ReadFile(Newest());
  LastGood::Options other = options();
  other.prefix = "/other/";
  WriteFile(dir_.path() + "/" + CacheStem("/other/") + ".v3.000000000005.good", sound);
  const auto loaded = CacheTest::Open(other)->Load(nullptr);
  EXPECT_TRUE(absl::IsNotFound(loaded.status()));
  EXPECT_THAT(std::string(base::Message(loaded.status())), HasSubstr("to the prefix /config/"));
  WriteFile(dir_.path() + "/" + CacheStem(kPrefix) + ".v3.000000000009.good", sound);
  EXPECT_EQ(Load()->generation, 2U);
}

TEST_F(LastGoodTest, AFileOfALaterFormatIsPassedOverAndNeverRemoved) {
  WriteTwo();
  std::string later;
  base::FrameWriter writer([&](std::string_view piece) {
    later += piece;
    return absl::OkStatus();
  });
  std::string header = "last-good";
  base::AppendBigEndian32(header, kGenerationFormatWithAttributes + 1);
  ASSERT_TRUE(writer.Write(header + "whatever").ok());
  const std::string path = dir_.path() + "/" + CacheStem(kPrefix) + ".v3.000000000003.good";
  WriteFile(path, later);
  const auto loaded = Load();
  ASSERT_TRUE(loaded.ok());
  EXPECT_EQ(RecordsOf(*loaded), kNew);
  EXPECT_THAT(loaded->passed_over, ElementsAre(HasSubstr("a later version wrote it")));
  auto last_good = Open();
  for (uint64_t r = 30; r < 40; ++r) ASSERT_TRUE(Write(*last_good, kNew, InfoAt(r)).ok());
  EXPECT_EQ(ReadFile(path), later);
  EXPECT_THAT(Generations(), SizeIs(4));
}

TEST_F(LastGoodTest, WhatIsNoFileIsPassedOver) {
  WriteTwo();
  const std::string stem = dir_.path() + "/" + CacheStem(kPrefix) + ".v3";
  fs::create_directory(stem + ".000000000007.good");
  ASSERT_EQ(mkfifo((stem + ".000000000008.good").c_str(), 0600), 0);
  fs::create_symlink("/nowhere", stem + ".000000000009.good");
  EXPECT_EQ(RecordsOf(*Load()), kNew);
}

TEST_F(LastGoodTest, DamagedFilesPushNoGoodOneOut) {
  {
    auto last_good = Open();
    for (uint64_t r = 1; r <= 3; ++r) ASSERT_TRUE(Write(*last_good, kOld, InfoAt(r)).ok());
  }
  for (const std::string& name : Generations()) {
    if (name.find("001.good") == std::string::npos) WriteFile(dir_.path() + "/" + name, "gone");
  }
  auto last_good = Open();
  ASSERT_TRUE(Write(*last_good, kNew, InfoAt(4)).ok());
  EXPECT_THAT(Generations(), SizeIs(4)) << "the two damaged ones are left for people to look at";
  const GenerationListing oldest = ListGenerations(dir_.path(), machine_.surroundings())->back();
  EXPECT_EQ(ReadGeneration(oldest, machine_.surroundings())->info.revision, 1U);
  for (uint64_t r = 5; r <= 6; ++r) ASSERT_TRUE(Write(*last_good, kNew, InfoAt(r)).ok());
  EXPECT_THAT(Generations(), SizeIs(3)) << "older than all that are kept";
}

// --------------------------------------------------------------------------------- ends and faults

// The process ends before each step of writing, one after the other.
TEST_F(LastGoodTest, EndingAtAnyStepOfWritingLosesNothing) {
  ASSERT_TRUE(Write(*Open(), kOld, InfoAt(10)).ok());
  std::vector<std::string> reached;
  int code = 1;
  for (int last = 1; code != 0; ++last) {
    ASSERT_LT(last, 100);
    code = InChild([&] {
      LastGood::Options dying = options();
      int step = 0;
      dying.before_step = [&](std::string_view) {
        if (++step == last) _exit(1);
        return 0;
      };
      auto last_good = CacheTest::Open(dying);
      return Write(*last_good, kNew, InfoAt(20)).ok() ? 0 : 2;
    });
    ASSERT_NE(code, 2);
    const auto loaded = Load();
    ASSERT_TRUE(loaded.ok()) << "step " << last << ": " << loaded.status();
    ASSERT_TRUE(RecordsOf(*loaded) == kOld || RecordsOf(*loaded) == kNew) << "step " << last;
    if (code == 0) {
      EXPECT_EQ(RecordsOf(*loaded), kNew);
    }
  }
  EXPECT_THAT(FilesWith(dir_.path(), ".part"), IsEmpty());
}

TEST_F(LastGoodTest, FailingAtAnyStepOfWritingLosesNothing) {
  ASSERT_TRUE(Write(*Open(), kOld, InfoAt(10)).ok());
  for (const int error : {ENOSPC, EIO, EROFS, EDQUOT}) {
    std::string at;
    LastGood::Options failing = options();
    failing.before_step = [&](std::string_view step) { return step == at ? error : 0; };
    auto last_good = CacheTest::Open(failing);
    for (const std::string step : {"create", "write", "sync", "rename", "sync directory"}) {
      at = step;
      const absl::Status status = Write(*last_good, kNew, InfoAt(20));
      const bool full = error == ENOSPC || error == EDQUOT;
      EXPECT_EQ(absl::IsResourceExhausted(status), full) << status;
      EXPECT_FALSE(status.ok());
      EXPECT_THAT(FilesWith(dir_.path(), ".part"), IsEmpty());
      // Not known to be on the disk is not the same as not there.
      if (step != "sync directory") {
        EXPECT_EQ(RecordsOf(*Load()), kOld) << step;
      }
    }
    at.clear();
    EXPECT_TRUE(Write(*last_good, kOld, InfoAt(30)).ok()) << "and it goes on when there is room";
  }
}

TEST_F(LastGoodTest, ARealFullDiskIsResourceExhausted) {
  ASSERT_TRUE(Write(*Open(), kOld, InfoAt(10)).ok());
  EXPECT_EQ(InChild([&] {
              auto last_good = Open();
              signal(SIGXFSZ, SIG_IGN);
              const rlimit limit = {.rlim_cur = 1 << 20, .rlim_max = 1 << 20};
              if (setrlimit(RLIMIT_FSIZE, &limit) != 0) return 2;
              const Records large = {{"/config/a", std::string(3 << 20, 'x')}};
              if (!absl::IsResourceExhausted(Write(*last_good, large, InfoAt(20)))) return 3;
              return RecordsOf(*last_good->Load(nullptr)) == kOld ? 0 : 4;
            }),
            0);
  EXPECT_THAT(FilesWith(dir_.path(), ".part"), IsEmpty());
}

TEST_F(LastGoodTest, ADirectoryThatCanOnlyBeReadIsRead) {
  if (geteuid() != 0) GTEST_SKIP() << "needs root to become somebody else";
  WriteTwo();
  constexpr uid_t kNobody = 65534;
  for (const auto& item : fs::directory_iterator(dir_.path())) {
    ASSERT_EQ(chown(item.path().c_str(), kNobody, kNobody), 0);
  }
  ASSERT_EQ(chmod(dir_.path().c_str(), 0555), 0);
  EXPECT_EQ(InChild([&] {
              if (setuid(kNobody) != 0) return 2;
              auto last_good = LastGood::Open(options());
              if (!last_good.ok()) return 3;
              const auto loaded = (*last_good)->Load(nullptr);
              if (!loaded.ok() || RecordsOf(*loaded) != kNew) return 4;
              if (!absl::IsPermissionDenied(Write(**last_good, kOld, InfoAt(30)))) return 5;
              const absl::Status noted = (*last_good)->NoteTrial({Put("/config/a", "3")}, {});
              return absl::IsPermissionDenied(noted) ? 0 : 6;
            }),
            0);
  EXPECT_EQ(InChild([&] {
              if (chmod(dir_.path().c_str(), 0) != 0 || setuid(kNobody) != 0) return 2;
              const auto last_good = LastGood::Open(options());
              return absl::IsPermissionDenied(last_good.status()) ? 0 : 3;
            }),
            0);
}

class KillTest : public LastGoodTest {};

// kill -9, a thousand times, whenever; on a machine that is busy with other things, as often as
// there is time for.
TEST_F(KillTest, AtAnyTimeNothingAcknowledgedIsLost) {
  struct Shared {
    std::atomic<uint64_t> begun = 0;
    std::atomic<uint64_t> done = 0;
  };
  void* memory =
      mmap(nullptr, sizeof(Shared), PROT_READ | PROT_WRITE, MAP_SHARED | MAP_ANONYMOUS, -1, 0);
  ASSERT_NE(memory, MAP_FAILED);
  auto* shared = new (memory) Shared;
  const uint64_t seed = TestSeed();
  SCOPED_TRACE(testing::Message() << "HOLDFAST_SEED=" << seed);
  base::Rng rng(seed);
  const auto records_of = [](uint64_t revision) {
    Records records;
    for (int i = 0; i < 20; ++i) {
      records["/config/" + std::to_string(i)] = std::string(500, static_cast<char>(revision));
    }
    return records;
  };
  const absl::Time enough = absl::Now() + absl::Seconds(60);
  int kills = 0;
  for (; kills < 1000 && (kills < 20 || absl::Now() < enough); ++kills) {
    const uint64_t before = shared->begun;
    const pid_t pid = fork();
    ASSERT_GE(pid, 0);
    if (pid == 0) {
      auto last_good = Open();
      for (;;) {
        const uint64_t revision = ++shared->begun;
        if (!Write(*last_good, records_of(revision), InfoAt(revision)).ok()) _exit(1);
        if (!last_good->NoteClaim(InfoAt(revision)).ok()) _exit(1);
        shared->done = revision;
      }
    }
    // Mostly within the first few writes, wherever they are.
    while (shared->begun == before) sched_yield();
    for (uint64_t spin = rng.Below(200'000); spin > 0; --spin)
      std::atomic_signal_fence(std::memory_order_seq_cst);
    kill(pid, SIGKILL);
    int status = 0;
    ASSERT_EQ(waitpid(pid, &status, 0), pid);
    ASSERT_TRUE(WIFSIGNALED(status)) << "the child failed by itself";
    const auto loaded = Load();
    if (shared->done == 0 && !loaded.ok()) continue;  // nothing was ever acknowledged
    ASSERT_TRUE(loaded.ok()) << loaded.status();
    ASSERT_GE(loaded->info.revision, shared->done);
    ASSERT_LE(loaded->info.revision, shared->begun);
    ASSERT_EQ(RecordsOf(*loaded), records_of(loaded->info.revision));
    ASSERT_THAT(loaded->passed_over, IsEmpty());
  }
  {
    auto last_good = Open();
    ASSERT_TRUE(last_good->Load(nullptr).ok());
    ASSERT_TRUE(Write(*last_good, kNew, InfoAt(shared->begun + 1)).ok());
  }
  EXPECT_THAT(Open()->Crashes(), IsEmpty());
  EXPECT_LE(FilesWith(dir_.path(), "").size(), 7U)
      << "piled up: " << testing::PrintToString(FilesWith(dir_.path(), ""));
  EXPECT_GT(shared->done, 0U);
  RecordProperty("kills", kills);
  munmap(memory, sizeof(Shared));
}

// ------------------------------------------------------------------------------ pruning and
// sharing

TEST_F(LastGoodTest, KeepsThree) {
  auto last_good = Open();
  for (uint64_t r = 1; r <= 5; ++r) ASSERT_TRUE(Write(*last_good, kOld, InfoAt(r)).ok());
  EXPECT_THAT(Generations(),
              ElementsAre(HasSubstr("003.good"), HasSubstr("004.good"), HasSubstr("005.good")));
}

// A change every second, and a probation of sixty: one of them must get through it.
TEST_F(LastGoodTest, WhereDataChangesAllTheTimeTheGoodOneStillMovesOn) {
  for (const int keep : {1, 2, 3, 5}) {
    LastGood::Options few = options();
    few.keep_generations = keep;
    few.prefix = "/" + std::to_string(keep);
    auto last_good = CacheTest::Open(few);
    ASSERT_TRUE(Write(*last_good, {}, InfoAt(1)).ok());
    uint64_t good = 1;
    for (uint64_t r = 2; r <= 300; ++r) {
      ASSERT_TRUE(Write(*last_good, {}, InfoAt(r), true).ok());
      if (r > 60) {
        ASSERT_TRUE(last_good->MarkGood(r - 60).ok());
      }
      const auto all = ListGenerations(dir_.path(), machine_.surroundings());
      size_t here = 0;
      for (const GenerationListing& one : *all) {
        if (one.prefix != few.prefix) continue;
        ++here;
        if (one.good) good = std::max(good, one.info.revision);
      }
      ASSERT_LE(here, static_cast<size_t>(std::max(keep, 3)));
      ASSERT_GE(good + 125, r);
    }
    // A last one that is good at once leaves no more than asked for.
    ASSERT_TRUE(Write(*last_good, {}, InfoAt(301)).ok());
    EXPECT_EQ(FilesWith(dir_.path(), CacheStem(few.prefix) + ".v3.").size(), 2U * keep)
        << "each with its log";
  }
}

TEST_F(LastGoodTest, OneThatNobodyWillProveDoesNotTakeTheRoom) {
  ASSERT_TRUE(Write(*Open(), kOld, InfoAt(1)).ok());
  ASSERT_TRUE(Write(*Open(), kOld, InfoAt(2), true).ok());
  auto last_good = Open();
  ASSERT_EQ(last_good
                ->Load([](const Loaded& candidate) {
                  return candidate.good ? absl::OkStatus() : absl::AbortedError("no");
                })
                ->info.revision,
            1U);
  for (uint64_t r = 3; r <= 6; ++r) ASSERT_TRUE(Write(*last_good, kOld, InfoAt(r), true).ok());
  EXPECT_THAT(Generations(), ElementsAre(HasSubstr("001.good"), HasSubstr("003.unproven"),
                                         HasSubstr("006.unproven")));
  ASSERT_TRUE(last_good->MarkGood(5).ok());
  ASSERT_TRUE(Write(*last_good, kOld, InfoAt(7), true).ok());
  EXPECT_THAT(Generations(), ElementsAre(HasSubstr("003.good"), HasSubstr("006.unproven"),
                                         HasSubstr("007.unproven")));
}

TEST_F(LastGoodTest, AProcessThatLagsDoesNotReplaceNewerData) {
  const GenerationInfo lagging = InfoAt(10);
  machine_.Advance(absl::Seconds(1));
  ASSERT_TRUE(Write(*Open(), kNew, InfoAt(20)).ok());
  auto late = Open();
  EXPECT_TRUE(absl::IsAlreadyExists(Write(*late, kOld, lagging)));
  EXPECT_EQ(RecordsOf(*Load()), kNew);
}

TEST_F(LastGoodTest, AProcessThatHasRejectedNewerDataReplacesIt) {
  GenerationInfo rejecting = InfoAt(10);
  rejecting.received_revision = 20;
  machine_.Advance(absl::Seconds(1));
  ASSERT_TRUE(Write(*Open(), kNew, InfoAt(20)).ok());
  ASSERT_TRUE(Write(*Open(), kOld, rejecting).ok());
  EXPECT_EQ(RecordsOf(*Load()), kOld);
}

TEST_F(LastGoodTest, ARevisionThatTheStoreHasLostIsReplaced) {
  ASSERT_TRUE(Write(*Open(), kNew, InfoAt(20)).ok());
  machine_.Advance(absl::Seconds(1));
  ASSERT_TRUE(Write(*Open(), kOld, InfoAt(10)).ok());
  EXPECT_EQ(RecordsOf(*Load()), kOld);
}

TEST_F(LastGoodTest, AKilledWritersPartIsFreeAtOnce) {
  EXPECT_EQ(InChild([&] {
              LastGood::Options dying = options();
              dying.before_step = [](std::string_view step) {
                return step == "rename" ? kill(getpid(), SIGKILL) : 0;
              };
              return Write(*CacheTest::Open(dying), kOld, InfoAt(10)).ok() ? 1 : 2;
            }),
            -SIGKILL);
  auto last_good = Open();
  ASSERT_TRUE(Write(*last_good, kNew, InfoAt(20), false, Urgency::kNormal).ok());
  EXPECT_EQ(Load()->info.revision, 20U);
}

TEST_F(LastGoodTest, AClaimIsNotGivenToAGenerationThatAnotherWrote) {
  ASSERT_TRUE(Write(*Open(), kOld, InfoAt(10)).ok());
  auto b = Open();
  ASSERT_TRUE(b->Load(nullptr).ok());
  {
    auto a = Open();
    ASSERT_TRUE(Write(*a, kNew, InfoAt(20)).ok());
    ASSERT_TRUE(a->NoteClaim(InfoAt(20)).ok());
  }
  machine_.Advance(absl::Minutes(1));
  ASSERT_TRUE(b->NoteClaim(InfoAt(10)).ok());
  EXPECT_GE(AgeOf(Load()->info.claim), absl::Minutes(1));
  EXPECT_EQ(Load()->info.revision, 20U);
}

TEST_F(LastGoodTest, TwoProcessesAtOnce) {
  std::vector<pid_t> children;
  for (int child = 0; child < 2; ++child) {
    const pid_t pid = fork();
    ASSERT_GE(pid, 0);
    if (pid != 0) {
      children.push_back(pid);
      continue;
    }
    for (uint64_t r = 1; r <= 100; ++r) {
      auto last_good = Open();
      const Records all = {{"/config/a", std::to_string(r)}, {"/config/b", std::to_string(r)}};
      const absl::Status written = Write(*last_good, all, InfoAt(r), r % 2 == 0);
      if (absl::IsAborted(written)) continue;  // The other one was faster.
      if (!written.ok()) _exit(1);
      if (!last_good->MarkGood(r).ok()) _exit(2);
      const auto loaded = last_good->Load(nullptr);
      if (loaded.ok()) {
        Records read = RecordsOf(*loaded);
        if (read["/config/a"] != read["/config/b"]) _exit(3);
      } else if (r > 1) {
        _exit(4);
      }
    }
    _exit(0);
  }
  for (const pid_t pid : children) {
    int status = 0;
    ASSERT_EQ(waitpid(pid, &status, 0), pid);
    EXPECT_TRUE(WIFEXITED(status));
    EXPECT_EQ(WEXITSTATUS(status), 0);
  }
  EXPECT_LE(Generations().size(), 4U);
}

// ------------------------------------------------------------------------------------- listing

TEST_F(LastGoodTest, ListingSaysWhatIsThereAndChangesNothing) {
  WriteTwo();
  WriteFile(Newest(), ReadFile(Newest()).substr(0, 300));
  EXPECT_EQ(InChild([&] {
              auto last_good = Open();
              _exit(Write(*last_good, kNew, InfoAt(30), true).ok() ? 3 : 1);
              return 0;
            }),
            3);
  const std::vector<std::string> before = FilesWith(dir_.path(), "");
  const auto all = ListGenerations(dir_.path(), machine_.surroundings());
  ASSERT_TRUE(all.ok());
  ASSERT_THAT(*all, SizeIs(3));
  EXPECT_TRUE((*all)[0].health.ok());
  EXPECT_FALSE((*all)[0].good);
  EXPECT_EQ((*all)[0].crashes, 1);
  EXPECT_EQ((*all)[0].records, 2U);
  EXPECT_EQ((*all)[0].prefix, "/config/");
  EXPECT_TRUE(absl::IsDataLoss((*all)[1].health)) << (*all)[1].health;
  EXPECT_EQ((*all)[1].info.revision, 20U) << "its header can be read";
  EXPECT_TRUE((*all)[2].good);
  EXPECT_EQ(FilesWith(dir_.path(), ""), before);
}

}  // namespace
}  // namespace holdfast::internal::last_good_test
