// What holdfastctl asks that the client library does not offer: the state of each single member,
// and changes that are sent once.
#pragma once

#include <optional>
#include <string>
#include <vector>

#include "absl/status/statusor.h"
#include "absl/time/time.h"
#include "ctl/common/commands.h"
#include "ctl/remote/remote.h"
#include "etcd/rpc.pb.h"
#include "holdfast/changes.pb.h"
#include "holdfast/freshness.h"

namespace holdfast::ctl {

// One call to one endpoint, logged in as `common` says.
absl::Status AskEndpoint(const Common& common, const internal::Endpoint& endpoint,
                         absl::Duration timeout, const ChannelCall& call);

// To the first of `endpoints` that takes a connection, can judge the caller and does not lack a
// leader: a change that may have taken effect is never sent twice. Unavailable: nobody was
// reachable, or the server says that nothing was changed. Aborted: the outcome is unknown.
// Otherwise what the server said.
// `work`: how long the call itself may take, if that is not common.timeout.
absl::Status SendOnce(const Common& common, const std::vector<std::string>& endpoints,
                      const ChannelCall& call, std::optional<absl::Duration> work = std::nullopt);

// What a member says of itself beyond etcd's answer. All is empty or 0 for etcd.
struct ReleaseInfo {
  std::string release = {};
  std::optional<uint32_t> level = std::nullopt;
  std::optional<uint32_t> store_format = std::nullopt;
  protocol::StoreId store = {};
};

struct EndpointStatus {
  std::string endpoint;
  absl::StatusOr<etcdserverpb::StatusResponse> status;
  std::optional<Freshness> fresh;    // of a read of this member's own data; nullopt: it failed
  v1::RepairsResponse repairs = {};  // empty also if it cannot tell, or does not tell this caller
  ReleaseInfo info = {};
};

// Asks all endpoints at once, each for at most the timeout; in the order given. One that
// fails says so in its status. REQUIRES: endpoints that ParseEndpoint accepts.
std::vector<EndpointStatus> AskStatus(const Common& common);

struct EndpointHealth {
  std::string endpoint;
  absl::Status status;  // OK: no alarm, and it answered a linearizable read, if only with a denial
  absl::Duration took;
};

// As AskStatus.
std::vector<EndpointHealth> AskHealth(const Common& common);

struct MemberList {
  etcdserverpb::MemberListResponse response;
  bool linearizable = true;  // false: one member's own view, for want of a quorum
};

// From the first endpoint that answers: with a quorum if there is one, else its own view.
absl::StatusOr<MemberList> AskMembers(const Common& common);

}  // namespace holdfast::ctl
