#include "server/peers/address_file.h"

#include <fcntl.h>

#include <chrono>

#include "base/file.h"
#include "base/log.h"
#include "base/strings.h"
#include "wire/net/host_names.h"
#include "wire/net/url.h"

namespace holdfast::server {
namespace {

constexpr std::chrono::seconds kRefreshAddressesEvery{60};
constexpr size_t kAddressFileBytesMax = size_t{1} << 20;

std::string AddressFilePath(const std::string& data_dir) { return data_dir + "/addresses"; }

}  // namespace

void AddressFile::Load(const std::string& data_dir) {
  const std::string path = AddressFilePath(data_dir);
  const base::OwnedFd file(open(path.c_str(), O_RDONLY | O_CLOEXEC));
  if (!file.valid()) return;
  KnownHosts().Load(
      base::ReadAll(file.get(), path, kAddressFileBytesMax, base::DiskError).value_or(""));
}

void AddressFile::Update(const std::set<std::string>& peer_urls, SteadyTime now) {
  if (now >= next_refresh_ || peer_urls != refreshed_urls_) {
    next_refresh_ = now + kRefreshAddressesEvery;
    refreshed_urls_ = peer_urls;
    for (const std::string& text : peer_urls) {
      if (const absl::StatusOr<Url> url = ParseUrl(text); url.ok()) KnownHosts().Refresh(url->host);
    }
  }
  std::string text = KnownHosts().Encode();
  if (text == written_ || now < next_write_) return;
  const std::string path = AddressFilePath(data_dir_);
  const absl::Status status = base::ReplaceDurably(path, path + ".new", text, base::DiskError);
  if (status.ok()) {
    written_ = std::move(text);
    return;
  }
  LOG_WARN("{}; a restart may need DNS", base::Message(status));
  next_write_ = now + kRefreshAddressesEvery;
}

}  // namespace holdfast::server
