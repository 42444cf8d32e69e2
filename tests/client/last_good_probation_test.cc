// Which cache file a process starts from after a crash in probation.
#include "client/disk/last_good.h"

#include <fcntl.h>
#include <sys/stat.h>

#include <algorithm>

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include "absl/time/clock.h"
#include "base/frames.h"
#include "base/rng.h"
#include "base/strings.h"
#include "client/disk/cache_directory.h"
#include "client/disk/generation_file.h"
#include "client/disk/stored_claim.h"
#include "client/mirror/mirror_impl.h"
#include "tests/client/cache_fixture.h"
#include "tests/client/last_good_fixture.h"
#include "tests/seed.h"

namespace holdfast::internal::last_good_test {
namespace {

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

class TrialTest : public LastGoodTest {
 protected:
  // Chooses a file as a mirror does, and sets `crashes_` to the crashes on it.
  absl::StatusOr<Loaded> Choose(LastGood& files) {
    const Policy policy = Policy::FailStatic();
    Quarantine quarantine(&policy);
    quarantine.AddCrashes(files.Crashes(), machine_.wall.now, {});
    return LoadBestCacheFile(
        files, [&](const Loaded& file) { return crashes_ = quarantine.CrashesOn(file, {}); },
        [](const Loaded&) { return absl::OkStatus(); });
  }
  absl::StatusOr<Loaded> Load() { return Choose(*Open()); }

  std::vector<Suspect> Suspects() {
    std::vector<Suspect> suspects;
    for (const DeadTrial& crash : Open()->Crashes())
      suspects.insert(suspects.end(), crash.trial.changes.begin(), crash.trial.changes.end());
    return suspects;
  }

  int crashes_ = 0;

  // A process that loads, does something, and dies of it.
  void Crash(const std::function<void(LastGood&)>& then) {
    ASSERT_EQ(InChild([&] {
                auto last_good = Open();
                (void)Choose(*last_good);
                then(*last_good);
                _exit(3);  // nothing is taken back
                return 0;
              }),
              3);
  }
};

TEST_F(TrialTest, ACrashOnTrialMakesItsChangesSuspect) {
  WriteTwo();
  Crash([&](LastGood& it) {
    it.NoteTrial({Put("/config/a", "3"), {"/config/c", {}}}, {}).IgnoreError();
  });
  for (int start = 0; start < 3; ++start) {
    const auto loaded = Load();
    ASSERT_TRUE(loaded.ok());
    EXPECT_EQ(RecordsOf(*loaded), kNew) << "which was good, and is without them";
    EXPECT_THAT(Suspects(), ElementsAre(Put("/config/a", "3"), Suspect{"/config/c", {}}));
    EXPECT_EQ(crashes_, 0);
  }
  ASSERT_TRUE(Open()->ForgetSuspects().ok());
  EXPECT_THAT(Suspects(), IsEmpty());
}

TEST_F(TrialTest, TheLastTrialReplacesTheOneBefore) {
  Crash([&](LastGood& it) {
    it.NoteTrial({Put("/config/a", "3")}, {}).IgnoreError();
    it.NoteTrial({}, {}).IgnoreError();
  });
  Crash([&](LastGood& it) {
    for (int i = 0; i < 5; ++i)
      it.NoteTrial({Put("/config/a", std::to_string(i))}, {}).IgnoreError();
  });
  ASSERT_TRUE(Write(*Open(), kOld, InfoAt(10)).ok());
  EXPECT_THAT(Suspects(), ElementsAre(Put("/config/a", "4")));
}

TEST_F(TrialTest, TooManyChangesAreNamedByTheirSet) {
  WriteTwo();
  const protocol::RecordDigest set{.low = 4, .high = 5};
  Crash([&](LastGood& it) { it.NoteTrial({}, set).IgnoreError(); });
  EXPECT_EQ(Open()->Crashes().at(0).trial.set, set);
  std::vector<Suspect> many(60'000, Put("/config/a", "3"));
  EXPECT_TRUE(absl::IsInvalidArgument(Open()->NoteTrial(many, {})));
}

TEST_F(TrialTest, AGenerationOnTrialIsPassedOverAfterACrash) {
  WriteTwo();
  const Records bad = {{"/config/a", "bad"}, {"/config/c", ""}};
  Crash([&](LastGood& it) {
    it.NoteTrial({Put("/config/a", "bad")}, {}).IgnoreError();
    Write(it, bad, InfoAt(30), true).IgnoreError();
  });
  const auto loaded = Load();
  ASSERT_TRUE(loaded.ok());
  EXPECT_EQ(RecordsOf(*loaded), kNew);
  EXPECT_THAT(loaded->passed_over, ElementsAre(HasSubstr("crashed while it was in probation")));
  EXPECT_THAT(Suspects(), ElementsAre(Put("/config/a", "bad")));
  // A second crash, with nothing on trial, does not go back further.
  Crash([](LastGood&) {});
  EXPECT_EQ(RecordsOf(*Load()), kNew);
}

// Whenever it ends: either the new generation cannot be found, or it is found to be on trial.
TEST_F(TrialTest, EndingAtAnyStepOfWritingOnTrialIsACrashOnTrial) {
  WriteTwo();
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
      // Each attempt has other records, because a crash blames every file that has the same ones.
      return Write(*last_good, {{"/config/a", std::to_string(last)}}, InfoAt(30), true).ok() ? 0
                                                                                             : 2;
    });
    ASSERT_NE(code, 2);
    EXPECT_EQ(Load()->info.revision, code == 0 ? 30U : 20U) << "step " << last;
  }
}

