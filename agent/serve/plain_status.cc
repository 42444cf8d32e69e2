#include "agent/serve/plain_status.h"

#include <algorithm>

#include "agent/serve/reads.h"
#include "agent/store/member_call.h"
#include "client/call/outcome.h"
#include "protocol/reasons.h"

namespace holdfast::agent {
namespace {

// A lease that was renewed without a response only lasts longer than its holder expects.
constexpr std::string_view kHarmlessPaths[] = {"/etcdserverpb.KV/Range",
                                               "/etcdserverpb.KV/RangeStream",
                                               "/etcdserverpb.Lease/LeaseKeepAlive",
                                               "/etcdserverpb.Lease/LeaseTimeToLive",
                                               "/etcdserverpb.Lease/LeaseLeases",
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

bool IsHeldAgainstHost(const grpc::Status& status) {
  return status.error_code() == grpc::StatusCode::UNAVAILABLE ||
         status.error_code() == grpc::StatusCode::RESOURCE_EXHAUSTED;
}

bool IsHarmlessMethod(std::string_view path) {
  return std::ranges::count(kHarmlessPaths, path) > 0;
}

grpc::Status StatusForPlainClient(const PlainCall& call, const grpc::Status& status) {
  // Go's client logs in for each Watch stream, and gives its watches up after any other code.
  if (!IsHeldAgainstHost(status) || call.path == "/etcdserverpb.Watch/Watch" ||
      call.path == "/etcdserverpb.Auth/Authenticate") {
    return status;
  }
  const internal::Outcome outcome = internal::Classify(status, {.write = true});
  const bool is_refused = outcome == internal::Outcome::kNoLeader
                              ? NoLeaderMeansNoEffect(call.path)
                              : internal::CertainlyNoEffect(outcome);
  const bool has_no_effect =
      call.is_read_only || IsHarmlessMethod(call.path) ||
      protocol::HasReason(status.error_message(), protocol::Reason::kNotSent) || is_refused;
  if (!has_no_effect) return status;
  if (!call.is_repeated) return {grpc::StatusCode::FAILED_PRECONDITION, status.error_message()};
  return {grpc::StatusCode::DATA_LOSS,
          "holdfast: the outcome is unknown: an equal request may just have been applied, and this "
          "one has failed: " +
              status.error_message()};
}

}  // namespace holdfast::agent
