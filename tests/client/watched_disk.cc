#include "tests/client/watched_disk.h"

#include <fcntl.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <cstdio>
#include <ctime>
#include <filesystem>
#include <fstream>
#include <utility>

#include "base/check.h"

namespace holdfast::test {
namespace {

constexpr size_t kSectorBytes = 512;

WatchedDisk* watched = nullptr;

std::string ContentOf(const base::OwnedFd& fd) {
  struct stat info = {};
  CHECK(fstat(fd.get(), &info) == 0);
  std::string bytes(static_cast<size_t>(info.st_size), '\0');
  CHECK(pread(fd.get(), bytes.data(), bytes.size(), 0) == info.st_size);
  return bytes;
}

}  // namespace

WatchedDisk::WatchedDisk(std::string dir, base::Rng* rng, Hook hook)
    : dir_(std::move(dir)), rng_(*rng), hook_(std::move(hook)) {
  CHECK(std::exchange(watched, this) == nullptr);
  Look();
}

WatchedDisk::~WatchedDisk() { watched = nullptr; }

void WatchedDisk::Look() {
  Names names;
  for (const auto& item : std::filesystem::directory_iterator(dir_)) {
    struct stat info = {};
    CHECK(stat(item.path().c_str(), &info) == 0);
    names[item.path().filename()] = info.st_ino;
    if (!files_.contains(info.st_ino))
      files_.emplace(info.st_ino, base::OwnedFd(open(item.path().c_str(), O_RDONLY | O_CLOEXEC)));
  }
  if (names_.empty() || names_.back() != names) names_.push_back(std::move(names));
}

std::string WatchedDisk::AfterPowerCut(const File& file) {
  const std::string now = ContentOf(file.fd);
  std::string left = file.synced;
  if (rng_.OneIn(4)) return left;
  left.resize(rng_.OneIn(2) ? now.size() : left.size() + rng_.Below(now.size() - left.size() + 1));
  const uint64_t lost_one_in = 2 + rng_.Below(30);
  for (size_t at = 0; at < left.size(); at += kSectorBytes) {
    const size_t size = std::min(kSectorBytes, left.size() - at);
    if (!rng_.OneIn(lost_one_in)) left.replace(at, size, now, at, size);
  }
  return left;
}

void WatchedDisk::Inspect(const std::string& image, bool after_power_cut,
                          absl::FunctionRef<bool(const std::string&)> is_wanted,
                          absl::FunctionRef<void()> inspect) {
  is_inspecting_ = true;
  Look();
  std::filesystem::remove_all(image);
  std::filesystem::create_directory(image);
  for (const auto& [name, inode] :
       after_power_cut ? names_[rng_.Below(names_.size())] : names_.back()) {
    if (!is_wanted(name)) continue;
    const File& file = files_.at(inode);
    std::ofstream(std::filesystem::path(image) / name)
        << (after_power_cut ? AfterPowerCut(file) : ContentOf(file.fd));
  }
  inspect();
  is_inspecting_ = false;
}

ssize_t WatchedDisk::Make(Call call, int fd, size_t bytes,
                          absl::FunctionRef<ssize_t(size_t)> perform) {
  if (watched == nullptr || watched->is_inspecting_ || fd == STDOUT_FILENO || fd == STDERR_FILENO)
    return perform(bytes);
  WatchedDisk& disk = *watched;
  if (const Fate fate = disk.hook_(call); fate != Fate::kRuns) {
    if (fate == Fate::kIsTorn && call == Call::kWrite) perform(disk.rng_.Below(bytes));
    errno = EIO;
    return -1;
  }
  if (call != Call::kSync) return perform(bytes);
  disk.Look();
  struct stat info = {};
  CHECK(fstat(fd, &info) == 0);
  if (S_ISDIR(info.st_mode)) disk.names_ = {disk.names_.back()};
  if (const auto file = disk.files_.find(info.st_ino); file != disk.files_.end())
    file->second.synced = ContentOf(file->second.fd);
  return 0;
}

void WatchedDisk::Sleep(absl::Duration length) {
  if (watched != nullptr) watched->slept_ += length;
}

}  // namespace holdfast::test

using holdfast::test::WatchedDisk;

// NOLINTBEGIN(readability-inconsistent-declaration-parameter-name): the C library's are reserved.
extern "C" {

ssize_t write(int fd, const void* bytes, size_t size) {
  return WatchedDisk::Make(WatchedDisk::Call::kWrite, fd, size,
                           [&](size_t part) { return syscall(SYS_write, fd, bytes, part); });
}

ssize_t pwrite(int fd, const void* bytes, size_t size, off_t offset) {
  return WatchedDisk::Make(WatchedDisk::Call::kWrite, fd, size, [&](size_t part) {
    return syscall(SYS_pwrite64, fd, bytes, part, offset);
  });
}

int fsync(int fd) {
  return static_cast<int>(
      WatchedDisk::Make(WatchedDisk::Call::kSync, fd, 0, [](size_t) { return 0; }));
}

int renameat(int from_dir, const char* from, int to_dir, const char* to) noexcept {
  return static_cast<int>(WatchedDisk::Make(WatchedDisk::Call::kChangeOfNames, -1, 0, [&](size_t) {
    return syscall(SYS_renameat2, from_dir, from, to_dir, to, 0);
  }));
}

int rename(const char* from, const char* to) noexcept {
  return renameat(AT_FDCWD, from, AT_FDCWD, to);
}

int unlinkat(int dir, const char* name, int flags) noexcept {
  return static_cast<int>(WatchedDisk::Make(WatchedDisk::Call::kChangeOfNames, -1, 0, [&](size_t) {
    return syscall(SYS_unlinkat, dir, name, flags);
  }));
}

int unlink(const char* name) noexcept { return unlinkat(AT_FDCWD, name, 0); }

int mknod(const char* name, mode_t mode, dev_t device) noexcept {
  return static_cast<int>(WatchedDisk::Make(WatchedDisk::Call::kChangeOfNames, -1, 0, [&](size_t) {
    return syscall(SYS_mknodat, AT_FDCWD, name, mode, device);
  }));
}

int nanosleep(const timespec* length, timespec* /*left*/) {
  WatchedDisk::Sleep(absl::DurationFromTimespec(*length));
  return 0;
}

}  // extern "C"
// NOLINTEND(readability-inconsistent-declaration-parameter-name)