TEST_F(TrialTest, ACrashGoesBackToTheLastGoodFileAndNoFurther) {
  ASSERT_TRUE(Write(*Open(), kOld, InfoAt(10)).ok());
  // An orderly end leaves this one unproven, and not suspect.
  ASSERT_TRUE(Write(*Open(), kNew, InfoAt(20), true).ok());
  Crash([&](LastGood& it) { Write(it, {{"/config/z", "z"}}, InfoAt(30), true).IgnoreError(); });
  EXPECT_EQ(RecordsOf(*Load()), kOld);
  Crash([](LastGood&) {});  // and this was good
  EXPECT_EQ(RecordsOf(*Load()), kOld);
}

TEST_F(TrialTest, AnOrderlyEndIsNoCrash) {
  WriteTwo();
  {
    auto last_good = Open();
    ASSERT_TRUE(last_good->NoteTrial({Put("/config/a", "3")}, {}).ok());
    ASSERT_TRUE(Write(*last_good, kOld, InfoAt(30), true).ok());
  }
  const auto loaded = Load();
  EXPECT_EQ(loaded->info.revision, 30U);
  EXPECT_FALSE(loaded->good);
  EXPECT_THAT(Suspects(), IsEmpty());
  EXPECT_THAT(FilesWith(dir_.path(), ".trial"), IsEmpty());
}

TEST_F(TrialTest, WhatIsOnTrialInALivingProcessIsNotSuspect) {
  WriteTwo();
  auto alive = Open();
  ASSERT_TRUE(alive->NoteTrial({Put("/config/a", "3")}, {}).ok());
  ASSERT_TRUE(Write(*alive, kOld, InfoAt(30), true).ok());
  auto loaded = Load();
  EXPECT_EQ(loaded->info.revision, 30U);
  EXPECT_THAT(Suspects(), IsEmpty());
  // The other process loads what is unproven, and dies: that is its own trial.
  Crash([](LastGood&) {});
  EXPECT_EQ(Load()->info.revision, 20U);
  ASSERT_TRUE(alive->MarkGood(30).ok());
  EXPECT_EQ(Load()->info.revision, 30U) << "proven since, as a whole";
}

TEST_F(TrialTest, MarkedGoodIsGoodAfterACrash) {
  WriteTwo();
  Crash([&](LastGood& it) {
    Write(it, kOld, InfoAt(30), true).IgnoreError();
    it.MarkGood(29).IgnoreError();  // of nothing
  });
  EXPECT_EQ(Load()->info.revision, 20U);
  Crash([&](LastGood& it) {
    Write(it, kOld, InfoAt(31), true).IgnoreError();
    it.MarkGood(35).IgnoreError();
  });
  EXPECT_EQ(Load()->info.revision, 31U);
  EXPECT_TRUE(Load()->good);
}

TEST_F(TrialTest, MarkGoodIsOfThisIncarnationOnly) {
  auto last_good = Open();
  ASSERT_TRUE(Write(*last_good, kOld, InfoAt(100), true).ok());
  GenerationInfo restored = InfoAt(30);
  restored.store.incarnation = 10;
  ASSERT_TRUE(Write(*last_good, kNew, restored, true).ok());
  ASSERT_TRUE(last_good->MarkGood(100).ok());
  EXPECT_THAT(FilesWith(dir_.path(), ".good"), ElementsAre(HasSubstr("002.good")));
}

TEST_F(TrialTest, TheOnlyCopyIsOfferedAfterACrashWithAWarning) {
  const Records bad = {{"/config/a", "bad"}};
  Crash([&](LastGood& it) {
    it.NoteTrial({Put("/config/a", "bad"), Put("/config/b", "worse")}, {}).IgnoreError();
    Write(it, bad, InfoAt(30), true).IgnoreError();
  });
  EXPECT_EQ(RecordsOf(*Load()), bad);
  EXPECT_EQ(crashes_, 1);
}

TEST_F(TrialTest, EachCrashOnTheOnlyCopyIsCounted) {
  Crash([&](LastGood& it) { Write(it, kOld, InfoAt(30), true).IgnoreError(); });
  for (int crashes = 1; crashes < 30; ++crashes) {
    ASSERT_TRUE(Load().ok());
    EXPECT_EQ(crashes_, std::min(crashes, 16));
    Crash([](LastGood&) {});
  }
  EXPECT_LE(FilesWith(dir_.path(), ".trial").size(), 17U) << "they are bounded";
}

