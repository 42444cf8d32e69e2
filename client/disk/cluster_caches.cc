#include "client/disk/cluster_caches.h"

#include <algorithm>
#include <filesystem>
#include <system_error>

#include <fmt/format.h>

#include "client/disk/cache_directory.h"
#include "client/disk/generation_file.h"
#include "protocol/record_digest.h"

namespace holdfast::internal {
namespace {

constexpr std::string_view kClusterDirectoryStart = "cluster-";
constexpr size_t kClusterHashDigits = 16;

}  // namespace

std::string ClusterSubdirectory(const std::string& dir, std::string_view endpoints) {
  return fmt::format("{}/{}{:0{}x}", dir, kClusterDirectoryStart,
                     protocol::DigestOfContent(endpoints, "").low, kClusterHashDigits);
}

bool IsClusterSubdirectory(std::string_view name) {
  return name.starts_with(kClusterDirectoryStart) &&
         name.size() == kClusterDirectoryStart.size() + kClusterHashDigits &&
         name.find_first_not_of("0123456789abcdef", kClusterDirectoryStart.size()) == name.npos;
}

std::vector<std::string> ClusterDirectoriesOf(const std::string& dir) {
  std::vector<std::string> all;
  std::error_code error;  // The caller reports an unreadable directory when it opens it.
  for (std::filesystem::directory_iterator item(dir, error), end; item != end;
       item.increment(error)) {
    const std::string name = item->path().filename();
    if (IsClusterSubdirectory(name)) all.push_back(dir + "/" + name);
  }
  std::ranges::sort(all);
  all.push_back(dir);
  return all;
}

std::vector<ClusterCache> ClusterCachesIn(const std::string& dir, std::string_view prefix) {
  std::vector<ClusterCache> caches;
  for (const std::string& place : ClusterDirectoriesOf(dir)) {
    const CacheFiles files = ListCacheFiles(place, CacheStem(prefix)).value_or(CacheFiles());
    for (const GenerationName& name : files.generations) {
      const auto header = ReadGenerationHeader(place + "/" + FileNameOf(name));
      if (!header.ok()) continue;
      caches.push_back({place, header->store.incarnation});
      break;
    }
  }
  return caches;
}

}  // namespace holdfast::internal
