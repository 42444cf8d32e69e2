#include "server/start/outdated_store.h"

#include <filesystem>
#include <system_error>

#include "base/log.h"
#include "base/strings.h"
#include "server/config/data_dir.h"

namespace holdfast::server {
namespace {

namespace fs = std::filesystem;

constexpr char kOutdatedFile[] = "outdated";
constexpr const char* kReplacedDirectories[] = {"db", "log"};

uint64_t BytesBelow(const fs::path& dir) {
  uint64_t bytes = 0;
  std::error_code error;
  for (fs::recursive_directory_iterator it(dir, error), end; it != end; it.increment(error)) {
    const uint64_t size = it->file_size(error);
    if (!error) bytes += size;
  }
  return bytes;
}

}  // namespace

bool MarkStoreOutdated(const std::string& data_dir, uint64_t missing_bytes) {
  uint64_t bytes = 0;
  for (const char* const name : kReplacedDirectories)
    bytes += BytesBelow(fs::path(data_dir) / name);
  return bytes >= missing_bytes && DataDir::WriteFile(data_dir, kOutdatedFile, "").ok();
}

void ReplaceIfOutdated(const std::string& data_dir,
                       const std::function<absl::Status()>& replace_member) {
  const fs::path dir = data_dir;
  std::error_code error;
  if (!fs::exists(dir / kOutdatedFile, error) || fs::exists(dir / DataDir::kRepairFile, error))
    return;
  const absl::Status status = replace_member();
  // Once the cluster may have been asked, it continues as any repair does.
  if (status.ok() || fs::exists(dir / DataDir::kRepairFile, error)) return;
  LOG_WARN("keeping the outdated store: {}", base::Message(status));
  fs::remove(dir / kOutdatedFile, error);
}

void DeleteOutdatedStores(const std::string& data_dir) {
  std::error_code error;
  for (fs::directory_iterator it(data_dir, error), end; it != end; it.increment(error)) {
    if (!it->path().filename().string().starts_with(DataDir::kAsidePrefix) ||
        !fs::exists(it->path() / kOutdatedFile, error))
      continue;
    // The directory itself stays, because it counts toward the limit on repairs.
    for (const char* const name : kReplacedDirectories) {
      fs::remove_all(it->path() / name, error);
      if (error) LOG_WARN("cannot delete {}: {}", (it->path() / name).string(), error.message());
    }
  }
}

}  // namespace holdfast::server