TEST_F(TrialTest, AfterACrashOnTheLastResortTheNextIsTried) {
  Crash([&](LastGood& it) {
    Write(it, {{"/config/a", "harmless"}}, InfoAt(20), true).IgnoreError();
    Write(it, {{"/config/a", "harmless"}, {"/config/b", "bad"}}, InfoAt(30), true).IgnoreError();
    it.NoteTrial({Put("/config/a", "harmless"), Put("/config/b", "bad")}, {}).IgnoreError();
  });
  EXPECT_EQ(Load()->info.revision, 30U);
  Crash([](LastGood&) {});
  EXPECT_EQ(Load()->info.revision, 20U);
}

TEST_F(TrialTest, AGenerationThatHoldsASuspectIsPassedOverWhoeverWroteIt) {
  WriteTwo();
  auto writer = Open();
  ASSERT_TRUE(Write(*writer, {{"/config/a", "bad"}}, InfoAt(30)).ok());
  Crash([&](LastGood& it) { it.NoteTrial({Put("/config/a", "bad")}, {}).IgnoreError(); });
  EXPECT_EQ(Load()->info.revision, 20U);
  // Of a whole set likewise.
  ASSERT_TRUE(writer->ForgetSuspects().ok());
  EXPECT_EQ(Load()->info.revision, 30U);
  Crash([&](LastGood& it) {
    it.NoteTrial({}, protocol::DigestOfContent("/config/a", "bad")).IgnoreError();
  });
  EXPECT_EQ(Load()->info.revision, 20U);
}

TEST_F(TrialTest, AFileThatCausedACrashIsRemovedWhenItsQuarantineEnds) {
  Crash([&](LastGood& it) {
    Write(it, {{"/config/a", "bad"}}, InfoAt(20), true).IgnoreError();
    it.NoteTrial({Put("/config/a", "bad")}, {}).IgnoreError();
  });
  auto writer = Open();
  ASSERT_TRUE(Write(*writer, {{"/config/a", "repaired"}}, InfoAt(30)).ok());
  ASSERT_TRUE(writer->ForgetSuspects().ok());
  Crash([&](LastGood& it) { it.NoteTrial({Put("/config/a", "repaired")}, {}).IgnoreError(); });
  EXPECT_EQ(Load()->info.revision, 30U);
}

TEST_F(TrialTest, ACandidateMayBeRejected) {
  WriteTwo();
  std::vector<uint64_t> asked;
  auto last_good = Open();
  const auto loaded = last_good->Load([&](const Loaded& candidate) {
    asked.push_back(candidate.info.revision);
    return candidate.info.revision == 20 ? absl::InvalidArgumentError("no parse")
                                         : absl::OkStatus();
  });
  EXPECT_THAT(asked, ElementsAre(20, 10));
  EXPECT_EQ(RecordsOf(*loaded), kOld);
  EXPECT_THAT(loaded->passed_over, ElementsAre(HasSubstr("no parse")));
}

TEST_F(TrialTest, ADamagedTrialIsTheOneBeforeOrNone) {
  WriteTwo();
  Crash([&](LastGood& it) {
    it.NoteTrial({Put("/config/a", "3")}, {}).IgnoreError();
    it.NoteTrial({Put("/config/a", "4")}, {}).IgnoreError();
  });
  const std::string path = dir_.path() + "/" + FilesWith(dir_.path(), ".trial").at(0);
  const std::string sound = ReadFile(path);
  base::Rng rng(TestSeed());
  const size_t slot = sound.find(std::string("\0\0\0\0\0\0\0\2", 8), 1 << 20) - 8;
  for (size_t bit = 0; bit < 8 * 60; ++bit) {
    std::string flipped = sound;
    flipped[slot + bit / 8] = static_cast<char>(flipped[slot + bit / 8] ^ (1 << (bit % 8)));
    WriteFile(path, flipped);
    const auto loaded = Load();
    ASSERT_TRUE(loaded.ok());
    ASSERT_THAT(Suspects(), SizeIs(1));
    ASSERT_TRUE(Suspects()[0] == Put("/config/a", "3") || Suspects()[0] == Put("/config/a", "4"));
  }
}

TEST_F(TrialTest, ATrialIsNotedInAChildOfItsOwn) {
  WriteTwo();
  auto parent = Open();
  ASSERT_TRUE(parent->NoteTrial({Put("/config/a", "parent")}, {}).ok());
  ASSERT_TRUE(Write(*parent, kOld, InfoAt(30)).ok());
  EXPECT_EQ(InChild([&] {
              if (!parent->NoteTrial({Put("/config/a", "child")}, {}).ok()) return 1;
              if (!Write(*parent, kNew, InfoAt(40)).ok()) return 2;
              return 3;
            }),
            3);
  const auto loaded = Load();
  EXPECT_EQ(loaded->info.revision, 40U);
  EXPECT_THAT(Suspects(), ElementsAre(Put("/config/a", "child")));
}

}  // namespace
}  // namespace holdfast::internal::last_good_test
