#include "client/reach/address_file.h"

#include <fcntl.h>

#include <sstream>
#include <string_view>

#include <fmt/format.h>

#include "base/atomic_file.h"
#include "base/file.h"
#include "client/disk/cache_directory.h"
#include "client/process/disk_file.h"

namespace holdfast::internal {
namespace {

constexpr size_t kAddressFileBytesMax = 1024;

std::string AddressPath(const std::string& dir, const std::string& name) {
  return fmt::format("{}/{}.address", dir, CacheStem(name));
}

std::string AddressLine(const std::string& name, const KnownAddress& address) {
  return fmt::format("holdfast-address 1 {} {} {:016x}\n", name, address.target,
                     address.cluster_id);
}

}  // namespace

bool IsIpTarget(const std::string& target) {
  constexpr size_t kSchemeBytes = std::string_view("ipv4:").size();
  return (target.starts_with("ipv4:") || target.starts_with("ipv6:")) &&
         target.size() > kSchemeBytes &&
         target.find_first_not_of("0123456789abcdefABCDEF.:[]%", kSchemeBytes) == std::string::npos;
}

std::optional<KnownAddress> ReadAddressFile(const std::string& dir, const std::string& name) {
  const std::string path = AddressPath(dir, name);
  const auto file = OpenFile(path, O_RDONLY | O_NONBLOCK);
  if (!file.ok()) return std::nullopt;
  const auto text = base::ReadAll(file->get(), path, kAddressFileBytesMax, DiskError);
  if (!text.ok()) return std::nullopt;
  std::istringstream words(*text);
  std::string skipped;
  KnownAddress address;
  words >> skipped >> skipped >> skipped >> address.target >> std::hex >> address.cluster_id;
  if (!IsIpTarget(address.target) || *text != AddressLine(name, address)) return std::nullopt;
  return address;
}

absl::Status WriteAddressFile(const std::string& dir, const std::string& name,
                              const KnownAddress& address) {
  if (absl::Status status = MakeDirectories(dir); !status.ok()) return status;
  const std::string path = AddressPath(dir, name);
  // Several processes may share the directory.
  return base::AtomicFile::Replace(path, UniqueName(path), AddressLine(name, address),
                                   LibraryFileOptions());
}

}  // namespace holdfast::internal
