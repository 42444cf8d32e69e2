#include "client/disk/cache_tip.h"

#include <unistd.h>

namespace holdfast::internal {

absl::Status CacheTip::Refresh() {
  absl::StatusOr<CacheFiles> files = ListCacheFiles(place_.dir, place_.stem);
  if (!files.ok()) return files.status();
  parts_ = std::move(files->parts);
  name_ = files->generations.empty() ? GenerationName() : files->generations.front();
  ReadNewest();
  return absl::OkStatus();
}

absl::Status CacheTip::RefreshQuickly() {
  const auto exists = [this](uint64_t number, bool good) {
    const GenerationName name = {.stem = place_.stem, .number = number, .good = good};
    return access(place_.PathOf(name).c_str(), F_OK) == 0;
  };
  if (!file_.has_value() || !exists(name_.number, name_.good) || exists(name_.number + 1, false) ||
      exists(name_.number + 1, true)) {
    return Refresh();
  }
  ReadNewest();
  return absl::OkStatus();
}

void CacheTip::ReadNewest() {
  const std::optional<GenerationContent> before = std::exchange(file_, std::nullopt);
  if (name_.number == 0) return;
  absl::StatusOr<GenerationContent> file = ReadGenerationOutline(place_.PathOf(name_));
  if (absl::IsNotFound(file.status()) && !name_.good) {
    name_.good = true;  // Its probation has ended in between.
    file = ReadGenerationOutline(place_.PathOf(name_));
  }
  if (!file.ok() || file->header.prefix != prefix_ || file->header.number != name_.number) return;
  file_ = *std::move(file);
  if (!before.has_value() || before->header.number != name_.number ||
      before->header_crc != file_->header_crc) {
    log_.emplace(place_.PathOf(name_), *file_);
  }
  log_->ReadOn();
}

}  // namespace holdfast::internal
