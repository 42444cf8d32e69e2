#include "client/reach/members_file.h"

#include <fcntl.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <set>
#include <sstream>

#include <fmt/format.h>
#include <fmt/ranges.h>

#include "base/atomic_file.h"
#include "base/file.h"
#include "client/disk/cache_directory.h"
#include "client/process/disk_file.h"

namespace holdfast::internal {
namespace {

constexpr size_t kMembersFileBytesMax = 8192;

std::string MembersFileText(const KnownMembers& members) {
  return fmt::format("holdfast-members 1 {:016x} {:016x} {:d}\n{}\nend\n", members.cluster_id,
                     members.incarnation, members.is_confirmed, fmt::join(members.urls, "\n"));
}

}  // namespace

std::string MembersFilePath(const std::string& dir, const std::vector<Endpoint>& configured) {
  std::set<std::string> urls;
  for (const Endpoint& endpoint : configured) urls.insert(UrlOf(endpoint));
  return fmt::format("{}/{}.members", dir, CacheStem(fmt::format("{}", fmt::join(urls, ","))));
}

KnownMembers ReadMembersFile(const std::string& dir, const std::vector<Endpoint>& configured) {
  const std::string path = MembersFilePath(dir, configured);
  const auto file = OpenFile(path, O_RDONLY | O_NONBLOCK);
  if (!file.ok()) return {};
  const std::string text =
      base::ReadAll(file->get(), path, kMembersFileBytesMax, DiskError).value_or("");
  std::istringstream words(text);
  std::string word;
  KnownMembers members;
  words >> word >> word >> std::hex >> members.cluster_id >> members.incarnation >>
      members.is_confirmed;
  while (words >> word && MayUseSavedUrl(word, configured)) members.urls.push_back(word);
  const bool fits =
      members.urls.size() <= std::min(kLearnedUrlsMax, kEndpointsMax - configured.size());
  return fits && text == MembersFileText(members) ? members : KnownMembers();
}

absl::Status WriteMembersFile(const std::string& dir, const std::vector<Endpoint>& configured,
                              const KnownMembers& members) {
  const std::string path = MembersFilePath(dir, configured);
  if (members.urls.empty()) {
    return unlink(path.c_str()) == 0 || errno == ENOENT ? absl::OkStatus()
                                                        : DiskError("remove", path, errno);
  }
  if (ReadMembersFile(dir, configured) == members) return absl::OkStatus();
  if (absl::Status status = MakeDirectories(dir); !status.ok()) return status;
  // Several processes may share the directory.
  return base::AtomicFile::Replace(path, UniqueName(path), MembersFileText(members),
                                   LibraryFileOptions());
}

}  // namespace holdfast::internal
