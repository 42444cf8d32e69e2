#include "agent/serve/plain_status.h"

#include <algorithm>

#include "agent/store/member_call.h"
#include "client/call/channel.h"
#include "client/call/outcome.h"
#include "protocol/reasons.h"
#include "protocol/store_family.h"
#include "wire/etcd/call_terms.h"

namespace holdfast::agent {
namespace {

// After three of these in a row, the npm package etcd3 sends its host nothing for five seconds.
constexpr grpc::StatusCode kCodesHeldAgainstHost[] = {
    grpc::StatusCode::CANCELLED,         grpc::StatusCode::UNKNOWN,
    grpc::StatusCode::DEADLINE_EXCEEDED, grpc::StatusCode::RESOURCE_EXHAUSTED,
    grpc::StatusCode::ABORTED,           grpc::StatusCode::INTERNAL,
    grpc::StatusCode::UNAVAILABLE};

// The methods whose outcome cannot be in doubt. A lease that was renewed without a response only
// lasts longer than its holder expects.
constexpr std::string_view kHarmlessPaths[] = {"/etcdserverpb.KV/Range",
                                               "/etcdserverpb.KV/RangeStream",
                                               "/etcdserverpb.Lease/LeaseKeepAlive",
                                               "/etcdserverpb.Lease/LeaseTimeToLive",
                                               "/etcdserverpb.Lease/LeaseLeases",
                                               "/etcdserverpb.Auth/AuthStatus",
                                               "/etcdserverpb.Auth/RoleGet",
                                               "/etcdserverpb.Auth/RoleList",
                                               "/etcdserverpb.Auth/UserGet",
                                               "/etcdserverpb.Auth/UserList",
                                               "/etcdserverpb.Cluster/MemberList",
                                               "/etcdserverpb.Maintenance/Hash",
                                               "/etcdserverpb.Maintenance/HashKV",
                                               "/etcdserverpb.Maintenance/Snapshot",
                                               "/etcdserverpb.Maintenance/Status",
                                               "/v3electionpb.Election/Leader",
                                               "/v3electionpb.Election/Observe"};

bool HasHadNoEffect(std::string_view path, const grpc::Status& status) {
  if (std::ranges::count(kHarmlessPaths, path) > 0 ||
      protocol::HasReason(status.error_message(), protocol::Reason::kNotSent)) {
    return true;
  }
  const internal::Outcome outcome = internal::Classify(status, {.write = true});
  return outcome == internal::Outcome::kNoLeader ? NoLeaderMeansNoEffect(path)
                                                 : internal::CertainlyNoEffect(outcome);
}

}  // namespace

bool IsOfPlainClient(std::string_view path, const server::CallContext& context) {
  // A local call comes from the JSON gateway or Workers KV, whose clients retry after a 503.
  return !context.IsLocal() && !path.starts_with("/holdfast.") &&
         !context.Metadata("user-agent").value_or("").ends_with(internal::kUserAgent) &&
         !context.Metadata(protocol::kOwnStoreKey).has_value() &&
         !context.Metadata(server::kSessionKey).has_value();
}

grpc::Status StatusForPlainClient(std::string_view path, bool is_read_only,
                                  const grpc::Status& status) {
  // Go's client logs in for each Watch stream, and gives its watches up after any other code.
  if (std::ranges::count(kCodesHeldAgainstHost, status.error_code()) == 0 ||
      path == "/etcdserverpb.Watch/Watch" || path == "/etcdserverpb.Auth/Authenticate") {
    return status;
  }
  // The message stays, because clients recognize etcd's errors by it.
  return {is_read_only || HasHadNoEffect(path, status) ? grpc::StatusCode::FAILED_PRECONDITION
                                                       : grpc::StatusCode::DATA_LOSS,
          status.error_message()};
}

}  // namespace holdfast::agent
