#include "agent/start/directory.h"

#include <fcntl.h>
#include <sys/file.h>
#include <sys/stat.h>

#include <cerrno>
#include <cstring>
#include <fstream>
#include <utility>

#include <fmt/format.h>

#include "agent/start/handoff_state.h"
#include "base/atomic_file.h"
#include "base/log.h"
#include "base/strings.h"
#include "client/process/disk_file.h"

namespace holdfast::agent {
namespace {

constexpr char kLockFile[] = "/agent.lock";
constexpr char kEventsFile[] = "/agent.events";

bool IsFile(const base::OwnedFd& fd, const std::string& path) {
  struct stat opened = {};
  struct stat named = {};
  return fstat(fd.get(), &opened) == 0 && stat(path.c_str(), &named) == 0 &&
         opened.st_dev == named.st_dev && opened.st_ino == named.st_ino;
}

}  // namespace

absl::StatusOr<Directory> Directory::Acquire(const std::string& path, base::OwnedFd inherited) {
  Directory directory(path);
  if (path.empty()) return directory;  // No prefix needs it.
  const std::string file = path + kLockFile;
  if (IsFile(inherited, file)) {
    directory.lock_ = std::move(inherited);
    return directory;
  }
  internal::MakeDirectories(path).IgnoreError();  // Opening the lock file reports any failure.
  base::OwnedFd lock(
      open(file.c_str(), O_RDWR | O_CREAT | O_CLOEXEC | O_NOFOLLOW, S_IRUSR | S_IWUSR));
  if (lock.valid() && flock(lock.get(), LOCK_EX | LOCK_NB) == 0) {
    directory.lock_ = std::move(lock);
    directory.WritePid();
    return directory;
  }
  if (errno != EWOULDBLOCK) {
    LOG_WARN("cannot lock {}: {}; continuing without the lock", file, strerror(errno));
    return directory;
  }
  pid_t pid = 0;
  std::ifstream(path + kLockFile) >> pid;
  return absl::FailedPreconditionError(
      fmt::format("another agent (pid {}) uses {}: reload that agent with SIGHUP, or give this one "
                  "its own \"disk_dir\"",
                  pid, path));
}

void Directory::WritePid() const {
  if (!lock_.valid()) return;
  const std::string pid = fmt::format("{:<10}\n", getpid());
  if (pwrite(lock_.get(), pid.data(), pid.size(), 0) < 0)
    LOG_DEBUG("cannot write to the lock file");
}

void Directory::SaveEventBuffers(const v1::AgentEstate& state) const {
  if (!lock_.valid()) return;
  const std::string file = path_ + kEventsFile;
  auto part = base::AtomicFile::Create(file + ".part");
  absl::Status status = part.status();
  if (status.ok()) {
    status =
        WriteHandoffState(state, [&part](std::string_view bytes) { return part->Append(bytes); });
  }
  if (status.ok()) status = part->Commit(file);
  if (!status.ok()) LOG_WARN("cannot save recent events: {}", base::Message(status));
}

v1::AgentEstate Directory::TakeEventBuffers() const {
  if (!lock_.valid()) return {};
  const std::string file = path_ + kEventsFile;
  const base::OwnedFd fd(open(file.c_str(), O_RDONLY | O_CLOEXEC | O_NOFOLLOW));
  if (!fd.valid()) return {};
  unlink(file.c_str());
  base::FrameReader frames(base::SourceOf(fd.get(), UINT64_MAX));
  absl::StatusOr<v1::AgentEstate> state = ReadHandoffState(&frames);
  if (state.ok()) return *std::move(state);
  LOG_WARN("ignoring {}: {}", file, base::Message(state.status()));
  return {};
}

}  // namespace holdfast::agent
