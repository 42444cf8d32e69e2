#include "client/reach/known_members.h"

#include <arpa/inet.h>

#include <algorithm>
#include <array>
#include <set>
#include <string_view>
#include <tuple>

#include <fmt/format.h>

#include "absl/strings/ascii.h"
#include "base/endpoint.h"
#include "etcd/rpc.pb.h"
#include "protocol/store_family.h"

namespace holdfast::internal {
namespace {

// A DNS name has at most 253 bytes.
constexpr size_t kAdvertisedUrlBytesMax = 300;

// Returns the host in lower case. An IPv6 address gets its shortest form, without brackets.
std::string CanonicalHostOf(std::string_view address) {
  std::string host(base::ParseHost(base::WithoutPort(address)).value_or(""));
  absl::AsciiStrToLower(&host);
  in6_addr bytes = {};
  std::array<char, INET6_ADDRSTRLEN> text = {};
  if (inet_pton(AF_INET6, host.c_str(), &bytes) != 1) return host;
  return inet_ntop(AF_INET6, &bytes, text.data(), text.size());
}

// Returns true if a connection to the endpoint stays on the machine that opens it.
bool LeadsToOwnMachine(const Endpoint& endpoint) {
  std::string host = CanonicalHostOf(endpoint.name);
  if (host.ends_with('.')) host.pop_back();
  constexpr std::string_view kMapped = "::ffff:";
  if (host.starts_with(kMapped)) host.erase(0, kMapped.size());
  // Like getaddrinfo, inet_aton accepts short forms such as 127.1.
  if (in_addr bytes = {}; inet_aton(host.c_str(), &bytes) != 0)
    return bytes.s_addr == INADDR_ANY || ntohl(bytes.s_addr) >> IN_CLASSA_NSHIFT == IN_LOOPBACKNET;
  return host == "localhost" || host.ends_with(".localhost") || host == "::1" || host == "::";
}

bool UsesTls(const Endpoint& endpoint) { return endpoint.tls != nullptr; }

// Returns nullopt unless `url` is a URL with http or https. A unix socket is never learned.
std::optional<Endpoint> ParseAdvertisedUrl(const std::string& url) {
  const std::optional<base::EndpointParts> parts = base::SplitEndpoint(url);
  if (url.size() > kAdvertisedUrlBytesMax || !std::ranges::all_of(url, absl::ascii_isgraph) ||
      !parts.has_value() || !parts->tls.has_value()) {
    return std::nullopt;
  }
  const auto endpoint = ParseEndpoint(url);
  return endpoint.ok() ? std::optional(*endpoint) : std::nullopt;
}

struct AdvertisedUrl {
  std::string url;
  uint64_t member = 0;
  bool is_learner = false;
  int position = 0;  // Among the URLs of its member.
  bool uses_tls = false;
  bool is_loopback = false;
};

// The first URL of each member comes first, so that a limit cuts off the least useful ones.
std::vector<AdvertisedUrl> AdvertisedUrlsOf(const etcdserverpb::MemberListResponse& list) {
  std::vector<AdvertisedUrl> urls;
  for (const etcdserverpb::Member& member : list.members()) {
    for (int i = 0; i < member.clienturls_size(); ++i) {
      const std::optional<Endpoint> endpoint = ParseAdvertisedUrl(member.clienturls(i));
      if (!endpoint.has_value()) continue;
      urls.push_back({.url = UrlOf(*endpoint),
                      .member = member.id(),
                      .is_learner = member.islearner(),
                      .position = i,
                      .uses_tls = UsesTls(*endpoint),
                      .is_loopback = LeadsToOwnMachine(*endpoint)});
    }
  }
  std::ranges::sort(urls, {}, [](const AdvertisedUrl& one) {
    return std::tie(one.position, one.is_learner, one.url);
  });
  return urls;
}

bool IsSameInstallation(const KnownMembers& one, const KnownMembers& other) {
  // A restore changes the cluster id, so that is compared only for want of anything better.
  return one.incarnation != 0 && other.incarnation != 0
             ? !protocol::AreUnrelated(one.incarnation, other.incarnation)
             : one.cluster_id == other.cluster_id;
}

}  // namespace

std::string UrlOf(const Endpoint& endpoint) {
  const std::string name = recorded_name_of(endpoint);
  const std::optional<base::EndpointParts> parts = base::SplitEndpoint(name);
  const std::string host = CanonicalHostOf(name);
  if (!parts.has_value() || host.empty()) return name;
  return fmt::format("{}://{}:{}", UsesTls(endpoint) ? "https" : "http",
                     host.contains(':') ? "[" + host + "]" : host,
                     base::ParsePort(parts->port).value_or(0));
}

bool MayUseSavedUrl(const std::string& url, const std::vector<Endpoint>& configured) {
  const std::optional<Endpoint> endpoint = ParseAdvertisedUrl(url);
  return endpoint.has_value() &&
         (UsesTls(*endpoint) || std::ranges::none_of(configured, UsesTls)) &&
         (!LeadsToOwnMachine(*endpoint) || std::ranges::any_of(configured, LeadsToOwnMachine));
}

std::optional<MemberListVerdict> JudgeMemberList(const etcdserverpb::MemberListResponse& list,
                                                 const Endpoint& responder,
                                                 const std::vector<Endpoint>& configured,
                                                 const KnownMembers& before, uint64_t incarnation) {
  // A member that is missing from its own list is being removed, or has yet to catch up. An empty
  // list is from an agent.
  if (!list.members().empty() &&
      std::ranges::none_of(list.members(), [&list](const etcdserverpb::Member& member) {
        return member.id() == list.header().member_id() && !member.clienturls().empty();
      })) {
    return std::nullopt;
  }
  std::set<std::string> own_urls;
  for (const Endpoint& endpoint : configured) own_urls.insert(UrlOf(endpoint));
  const std::vector<AdvertisedUrl> advertised = AdvertisedUrlsOf(list);
  std::set<std::string> own_advertised;
  std::set<uint64_t> reached_members;
  for (const AdvertisedUrl& one : advertised) {
    if (!own_urls.contains(one.url)) continue;
    own_advertised.insert(one.url);
    reached_members.insert(one.member);
  }
  const std::string responder_url = UrlOf(responder);
  // An agent of 1.0.0 names itself as the URL of every member.
  const auto namings = std::ranges::count(advertised, responder_url, &AdvertisedUrl::url);
  MemberListVerdict verdict = {
      .members = {.cluster_id = list.header().cluster_id(), .incarnation = incarnation}};
  KnownMembers& known = verdict.members;
  if (!own_urls.contains(responder_url)) {
    // A learned endpoint speaks for the configured one from which it descends.
    if (namings == 0 || !IsSameInstallation(before, known)) return std::nullopt;
  } else if (own_advertised.empty()) {
    verdict.is_indirect = true;
    return verdict;
  }
  known.is_confirmed = 2 * own_advertised.size() > own_urls.size() ||
                       (before.is_confirmed && IsSameInstallation(before, known));
  const bool needs_tls = UsesTls(responder) || std::ranges::any_of(configured, UsesTls);
  const bool takes_loopback = namings > 0 && LeadsToOwnMachine(responder);
  const size_t room = std::min(kLearnedUrlsMax, kEndpointsMax - configured.size());
  std::set<std::string> urls;
  for (const AdvertisedUrl& one : advertised) {
    if (urls.size() < room && !reached_members.contains(one.member) &&
        (one.uses_tls || !needs_tls) && (!one.is_loopback || takes_loopback)) {
      urls.insert(one.url);
    }
  }
  known.urls.assign(urls.begin(), urls.end());
  verdict.is_indirect = namings > 1 && urls.empty();
  return verdict;
}

}  // namespace holdfast::internal
