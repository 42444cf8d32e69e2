#include "ctl/writes/changes_remote.h"

#include <algorithm>
#include <string>
#include <thread>
#include <vector>

#include <fmt/format.h>
#include <fmt/ranges.h>

#include "base/steady.h"
#include "base/strings.h"
#include "base/user_text.h"
#include "client/call/grpc_time.h"
#include "client/call/outcome.h"
#include "client/call/rpc.h"
#include "ctl/output/output.h"

namespace holdfast::ctl {
namespace {

constexpr absl::Duration kProbeTimeMax = absl::Seconds(5);
constexpr absl::Duration kEndpointRetryDelay = absl::Milliseconds(100);
// This is long, because an error message may name a key and its author.
constexpr size_t kRejectionBytesShown = 2000;

}  // namespace

absl::StatusOr<ChangesRemote> ChangesRemote::Open(const Common& common,
                                                  absl::Duration call_timeout) {
  auto remote = Remote::Open(common.endpoints, common.timeout, common.tls, common.credentials);
  if (!remote.ok()) return remote.status();
  return ChangesRemote(*std::move(remote), call_timeout);
}

std::optional<v1::Repair> ChangesRemote::FindUnfinishedRollback(const std::string& prefix) {
  const Freshness last_freshness = fresh_;
  const auto all = Invoke(CallMode::kLocalRead, &Stub::Repairs, v1::RepairsRequest());
  fresh_ = last_freshness;
  if (!all.ok()) return std::nullopt;
  for (const v1::Repair& rollback : all->repairs()) {
    if (rollback.prefix() == prefix) return rollback;
  }
  return std::nullopt;
}

absl::Status ChangesRemote::TryEndpoints(CallMode mode, const Call& call) {
  using Kind = Reply::Kind;
  const absl::Duration give_up = base::SteadyNow() + remote_->timeout();
  while (true) {
    const std::vector<Route> routes = remote_->routes();
    std::vector<std::string> result;
    size_t without_service = 0;
    bool worth_waiting = false;
    for (size_t i = 0; i < routes.size(); ++i) {
      const size_t at = (first_ + i) % routes.size();
      Reply reply = Probe(routes[at]);
      if (reply.status.ok()) reply = CallEndpoint(routes[at], mode, call_timeout_, call);
      if (reply.kind == Kind::kFinal) {
        first_ = absl::IsUnknown(reply.status) ? at + 1 : at;
        return reply.status;
      }
      without_service += reply.kind == Kind::kNoService ? 1 : 0;
      worth_waiting |= reply.kind == Kind::kRetryLater;
      result.push_back(
          fmt::format("{}: {}", routes[at].endpoint.name, base::Message(reply.status)));
    }
    const std::string all = fmt::to_string(fmt::join(result, "; "));
    if (without_service == routes.size()) return absl::UnimplementedError(all);
    const bool waits = worth_waiting && (mode == CallMode::kRead || mode == CallMode::kWrite);
    if (!waits || base::SteadyNow() + kEndpointRetryDelay > give_up) {
      return absl::UnavailableError("no endpoint could serve the request. Tried: " + all);
    }
    std::this_thread::sleep_for(absl::ToChronoMilliseconds(kEndpointRetryDelay));
  }
}

ChangesRemote::Reply ChangesRemote::Probe(const Route& route) {
  Reply reply =
      CallEndpoint(route, CallMode::kLocalRead, std::min(remote_->timeout(), kProbeTimeMax),
                   [](const Channel& channel, grpc::ClientContext* context) {
                     v1::RepairsResponse unused;
                     return Stub(channel).Repairs(context, {}, &unused);
                   });
  // Any definite response other than a failed login shows that the endpoint is reachable.
  const bool reachable =
      reply.kind == Reply::Kind::kFinal && !absl::IsUnauthenticated(reply.status);
  return reachable ? Reply() : reply;
}

ChangesRemote::Reply ChangesRemote::CallEndpoint(const Route& route, CallMode mode,
                                                 absl::Duration timeout, const Call& call) {
  using Kind = Reply::Kind;
  std::optional<grpc::Status> result;  // nullopt if the login failed, so the call was not sent.
  const absl::Status status = remote_->LoggedIn(route, [&](const internal::AuthToken& token) {
    grpc::ClientContext context;
    context.set_deadline(internal::GrpcDeadlineIn(timeout));
    route.Address(token, context);
    if (mode != CallMode::kLocalRead) context.AddMetadata("hasleader", "true");
    if (mode == CallMode::kWrite) AddReason(why_, context);
    result = call(route.channel, &context);
    return FromGrpc(*result, route.endpoint);
  });
  if (status.ok() || IsAccessDenied(status)) return {Kind::kFinal, status};
  if (absl::IsUnimplemented(status)) {
    return {Kind::kNoService,
            absl::UnimplementedError("it is etcd, or a Holdfast release that lacks this call")};
  }
  if (!result.has_value()) return {Kind::kUnreachable, status};
  const internal::Outcome outcome =
      internal::Classify(*result, {.write = mode == CallMode::kWrite});
  // From this service, ABORTED is a definite result: another client made a change first.
  if (outcome == internal::Outcome::kRefused || absl::IsAborted(status)) {
    return {Kind::kFinal,
            absl::Status(status.code(),
                         base::EscapeForMessage(result->error_message(), kRejectionBytesShown))};
  }
  if (mode == CallMode::kWrite && !internal::CertainlyNoEffect(outcome)) {
    return {Kind::kFinal,
            absl::UnknownError(fmt::format("{}: {}", route.endpoint.name, base::Message(status)))};
  }
  return {internal::Reached(outcome) ? Kind::kRetryLater : Kind::kUnreachable, status};
}

void ChangesRemote::PrintStaleWarning(std::ostream& err) const {
  err << "holdfastctl: no quorum responded; this is one member's local view: "
      << FreshnessText(fresh_) << "\n";
}

}  // namespace holdfast::ctl
