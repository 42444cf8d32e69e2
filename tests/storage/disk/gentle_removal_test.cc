// Tests that a large file is freed in steps when it is removed, and that its readers and other
// links are not affected (Store D3).
#include <sys/syscall.h>
#include <unistd.h>

#include <filesystem>
#include <fstream>
#include <string>
#include <vector>

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include "storage/file.h"
#include "storage/file_shrinking.h"
#include "tests/storage/mvcc/mvcc_test_util.h"

namespace holdfast::storage {
namespace {

constexpr off_t kSynced = -1;
// Records the calls of the test's thread: the size for each ftruncate, and kSynced for each fsync.
thread_local std::vector<off_t>* removal_calls = nullptr;

}  // namespace

// NOLINTBEGIN(readability-inconsistent-declaration-parameter-name)
extern "C" int ftruncate(int fd, off_t size) noexcept {
  if (removal_calls != nullptr) removal_calls->push_back(size);
  return static_cast<int>(::syscall(SYS_ftruncate, fd, size));
}

extern "C" int fsync(int fd) {
  if (removal_calls != nullptr) removal_calls->push_back(kSynced);
  return static_cast<int>(::syscall(SYS_fsync, fd));
}
// NOLINTEND(readability-inconsistent-declaration-parameter-name)

namespace {

class GentleRemoval : public ::testing::Test {
 protected:
  static constexpr auto kStep = static_cast<off_t>(kShrinkStepBytes);
  static constexpr off_t kSize = 2 * kStep + 1;

  GentleRemoval() {
    std::filesystem::create_directories(dir_.store());
    std::ofstream(path_) << "x";
    std::filesystem::resize_file(path_, kSize);
    removal_calls = &calls_;
  }
  ~GentleRemoval() override { removal_calls = nullptr; }

  void Remove() const {
    EXPECT_TRUE(PosixFileSystem()->RemoveGently(path_).ok());
    EXPECT_FALSE(std::filesystem::exists(path_));
  }

  StoreDir dir_;
  const std::string path_ = dir_.store() + "/file";
  std::vector<off_t> calls_;
};

TEST_F(GentleRemoval, AFileShrinksInStepsAfterItsUnlinkIsDurable) {
  Remove();
  using ::testing::ElementsAre;
  // The second step is skipped if kShrinkTimeMax has passed.
  EXPECT_THAT(calls_, ::testing::AnyOf(ElementsAre(kSynced, kStep + 1, 1),
                                       ElementsAre(kSynced, kStep + 1)));
}

TEST_F(GentleRemoval, AHardLinkedFileIsNotTruncated) {
  std::filesystem::create_hard_link(path_, dir_ / "link");
  Remove();
  EXPECT_EQ(std::filesystem::file_size(dir_ / "link"), kSize);
}

TEST_F(GentleRemoval, AnOpenFileIsNotTruncated) {
  std::ifstream reader(path_);
  Remove();
  EXPECT_EQ(reader.seekg(0, std::ios::end).tellg(), kSize);
}

TEST_F(GentleRemoval, TheTargetOfASymlinkIsNotTruncated) {
  std::filesystem::rename(path_, dir_ / "elsewhere");
  std::filesystem::create_symlink(dir_ / "elsewhere", path_);
  Remove();
  EXPECT_EQ(std::filesystem::file_size(dir_ / "elsewhere"), kSize);
}

TEST_F(GentleRemoval, ASmallFileNeedsNoSyncAndAMissingFileIsNotFound) {
  std::filesystem::resize_file(path_, kStep);
  calls_.clear();
  Remove();
  EXPECT_THAT(calls_, ::testing::IsEmpty());
  EXPECT_TRUE(absl::IsNotFound(PosixFileSystem()->RemoveGently(path_)));
}

TEST_F(GentleRemoval, HistorySegmentsShrinkInStepsUnlessFreedAtOnce) {
  const std::string folder = dir_ / "segmented";
  const auto store = MustOpen(SegmentedOptions(folder));
  const auto writer = store->NewWriter();
  uint64_t index = 0;
  while (index < 200) {
    MustPut(*writer, "key", std::string(100, 'v'));
    MustCommit(*writer, ++index);
  }
  ASSERT_TRUE(writer->Compact(writer->revision()).ok());
  MustCommit(*writer, ++index);
  ASSERT_TRUE(store->Flush().ok());
  for (const auto& file : std::filesystem::directory_iterator(folder)) {
    if (file.path().extension() == ".history") std::filesystem::resize_file(file, kSize);
  }
  calls_.clear();
  ASSERT_TRUE(store->FreeSpace(MvccStore::Pace::kAtOnce));
  EXPECT_THAT(calls_, ::testing::Not(::testing::Contains(kStep + 1)));
  ASSERT_TRUE(store->FreeSpace(MvccStore::Pace::kGently));
  EXPECT_THAT(calls_, ::testing::Contains(kStep + 1));
}

}  // namespace
}  // namespace holdfast::storage
