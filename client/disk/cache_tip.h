// Finds out cheaply which data is the newest in the cache of one prefix, whichever process wrote
// it. It reads no records of a cache file, and each step of a change log once. Only one thread at a
// time may use it.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "absl/status/status.h"
#include "client/disk/cache_directory.h"
#include "client/disk/change_log.h"
#include "client/disk/generation_file.h"

namespace holdfast::internal {

class CacheTip {
 public:
  CacheTip(CachePlace place, std::string prefix)
      : place_(std::move(place)), prefix_(std::move(prefix)) {}

  // Looks at the directory. The other methods return what the last call has found.
  absl::Status Refresh();
  // The same, but parts() may be outdated. It lists the directory, whose size grows with the number
  // of prefixes, only if the known file is gone or has a direct successor.
  absl::Status RefreshQuickly();

  // Returns the name of the newest cache file, whose number is 0 if there is none.
  const GenerationName& name() const { return name_; }
  // Returns the header and the end of that file, or nullopt if they are not usable.
  const std::optional<GenerationContent>& file() const { return file_; }
  // REQUIRES: file() has a value.
  const ChangeLog& log() const { return *log_; }
  // Identifies the newest data. The digest is zero if the file is not usable.
  CachedId id() const { return file_.has_value() ? log_->newest().id : CachedId{name_.number}; }
  // Returns true if that data has passed its probation.
  bool IsGood() const { return id().step == 0 ? name_.good : log_->IsGood(id().step); }
  // Returns the names of the temporary files, which are being written or are left over.
  const std::vector<std::string>& parts() const { return parts_; }

 private:
  void ReadNewest();

  const CachePlace place_;
  const std::string prefix_;
  GenerationName name_;
  std::optional<GenerationContent> file_;
  std::optional<ChangeLog> log_;
  std::vector<std::string> parts_;
};

}  // namespace holdfast::internal
