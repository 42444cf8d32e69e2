#include "client/disk/cache_tip.h"

namespace holdfast::internal {

absl::Status CacheTip::Refresh() {
  absl::StatusOr<CacheFiles> files = ListCacheFiles(place_.dir, place_.stem);
  if (!files.ok()) return files.status();
  parts_ = std::move(files->parts);
  name_ = files->generations.empty() ? GenerationName() : files->generations.front();
  file_.reset();
  if (name_.number == 0) return absl::OkStatus();
  absl::StatusOr<GenerationContent> file = ReadGenerationOutline(place_.PathOf(name_));
  if (absl::IsNotFound(file.status()) && !name_.good) {
    name_.good = true;  // Its probation has ended in between.
    file = ReadGenerationOutline(place_.PathOf(name_));
  }
  if (file.ok() && file->header.prefix == prefix_ && file->header.number == name_.number)
    file_ = *std::move(file);
  return absl::OkStatus();
}

}  // namespace holdfast::internal
