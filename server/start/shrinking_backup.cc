#include "server/start/shrinking_backup.h"

#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <cstring>
#include <filesystem>
#include <fstream>
#include <string_view>
#include <utility>

#include <fmt/format.h>

#include "base/log.h"
#include "server/config/data_dir.h"

namespace holdfast::server {
namespace {

// Has one line with the three numbers of ImportedFrames.
constexpr std::string_view kImportedFile = "imported";
// The import takes this part of the free space at a time. The store's compactions need the rest.
constexpr uint64_t kImportStepDivisor = 4;

}  // namespace

absl::StatusOr<ImportedFrames> ReadImportedFrames(const std::string& dir) {
  const std::string path = fmt::format("{}/{}", dir, kImportedFile);
  ImportedFrames frames;
  if (std::error_code error; !std::filesystem::exists(path, error) && !error) return frames;
  std::ifstream in(path);
  if (in >> frames.begin >> frames.end >> frames.records && frames.begin < frames.end)
    return frames;
  return absl::DataLossError(path + " cannot be read");
}

absl::StatusOr<ShrinkingBackup> ShrinkingBackup::Open(Options options) {
  const std::string path = fmt::format("{}/{}", options.dir, options.name);
  // A file that has another name too may be somebody's only backup.
  base::OwnedFd fd(options.may_shrink ? open(path.c_str(), O_RDWR | O_NOFOLLOW | O_CLOEXEC) : -1);
  struct stat file = {};
  options.may_shrink = fd.valid() && fstat(fd.get(), &file) == 0 && file.st_nlink == 1;
  if (!fd.valid()) fd = base::OwnedFd(open(path.c_str(), O_RDONLY | O_CLOEXEC));
  if (!fd.valid())
    return absl::InternalError(fmt::format("cannot open {}: {}", path, std::strerror(errno)));
  return ShrinkingBackup(std::move(options), std::move(fd));
}

ShrinkingBackup::ShrinkingBackup(Options options, base::OwnedFd fd)
    : options_(std::move(options)), fd_(std::move(fd)) {
  FreeImportedFrames();  // A crash may have come before that.
}

absl::StatusOr<size_t> ShrinkingBackup::Read(char* out, size_t n) {
  const ImportedFrames& freed = options_.freed;
  const uint64_t end = position_ < freed.begin ? freed.begin : options_.bytes;
  const ssize_t got = pread(fd_.get(), out, std::min<uint64_t>(n, end - std::min(end, position_)),
                            static_cast<off_t>(position_));
  if (got < 0) return absl::InternalError(fmt::format("cannot read: {}", std::strerror(errno)));
  position_ += static_cast<uint64_t>(got);
  if (position_ == freed.begin) position_ = freed.end;
  return static_cast<size_t>(got);
}

void ShrinkingBackup::NoteImported(uint64_t begin, uint64_t records) {
  if (records == 0) return;
  if (imported_.records == 0) imported_ = {.begin = begin, .end = begin};
  if (begin != imported_.end) return;  // Another kind of frame lies between.
  imported_.end = position_;
  imported_.records += records;
}

bool ShrinkingBackup::ShouldShrink() const {
  return options_.may_shrink &&
         imported_.end - std::max(imported_.begin, options_.freed.end) > step_bytes_;
}

absl::Status ShrinkingBackup::Shrink() {
  absl::Status status = DataDir::WriteFile(
      options_.dir, kImportedFile,
      fmt::format("{} {} {}\n", imported_.begin, imported_.end, imported_.records));
  if (!status.ok()) return status;
  options_.freed = imported_;
  FreeImportedFrames();
  return status;
}

void ShrinkingBackup::FreeImportedFrames() {
  const ImportedFrames& freed = options_.freed;
  if (options_.may_shrink && !is_whole() &&
      fallocate(fd_.get(), FALLOC_FL_PUNCH_HOLE | FALLOC_FL_KEEP_SIZE,
                static_cast<off_t>(freed.begin),
                static_cast<off_t>(freed.end - freed.begin)) != 0) {
    LOG_WARN("cannot free the imported part of {}/{}, so the disk must hold the data twice: {}",
             options_.dir, options_.name, std::strerror(errno));
    options_.may_shrink = false;
  }
  std::error_code ignored;
  const uint64_t available = std::filesystem::space(options_.dir, ignored).available;
  step_bytes_ = std::min(available, options_.disk_bytes) / kImportStepDivisor;
}

}  // namespace holdfast::server
