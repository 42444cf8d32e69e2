#include "server/peers/known_peers.h"

#include <fmt/format.h>

#include <cerrno>
#include <fstream>
#include <string_view>

#include "base/file.h"
#include "base/file_error.h"
#include "base/log.h"
#include "base/strings.h"
#include "wire/net/url.h"

namespace holdfast::server {
namespace {

std::string KnownPeersPath(const std::string& data_dir) { return data_dir + "/peer_urls"; }

absl::Status KnownPeersError(std::string_view action, const std::string& path, int error) {
  return base::ExplainFileError(error, fmt::format("cannot {} {}", action, path));
}

}  // namespace

std::set<std::string> ReadKnownPeers(const std::string& data_dir) {
  std::set<std::string> urls;
  std::ifstream in(KnownPeersPath(data_dir));
  for (std::string url; in >> url;) {
    if (ParseUrl(url).ok()) urls.insert(url);
  }
  if (!in.eof() && errno != ENOENT) {
    LOG_WARN("{}", base::Message(KnownPeersError("read", KnownPeersPath(data_dir), errno)));
  }
  return urls;
}

absl::Status WriteKnownPeers(const std::string& data_dir, const std::set<std::string>& urls) {
  std::string text;
  for (const std::string& url : urls) text += url + "\n";
  const std::string path = KnownPeersPath(data_dir);
  return base::ReplaceDurably(path, path + ".new", text, KnownPeersError);
}

}  // namespace holdfast::server
