#include "agent/serve/plain_status.h"

#include <algorithm>

#include "agent/serve/reads.h"
#include "client/call/outcome.h"
#include "protocol/reasons.h"

namespace holdfast::agent {
namespace {

// The methods whose outcome cannot be in doubt. A lease that was renewed without a response only
// lasts longer than its holder expects, and a login only makes a token.
constexpr std::string_view kHarmlessPaths[] = {"/etcdserverpb.KV/Range",
                                               "/etcdserverpb.KV/RangeStream",
                                               "/etcdserverpb.Lease/LeaseKeepAlive",
                                               "/etcdserverpb.Lease/LeaseTimeToLive",
                                               "/etcdserverpb.Lease/LeaseLeases",
                                               "/etcdserverpb.Auth/Authenticate",
                                               "/etcdserverpb.Auth/AuthStatus",
                                               "/etcdserverpb.Cluster/MemberList",
                                               "/etcdserverpb.Maintenance/Status",
                                               "/v3electionpb.Election/Leader",
                                               "/v3electionpb.Election/Observe"};

}  // namespace

bool IsOfPlainClient(const server::CallContext& context) {
  // Every release of the library has this user agent, and not every one sends metadata of its own.
  return !context.Metadata("user-agent").value_or("").starts_with("grpc-c++/") &&
         !context.Metadata(kWorkersKvKey).has_value();
}

grpc::Status StatusForPlainClient(std::string_view path, bool is_read_only,
                                  const grpc::Status& status) {
  if (status.error_code() != grpc::StatusCode::UNAVAILABLE &&
      status.error_code() != grpc::StatusCode::RESOURCE_EXHAUSTED) {
    return status;
  }
  // Go's client resumes a watch only after UNAVAILABLE.
  if (path == "/etcdserverpb.Watch/Watch") return status;
  const bool has_no_effect =
      is_read_only || std::ranges::count(kHarmlessPaths, path) > 0 ||
      protocol::HasReason(status.error_message(), protocol::Reason::kNotSent) ||
      internal::CertainlyNoEffect(internal::Classify(status, {.write = true}));
  if (!has_no_effect) return status;
  return {grpc::StatusCode::FAILED_PRECONDITION, status.error_message()};
}

}  // namespace holdfast::agent
