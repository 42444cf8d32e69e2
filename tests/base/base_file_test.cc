#include <fcntl.h>
#include <gtest/gtest.h>
#include <sys/stat.h>
#include <unistd.h>

#include <cerrno>
#include <cstdlib>
#include <filesystem>
#include <memory>
#include <string>
#include <utility>

#include <fmt/format.h>

#include "base/atomic_file.h"
#include "base/file.h"
#include "tests/scratch_dir.h"

namespace holdfast::base {
namespace {

absl::Status Failure(std::string_view action, const std::string& path, int error) {
  return absl::AbortedError(fmt::format("{} {} {}", action, path, error));
}

bool IsOpen(int fd) { return fcntl(fd, F_GETFD) != -1; }

class FileTest : public ::testing::Test {
 protected:
  static OwnedFd Open(const std::string& path) { return OwnedFd(open(path.c_str(), O_RDONLY)); }
  absl::StatusOr<std::string> Read(size_t bytes_max = 100) const {
    return ReadAll(Open(path_).get(), path_, bytes_max, Failure);
  }
  absl::Status Replace(std::string_view bytes) const {
    return ReplaceDurably(path_, temporary_, bytes, Failure);
  }

  const std::string dir_ = NewScratchDir();
  std::string path_ = dir_ + "/file";
  std::string temporary_ = dir_ + "/file.new";
};

TEST_F(FileTest, OwnedFdClosesOnAssignmentAndDestruction) {
  int second = -1;
  {
    OwnedFd owner = Open(dir_);
    OwnedFd other = Open(dir_);
    const int first = owner.get();
    second = other.get();
    owner = std::move(other);
    EXPECT_FALSE(IsOpen(first));
    const OwnedFd last(std::move(owner));
    EXPECT_EQ(last.get(), second);
    EXPECT_TRUE(IsOpen(second));
  }
  EXPECT_FALSE(IsOpen(second));
}

TEST_F(FileTest, AReleasedDescriptorStaysOpen) {
  const OwnedFd owner(Open(dir_).Release());
  EXPECT_TRUE(IsOpen(owner.get()));
  EXPECT_FALSE(OwnedFd().valid());
}

TEST_F(FileTest, ReplaceCreatesAPrivateFileAndLeavesNoTemporary) {
  ASSERT_EQ(Replace("one"), absl::OkStatus());
  struct stat file_status {};
  ASSERT_EQ(stat(path_.c_str(), &file_status), 0);
  EXPECT_EQ(file_status.st_mode & 0777, 0600U);
  EXPECT_EQ(Read().value(), "one");
  EXPECT_FALSE(std::filesystem::exists(temporary_));
}

TEST_F(FileTest, ReplaceTruncatesALeftoverAndDoesNotWriteInPlace) {
  ASSERT_EQ(Replace("old"), absl::OkStatus());
  const OwnedFd old = Open(path_);
  ASSERT_EQ(WriteSynced(temporary_, "a longer leftover", Failure), absl::OkStatus());
  ASSERT_EQ(Replace("new"), absl::OkStatus());
  EXPECT_EQ(Read().value(), "new");
  EXPECT_EQ(ReadAll(old.get(), path_, 3, Failure).value(), "old");
}

TEST_F(FileTest, AFailedCreateWriteOrSyncKeepsTheOldContent) {
  ASSERT_EQ(Replace("old"), absl::OkStatus());
  std::filesystem::create_directory(temporary_);
  EXPECT_EQ(Replace("new"), Failure("create", temporary_, EISDIR));
  std::filesystem::remove(temporary_);
  for (const std::string_view failing : {"create", "write", "sync", "rename"}) {
    const auto step = [&](std::string_view name) { return name == failing ? EIO : 0; };
    EXPECT_EQ(
        AtomicFile::Replace(path_, temporary_, "new", {.to_status = Failure, .before_step = step}),
        Failure(failing, temporary_, EIO));
    EXPECT_FALSE(std::filesystem::exists(temporary_));
  }
  EXPECT_EQ(Read().value(), "old");
}

TEST_F(FileTest, OnlyADurableFileIsSyncedAndThatBeforeItsRename) {
  for (const bool is_durable : {true, false}) {
    std::string steps;
    const auto step = [&steps](std::string_view name) {
      steps += fmt::format("{};", name);
      return 0;
    };
    ASSERT_EQ(AtomicFile::Replace(path_, temporary_, "new",
                                  {.is_durable = is_durable, .before_step = step}),
              absl::OkStatus());
    EXPECT_EQ(steps,
              is_durable ? "create;write;sync;rename;sync directory;" : "create;write;rename;");
  }
}

TEST_F(FileTest, ALeftoverLinkIsNotFollowed) {
  ASSERT_EQ(Replace("old"), absl::OkStatus());
  std::filesystem::create_symlink(path_, temporary_);
  ASSERT_EQ(AtomicFile::Replace(dir_ + "/other", temporary_, "new"), absl::OkStatus());
  EXPECT_EQ(Read().value(), "old");
}

TEST_F(FileTest, AWriterWhoseNameWasTakenOverNeitherRenamesNorRemovesTheOtherFile) {
  auto first = std::make_unique<AtomicFile>(AtomicFile::Create(temporary_).value());
  AtomicFile second = AtomicFile::Create(temporary_).value();
  ASSERT_EQ(second.Append("second"), absl::OkStatus());
  EXPECT_TRUE(absl::IsAborted(first->Commit(path_)));
  first.reset();
  ASSERT_EQ(second.Commit(path_), absl::OkStatus());
  EXPECT_EQ(Read().value(), "second");
}

TEST_F(FileTest, AnExclusiveFileIsNotTakenOver) {
  const OwnedFd directory = Open(dir_);
  const AtomicFileOptions options = {.directory = directory.get(), .is_exclusive = true};
  AtomicFile first = AtomicFile::Create("file.new", options).value();
  EXPECT_TRUE(absl::IsFailedPrecondition(AtomicFile::Create("file.new", options).status()));
  ASSERT_EQ(first.Append("first"), absl::OkStatus());
  ASSERT_EQ(first.Commit("file"), absl::OkStatus());
  EXPECT_EQ(Read().value(), "first");
}

TEST_F(FileTest, AFailedRenameIsReported) {
  std::filesystem::create_directory(path_);
  EXPECT_EQ(Replace("new"), Failure("rename", temporary_, EISDIR));
}

TEST_F(FileTest, SyncDirectoryNeedsADirectory) {
  EXPECT_EQ(SyncDirectory(dir_, Failure), absl::OkStatus());
  EXPECT_EQ(SyncDirectory(path_, Failure), Failure("open the directory", path_, ENOENT));
  ASSERT_EQ(Replace(""), absl::OkStatus());
  EXPECT_EQ(SyncDirectory(path_, Failure), Failure("open the directory", path_, ENOTDIR));
}

TEST_F(FileTest, ReadAllAcceptsExactlyItsLimit) {
  const std::string bytes(100'000, 'x');
  ASSERT_EQ(Replace(bytes), absl::OkStatus());
  EXPECT_EQ(Read(bytes.size()).value(), bytes);
  EXPECT_TRUE(absl::IsInvalidArgument(Read(bytes.size() - 1).status()));
  EXPECT_EQ(ReadAll(Open(dir_).get(), dir_, 1, Failure).status(), Failure("read", dir_, EISDIR));
}

TEST_F(FileTest, WriteAllContinuesAfterAShortWrite) {
  int ends[2];
  ASSERT_EQ(pipe2(ends, O_NONBLOCK), 0);
  const OwnedFd out(ends[0]), in(ends[1]);
  // The first write fills the pipe, and only a second one can fail.
  const std::string bytes(static_cast<size_t>(fcntl(in.get(), F_GETPIPE_SZ)) + 1, 'x');
  EXPECT_EQ(WriteAll(in.get(), "pipe", bytes, Failure), Failure("write", "pipe", EAGAIN));
}

TEST(FilePaths, DirectoryOf) {
  EXPECT_EQ(DirectoryOf("name"), ".");
  EXPECT_EQ(DirectoryOf("/name"), "/");
  EXPECT_EQ(DirectoryOf("/a/b/name"), "/a/b");
}

TEST(FileErrors, DiskErrorMapsErrnoToACode) {
  EXPECT_TRUE(absl::IsResourceExhausted(DiskError("write", "f", ENOSPC)));
  EXPECT_TRUE(absl::IsPermissionDenied(DiskError("write", "f", EROFS)));
  EXPECT_TRUE(absl::IsInternal(DiskError("write", "f", EIO)));
  EXPECT_EQ(DiskError("open", "f", ENOENT),
            absl::NotFoundError("cannot open f: No such file or directory; check the path"));
}

}  // namespace
}  // namespace holdfast::base
