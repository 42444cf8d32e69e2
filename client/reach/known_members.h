// Decides which of the members' advertised URLs a client may use besides its configured endpoints
// (docs/internals/client.md, "Following the members"). The functions are pure.
#pragma once

#include <cstddef>
#include <cstdint>
#include <optional>
#include <string>
#include <vector>

#include "client/config/endpoint.h"

namespace etcdserverpb {
class MemberListResponse;
}  // namespace etcdserverpb

namespace holdfast::internal {

// The most URLs that a client learns. With its configured endpoints, they stay within
// kEndpointsMax.
inline constexpr size_t kLearnedUrlsMax = 16;

struct KnownMembers {
  uint64_t cluster_id = 0;
  // Of the client's own store. It is 0 for etcd, and before the client has seen a store.
  uint64_t incarnation = 0;
  // This cluster has at some time advertised a majority of the configured endpoints. So it is the
  // one that the user meant, and not a stranger at one of those addresses.
  bool is_confirmed = false;
  // Sorted. Members that are at a configured endpoint are left out.
  std::vector<std::string> urls = {};

  bool operator==(const KnownMembers&) const = default;
};

struct MemberListVerdict {
  KnownMembers members;
  // The endpoint is an agent, a tunnel or a load balancer, so later lists will hardly differ.
  bool is_indirect = false;
};

// Returns what a client knows after `responder`, one of its endpoints, has sent `list`. Returns
// nullopt if the list is to be ignored. `incarnation` is as in KnownMembers.
std::optional<MemberListVerdict> JudgeMemberList(const etcdserverpb::MemberListResponse& list,
                                                 const Endpoint& responder,
                                                 const std::vector<Endpoint>& configured,
                                                 const KnownMembers& before, uint64_t incarnation);

// Returns true if a client with these endpoints may use a URL that it has saved.
bool MayUseSavedUrl(const std::string& url, const std::vector<Endpoint>& configured);

// Returns "http://host:port" or "https://host:port", in one spelling for each host and port.
std::string UrlOf(const Endpoint& endpoint);

}  // namespace holdfast::internal
