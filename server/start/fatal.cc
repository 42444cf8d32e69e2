#include "server/start/fatal.h"

#include <fmt/format.h>
#include <unistd.h>

#include <cerrno>
#include <cstring>
#include <string_view>
#include <utility>

#include "base/log.h"
#include "base/strings.h"
#include "server/start/repair.h"
#include "storage/damage.h"

namespace holdfast::server {
namespace {

bool Names(std::string_view text, int error) {
  return text.find(std::strerror(error)) != std::string_view::npos;
}

struct Cause {
  int error;
  std::string_view way_out;
};
// What has a way out of its own.
constexpr Cause kSurroundings[] = {
    // Before the next, whose text is the beginning of this one's.
    {ENFILE,
     "this machine has used up its file descriptors: find the processes that hold them (lsof), or "
     "raise fs.file-max, then start this member again"},
    {EMFILE,
     "this process has used up its file descriptors: raise the limit (LimitNOFILE= in the unit, or "
     "ulimit -n; see docs/run/install.md), then start this member again"},
    {ENOMEM,
     "there is no memory left for this process: check the other processes on this machine and the "
     "memory limit (MemoryMax= in the unit), then start this member again"},
    {EFBIG,
     "a file may not become as large as this member needs: remove the file size limit (LimitFSIZE= "
     "in the unit, or ulimit -f), then start this member again"},
    {EACCES,
     "this process no longer has permission to use its data directory: make the user that runs "
     "holdfastd the owner of the directory and its contents, then start this member again"},
    {ESTALE,
     "the data directory is on a network file system and is no longer available: mount it again, "
     "then start this member again; a local disk is recommended"},
    {EROFS,
     "the file system of the data directory has become read-only, usually because of a disk error: "
     "check the kernel log, repair the file system, then start this member again"},
};

std::string_view WayOut(const absl::Status& error) {
  const std::string_view text = base::Message(error);
  if (error.code() == absl::StatusCode::kResourceExhausted || Names(text, ENOSPC) ||
      Names(text, EDQUOT)) {
    return "the disk of the data directory is full: free some space (never delete files inside the "
           "data directory), then start this member again; no acknowledged write is lost";
  }
  for (const Cause& cause : kSurroundings) {
    if (Names(text, cause.error)) return cause.way_out;
  }
  if (storage::DamageOf(error).has_value()) {
    return "check the kernel log, and if the disk is failing, move the data directory to another "
           "disk. Then start this member again: it replaces itself and copies the data from the "
           "other members (--repair=auto, the default; see docs/run/recover.md)";
  }
  if (error.code() == absl::StatusCode::kDataLoss || Names(text, EIO)) {
    return "the disk failed: check the kernel log; if the disk is healthy, start this member "
           "again; otherwise give it an empty data directory on another disk "
           "(docs/run/recover.md#a-member-lost-its-disk)";
  }
  return "start this member again; if it stops here again, keep its data directory and report this "
         "line";
}

}  // namespace

std::string FatalText(const absl::Status& error) {
  return fmt::format("stopping at once to avoid acknowledging an unsafe write: {}. What to do: {}",
                     base::Message(error), WayOut(error));
}

void DieOf(const absl::Status& error) {
  LOG_ERROR("{}", FatalText(error));
  base::FlushLog();
  _exit(1);
}

std::function<void(const absl::Status&)> DieIn(const base::Runtime* runtime, std::string data_dir) {
  return [runtime, data_dir = std::move(data_dir)](const absl::Status& error) {
    if (const auto damage = storage::DamageOf(error)) {
      const absl::Status written = WriteDamageMarker(data_dir, *damage, runtime->WallTime());
      if (!written.ok())
        LOG_ERROR("cannot record the damage in the data directory: {}", base::Message(written));
    }
    DieOf(error);
  };
}

}  // namespace holdfast::server
