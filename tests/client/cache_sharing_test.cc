// Processes that share a cache directory: they do not repeat each other's work, and one that is
// suspended at any step of a write neither stops the others nor undoes their work when it resumes.
// Each LastGood stands for a process, and a suspended one runs the others in its `before_step`.
#include <fcntl.h>
#include <sys/file.h>

#include <string>
#include <string_view>
#include <vector>

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include "client/disk/cache_directory.h"
#include "client/disk/last_good.h"
#include "client/disk/write_turn.h"
#include "tests/client/cache_fixture.h"

namespace holdfast::internal {
namespace {

using test::FilesWith;
using test::Records;
using testing::IsEmpty;
using testing::SizeIs;

class CacheSharingTest : public test::CacheTest {
 protected:
  static Records At(uint64_t revision) { return {{"/config/a", std::to_string(revision)}}; }
  absl::Status Offer(LastGood& process, uint64_t revision, bool on_trial = false) const {
    return Write(process, At(revision), InfoAt(revision), on_trial, Urgency::kNormal);
  }
  Loaded Cached() const { return Open()->Load(nullptr).value(); }
  // Takes the lock for good, as a suspended process does.
  Fd HoldLock() const {
    Fd fd = OpenFile(dir_.path() + "/" + CacheStem(kPrefix) + ".lock", O_RDWR | O_CREAT).value();
    CHECK(flock(fd.get(), LOCK_EX | LOCK_NB) == 0);
    return fd;
  }
};

TEST_F(CacheSharingTest, WhoeverHasAChangeFirstWritesItAndTheOtherDoesNot) {
  auto a = Open();
  auto b = Open();
  for (uint64_t revision = 1; revision <= 4; ++revision) {
    ASSERT_EQ(Offer(*a, revision), absl::OkStatus());
    ASSERT_EQ(Offer(*b, revision), absl::OkStatus());
    EXPECT_EQ(Cached().info.revision, revision);
    EXPECT_EQ(Cached().generation, revision);
    a.swap(b);
  }
}

TEST_F(CacheSharingTest, AProcessLeavesABusyPrefixToTheOneThatKeepsWritingIt) {
  auto a = Open();
  auto b = Open();
  ASSERT_EQ(Offer(*b, 1), absl::OkStatus());
  for (uint64_t revision = 2; revision <= 40; revision += 2) {
    machine_.Advance(absl::Seconds(1));
    ASSERT_EQ(Offer(*a, revision), absl::OkStatus());
    ASSERT_TRUE(absl::IsAborted(Offer(*b, revision + 1)));
  }
  machine_.Advance(WriteTurn::kPatience);
  ASSERT_EQ(Offer(*b, 41), absl::OkStatus());
  EXPECT_EQ(Cached().info.revision, 41U);
}

TEST_F(CacheSharingTest, ALockThatIsNeverReleasedDelaysOnlyTheFirstWrite) {
  const Fd lock = HoldLock();
  auto process = Open();
  EXPECT_TRUE(absl::IsAborted(Offer(*process, 1)));
  machine_.Advance(WriteTurn::kPatience);
  EXPECT_EQ(Offer(*process, 1), absl::OkStatus());
  EXPECT_EQ(Offer(*process, 2), absl::OkStatus());
  EXPECT_EQ(Write(*Open(), At(3), InfoAt(3), false, Urgency::kLastChance), absl::OkStatus());
  EXPECT_EQ(Cached().info.revision, 3U);
}

TEST_F(CacheSharingTest, AProcessWaitsForASlowWriterWhileItsFileGrows) {
  const Fd lock = HoldLock();
  auto process = Open();
  for (size_t bytes = 1; bytes <= 3; ++bytes) {
    test::WriteFile(dir_.path() + "/" + CacheStem(kPrefix) + ".v3.part-1", std::string(bytes, 'x'));
    EXPECT_TRUE(absl::IsAborted(Offer(*process, 1)));
    machine_.Advance(WriteTurn::kPatience);
  }
  EXPECT_EQ(Offer(*process, 1), absl::OkStatus());
}

TEST_F(CacheSharingTest, AWriterThatIsSuspendedAtAnyStepStopsNobodyAndUndoesNothing) {
  std::vector<std::string> steps;
  for (size_t suspended_at = 1; suspended_at == steps.size() + 1; ++suspended_at) {
    const uint64_t revision = 10 * suspended_at;
    auto other = Open();
    ASSERT_EQ(Offer(*other, revision), absl::OkStatus());
    LastGood::Options suspended = options();
    size_t count = 0;
    suspended.before_step = [&](std::string_view step) {
      if (++count != suspended_at) return 0;
      steps.emplace_back(step);
      EXPECT_TRUE(absl::IsAborted(Offer(*other, revision + 2))) << step;
      machine_.Advance(WriteTurn::kPatience);
      EXPECT_EQ(Offer(*other, revision + 2), absl::OkStatus()) << step;
      return 0;
    };
    const absl::Status resumed = Offer(*Open(suspended), revision + 1);
    ASSERT_TRUE(resumed.ok() || absl::IsAborted(resumed)) << resumed;
    if (steps.size() < suspended_at) break;
    EXPECT_EQ(Cached().info.revision, revision + 2) << steps.back();
    EXPECT_THAT(FilesWith(dir_.path(), ".part"), IsEmpty()) << steps.back();
  }
  EXPECT_THAT(steps,
              testing::IsSupersetOf({"create", "write", "sync", "rename", "sync directory"}));
}

TEST_F(CacheSharingTest, AProcessKeepsTheAgeAndTheProbationOfWhatAnotherHasWritten) {
  auto b = Open();
  ASSERT_EQ(Offer(*Open(), 10, /*on_trial=*/true), absl::OkStatus());
  ASSERT_EQ(Offer(*b, 10, /*on_trial=*/true), absl::OkStatus());
  EXPECT_FALSE(Cached().good);
  machine_.Advance(absl::Minutes(1));
  ASSERT_EQ(b->NoteClaim(InfoAt(10)), absl::OkStatus());
  ASSERT_EQ(b->MarkGood(10), absl::OkStatus());
  EXPECT_LT(AgeOf(Cached().info.claim), absl::Seconds(1));
  EXPECT_TRUE(Cached().good);
  EXPECT_THAT(Generations(), SizeIs(1));
}

TEST_F(CacheSharingTest, AWorseClaimDoesNotReplaceABetterOne) {
  auto a = Open();
  auto b = Open();
  ASSERT_EQ(Offer(*a, 10), absl::OkStatus());
  ASSERT_EQ(Offer(*b, 10), absl::OkStatus());
  machine_.Advance(absl::Minutes(1));
  ASSERT_EQ(a->NoteClaim(InfoAt(10)), absl::OkStatus());
  ASSERT_EQ(b->NoteClaim(InfoAt(10, absl::Seconds(30))), absl::OkStatus());
  EXPECT_LT(AgeOf(Cached().info.claim), absl::Seconds(1));
}

TEST_F(CacheSharingTest, AFileThatWasSkippedIsReplacedEvenByTheSameRecords) {
  ASSERT_EQ(Offer(*Open(), 10), absl::OkStatus());
  const std::string path = dir_.path() + "/" + Generations().front();
  std::string bytes = test::ReadFile(path);
  bytes[bytes.rfind("/config/a")] = '!';
  test::WriteFile(path, bytes);
  auto process = Open();
  ASSERT_FALSE(process->Load(nullptr).ok());
  ASSERT_EQ(Offer(*process, 10), absl::OkStatus());
  EXPECT_EQ(RecordsOf(Cached()), At(10));
}

}  // namespace
}  // namespace holdfast::internal
