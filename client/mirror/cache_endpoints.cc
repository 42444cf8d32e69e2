#include "client/mirror/cache_endpoints.h"

#include <fcntl.h>

#include <algorithm>
#include <set>
#include <sstream>

#include <fmt/format.h>
#include <fmt/ranges.h>

#include "base/endpoint.h"
#include "base/file.h"
#include "base/strings.h"
#include "base/user_text.h"
#include "client/config/tls_files.h"
#include "client/disk/cluster_caches.h"
#include "client/process/disk_file.h"
#include "protocol/record_digest.h"
#include "protocol/store_family.h"

namespace holdfast::internal {
namespace {

// About 20,000 lines. A file that has grown beyond this is begun again.
constexpr size_t kEndpointsFileBytesMax = size_t{1} << 20;

std::string EndpointsPath(const std::string& dir) { return dir + "/endpoints"; }

std::string LineStartOf(uint64_t incarnation) {
  return fmt::format("holdfast-endpoint 1 {:07x} ", incarnation >> protocol::kFamilyShift);
}

// A move to TLS, or back, may change the port but keeps the host. This sorts after the endpoints.
std::string HostEntryOf(const Endpoint& endpoint, bool uses_tls) {
  const std::string name = recorded_name_of(endpoint);
  const std::string host(base::WithoutPort(name));
  return (uses_tls ? "~tls " : "~plain ") + (host.starts_with("127.") ? "localhost" : host);
}

// Identifies the CAs that the endpoint trusts. It is empty without TLS, and with the system's CAs.
std::string AuthorityEntryOf(const Endpoint& endpoint) {
  const auto material = endpoint.tls != nullptr ? endpoint.tls->Read().material : nullptr;
  if (material == nullptr || material->roots.empty()) return "";
  return fmt::format("~ca {:016x}", protocol::DigestOfContent("", material->roots).low);
}

// Returns an endpoint that has the address and port of a recorded one, or null.
const Endpoint* FindAlias(const std::string& dir, const std::set<std::string>& recorded,
                          const std::vector<Endpoint>& endpoints, const AddressLookup& lookup) {
  std::set<std::string> names = recorded;
  std::erase_if(names, [](const std::string& name) { return name.starts_with('~'); });
  const std::set<std::string> earlier = names;
  for (const Endpoint& endpoint : endpoints) names.insert(recorded_name_of(endpoint));
  const auto addresses = AddressesOfEndpoints(names, dir, lookup);
  for (const Endpoint& endpoint : endpoints) {
    const std::string name = recorded_name_of(endpoint);
    // A proxy may serve several clusters at one address, and tell them apart by the name in TLS.
    const bool may_be_routed = endpoint.tls != nullptr && HasHostName(name) &&
                               !recorded.contains(AuthorityEntryOf(endpoint));
    const auto is_alias = [&](const std::string& other) {
      const std::set<std::string>& own = addresses.at(name);
      return std::ranges::find_first_of(own, addresses.at(other)) != own.end() &&
             !(may_be_routed && HasHostName(other));
    };
    if (std::ranges::any_of(earlier, is_alias)) return &endpoint;
  }
  return nullptr;
}

absl::StatusOr<std::set<std::string>> RecordedEndpoints(const std::string& path,
                                                        uint64_t incarnation) {
  const auto file = OpenFile(path, O_RDONLY | O_NONBLOCK);
  if (!file.ok()) return std::set<std::string>();
  const auto text = base::ReadAll(file->get(), path, kEndpointsFileBytesMax, DiskError);
  if (!text.ok()) return text.status();
  const std::string start = LineStartOf(incarnation);
  std::set<std::string> names;
  std::istringstream lines(*text);
  // An interrupted write leaves a part of a line, after which the next one begins.
  for (std::string line; std::getline(lines, line) && !lines.eof();) {
    if (const size_t at = line.rfind(start); at != std::string::npos)
      names.emplace(base::Trim(std::string_view(line).substr(at + start.size())));
  }
  return names;
}

bool IsSpelledIn(const std::set<std::string>& recorded, const std::vector<Endpoint>& endpoints) {
  return std::ranges::any_of(endpoints, [&](const Endpoint& one) {
    return recorded.contains(recorded_name_of(one)) ||
           recorded.contains(HostEntryOf(one, one.tls == nullptr));
  });
}

}  // namespace

void RecordCacheEndpoints(const std::string& dir, uint64_t incarnation,
                          const std::vector<Endpoint>& endpoints) {
  if (incarnation == 0) return;
  const std::string path = EndpointsPath(dir);
  const auto recorded = RecordedEndpoints(path, incarnation);
  std::set<std::string> entries;
  for (const Endpoint& endpoint : endpoints) {
    entries.insert({recorded_name_of(endpoint), HostEntryOf(endpoint, endpoint.tls != nullptr),
                    AuthorityEntryOf(endpoint)});
  }
  std::string lines;
  for (const std::string& entry : entries) {
    if (!entry.empty() && (!recorded.ok() || !recorded->contains(entry)))
      lines += LineStartOf(incarnation) + entry + "\n";
  }
  if (lines.empty()) return;
  const auto file =
      OpenFile(path, O_WRONLY | O_CREAT | O_APPEND | O_NONBLOCK | (recorded.ok() ? 0 : O_TRUNC));
  if (file.ok()) base::WriteAll(file->get(), path, lines, DiskError).IgnoreError();
}

absl::Status CheckCacheEndpoints(const std::string& dir, uint64_t incarnation,
                                 const std::vector<Endpoint>& endpoints,
                                 const AddressLookup& lookup) {
  const auto recorded = RecordedEndpoints(EndpointsPath(dir), incarnation);
  if (!recorded.ok() || recorded->empty() || IsSpelledIn(*recorded, endpoints))
    return absl::OkStatus();
  if (const Endpoint* const alias = FindAlias(dir, *recorded, endpoints, lookup)) {
    RecordCacheEndpoints(dir, incarnation, {*alias});
    return absl::OkStatus();
  }
  return absl::FailedPreconditionError(fmt::format(
      "the disk cache in {} was filled from {}, which is not among this client's endpoints, so "
      "it is not used. If it is the same cluster and that is down, delete {}",
      dir, base::Printable(*recorded->begin()), EndpointsPath(dir)));
}

CacheChoice ChooseCache(const std::string& dir, std::string_view prefix,
                        const std::vector<Endpoint>& endpoints, const AddressLookup& lookup) {
  const std::vector<ClusterCache> caches = ClusterCachesIn(dir, prefix);
  // The spellings of all caches come first, because comparing addresses may wait for DNS.
  for (const ClusterCache& cache : caches) {
    const auto recorded = RecordedEndpoints(EndpointsPath(cache.dir), cache.incarnation);
    if (recorded.ok() && IsSpelledIn(*recorded, endpoints)) return {cache.dir};
  }
  absl::Status foreign;
  for (const ClusterCache& cache : caches) {
    foreign = CheckCacheEndpoints(cache.dir, cache.incarnation, endpoints, lookup);
    if (foreign.ok()) return {cache.dir};
  }
  if (caches.empty() || caches.back().dir != dir) return {dir, foreign};
  std::set<std::string> names;
  for (const Endpoint& endpoint : endpoints) names.insert(recorded_name_of(endpoint));
  return {ClusterSubdirectory(dir, fmt::format("{}", fmt::join(names, ","))), foreign};
}

}  // namespace holdfast::internal
