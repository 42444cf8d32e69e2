#include "ctl/remote/admin.h"

#include <algorithm>
#include <functional>
#include <future>
#include <memory>

#include <fmt/format.h>
#include <fmt/ranges.h>
#include <grpcpp/client_context.h>

#include "absl/strings/numbers.h"
#include "base/steady.h"
#include "base/strings.h"
#include "client/call/grpc_time.h"
#include "client/call/handshake_errors.h"
#include "client/call/rpc.h"
#include "client/common/fixed_endpoints.h"
#include "client/config/endpoint.h"
#include "ctl/remote/remote.h"
#include "etcd/rpc.grpc.pb.h"
#include "holdfast/changes.grpc.pb.h"
#include "holdfast/client.h"
#include "protocol/etcd_texts.h"

namespace holdfast::ctl {
namespace {

// The age of a read does not depend on the key; one that does not exist is the cheapest.
constexpr char kProbeKey[] = "holdfastctl/status";

// For the call that only learns why there is no connection; it fails at once as a rule.
constexpr absl::Duration kAskWhyMax = absl::Milliseconds(250);

// What the server said, or that it said nothing: then a change may have happened all the same.
absl::Status OutcomeOf(const grpc::Status& status) {
  if (status.ok()) return absl::OkStatus();
  const std::string text = base::Printable(status.error_message(), 400);
  const bool said = text.starts_with(protocol::etcd::kTextPrefix) ||
                    text.starts_with("holdfast: ") ||
                    status.error_code() == grpc::StatusCode::UNIMPLEMENTED;
  if (!said || text.starts_with(protocol::etcd::kTimeout) || text == protocol::etcd::kStopped ||
      text == protocol::etcd::kLeaderChanged) {
    return absl::AbortedError(base::ToAbsl(text));
  }
  return absl::Status(static_cast<absl::StatusCode>(status.error_code()), base::ToAbsl(text));
}

// Gives up at once on an endpoint that refuses the connection.
bool Connects(grpc::Channel& channel, absl::Duration timeout) {
  const gpr_timespec deadline = internal::GrpcDeadlineIn(timeout);
  while (true) {
    const grpc_connectivity_state state = channel.GetState(/*try_to_connect=*/true);
    if (state == GRPC_CHANNEL_READY) return true;
    if (state == GRPC_CHANNEL_TRANSIENT_FAILURE) return false;
    if (!channel.WaitForStateChange(state, deadline)) return false;
  }
}

// Empty if it is not known.
std::string WhyNoConnection(const Route& route, absl::Duration timeout) {
  grpc::ClientContext context;
  context.set_deadline(internal::GrpcDeadlineIn(std::min(timeout, kAskWhyMax)));
  etcdserverpb::StatusResponse unused;
  const grpc::Status why =
      etcdserverpb::Maintenance::NewStub(route.channel)->Status(&context, {}, &unused);
  return internal::ExplainHandshake(route.endpoint, why.error_message()).value_or("");
}

std::optional<Freshness> AskAge(const std::string& endpoint, const TlsOptions& tls,
                                const Common& common) {
  const auto client = internal::OpenWithFixedEndpoints(
      {.endpoints = {endpoint}, .tls = tls, .credentials = common.credentials});
  if (!client.ok()) return std::nullopt;
  const auto read = (*client)->Get(
      kProbeKey, ReadOptions::Bounded(absl::InfiniteDuration()).Deadline(common.timeout));
  if (read.ok()) return read->fresh;
  return IsAccessDenied(read.status()) ? std::optional(Freshness()) : std::nullopt;
}

ReleaseInfo ReleaseTold(const grpc::ClientContext& context) {
  const auto number = [&context](const char* key) -> std::optional<uint32_t> {
    uint32_t value = 0;
    if (!absl::SimpleAtoi(base::ToAbsl(Trailer(context, key).value_or("")), &value)) return {};
    return value;
  };
  return {.release = base::Printable(Trailer(context, "holdfast-release").value_or("")),
          .level = number("holdfast-level"),
          .store_format = number("holdfast-store-format"),
          .store = internal::StoreTold(context)};
}

EndpointStatus AskOne(const std::string& text, const Common& common) {
  const auto endpoint = EndpointOf(text, common.tls);
  if (!endpoint.ok()) return {text, endpoint.status(), std::nullopt};
  etcdserverpb::StatusResponse response;
  Freshness told;
  ReleaseInfo info;
  const Route route = ConnectTo(*endpoint, common.timeout, /*asks_why=*/true);
  Login login(common.credentials);
  const absl::Status status = login.Call(route, common.timeout, [&](grpc::ClientContext* context) {
    const base::ClockSample before = base::RealClock::Get()->Sample();
    grpc::Status said =
        etcdserverpb::Maintenance::NewStub(route.channel)->Status(context, {}, &response);
    told = FreshnessTold(*context, before, response.header().revision());
    info = ReleaseTold(*context);
    return said;
  });
  if (!status.ok()) return {endpoint->name, status, std::nullopt};
  std::optional<Freshness> fresh =
      AskAge(text, endpoint->tls != nullptr ? common.tls : TlsOptions(), common);
  // Most users may not read the probe's key.
  if (fresh.has_value() && fresh->source() == Source::kUnknown && told.proof() == Proof::kProven)
    fresh = told;
  v1::RepairsResponse repairs;
  const auto ask_repairs = [&](grpc::ClientContext* context) {
    return v1::Changes::NewStub(route.channel)->Repairs(context, {}, &repairs);
  };
  login.Call(route, common.timeout, ask_repairs).IgnoreError();
  return {endpoint->name, response, fresh, repairs, info};
}

EndpointHealth ProbeHealth(const std::string& text, const Common& common) {
  const auto endpoint = EndpointOf(text, common.tls);
  if (!endpoint.ok()) return {text, endpoint.status(), {}};
  const absl::Duration began = base::SteadyNow();
  const absl::Status status =
      AskEndpoint(common, *endpoint, common.timeout, [](const auto& channel, auto* context) {
        context->AddMetadata("hasleader", "true");
        etcdserverpb::RangeRequest request;
        request.set_key(kProbeKey);
        etcdserverpb::RangeResponse response;
        return etcdserverpb::KV::NewStub(channel)->Range(context, request, &response);
      });
  const absl::Duration took = base::SteadyNow() - began;
  if (!status.ok() && !absl::IsPermissionDenied(status)) return {endpoint->name, status, took};
  etcdserverpb::AlarmResponse alarms;
  const absl::Status listed =
      AskEndpoint(common, *endpoint, common.timeout, [&](const auto& channel, auto* context) {
        return etcdserverpb::Maintenance::NewStub(channel)->Alarm(context, {}, &alarms);
      });
  // An agent's listener may not pass this call on.
  if (!listed.ok() && !IsAccessDenied(listed) && !absl::IsUnimplemented(listed)) {
    return {endpoint->name, listed, took};
  }
  if (alarms.alarms().empty()) return {endpoint->name, absl::OkStatus(), took};
  const std::string& name = etcdserverpb::AlarmType_Name(alarms.alarms(0).alarm());
  return {endpoint->name, absl::FailedPreconditionError("ALARM " + name), took};
}

template <class Answer>
std::vector<Answer> AskEach(const Common& common,
                            Answer (*ask)(const std::string&, const Common&)) {
  std::vector<std::future<Answer>> asked;
  for (const std::string& endpoint : common.endpoints) {
    asked.push_back(std::async(std::launch::async, ask, endpoint, common));
  }
  std::vector<Answer> all;
  for (auto& one : asked) all.push_back(one.get());
  return all;
}

}  // namespace

absl::Status AskEndpoint(const Common& common, const internal::Endpoint& endpoint,
                         absl::Duration timeout, const ChannelCall& call) {
  const Route route = ConnectTo(endpoint, timeout, /*asks_why=*/true);
  return Login(common.credentials).Call(route, timeout, std::bind_front(call, route.channel));
}

absl::Status SendOnce(const Common& common, const std::vector<std::string>& endpoints,
                      const ChannelCall& call, std::optional<absl::Duration> work) {
  Login login(common.credentials);
  std::vector<std::string> tried;
  absl::Status no_leader;
  for (const std::string& text : endpoints) {
    const auto endpoint = EndpointOf(text, common.tls);
    if (!endpoint.ok()) return endpoint.status();
    const absl::Duration share = common.timeout / static_cast<int64_t>(endpoints.size());
    const Route route = ConnectTo(*endpoint, share, /*asks_why=*/true);
    if (!Connects(*route.channel, share)) {
      const std::string cause = WhyNoConnection(route, share);
      tried.push_back(endpoint->name + (cause.empty() ? "" : ": " + cause));
      continue;
    }
    bool taken = false;
    absl::Status status =
        login.RunWithToken(route, common.timeout, [&](const internal::AuthToken& token) {
          grpc::ClientContext context;
          context.set_deadline(internal::GrpcDeadlineIn(work.value_or(common.timeout)));
          internal::AddToken(token, context);
          AddReason(common.why, context);
          absl::Status said = OutcomeOf(call(route.channel, &context));
          taken = !NeedsNewLogin(said) && !IsAuthDataStale(said) && !IsPausedMember(said);
          return said;
        });
    if (taken && status.message() == protocol::etcd::kNoLeader) {
      no_leader = status;  // The member has done nothing, and may only be cut off.
      continue;
    }
    if (taken || IsAccessDenied(status)) return status;
    tried.push_back(fmt::format("{}: {}", endpoint->name, base::Message(status)));
  }
  if (!no_leader.ok()) return no_leader;
  return absl::UnavailableError(base::ToAbsl(fmt::format(
      "no endpoint is reachable; nothing was changed. Tried: {}", fmt::join(tried, ", "))));
}

std::vector<EndpointStatus> AskStatus(const Common& common) { return AskEach(common, AskOne); }

std::vector<EndpointHealth> AskHealth(const Common& common) { return AskEach(common, ProbeHealth); }

absl::StatusOr<MemberList> AskMembers(const Common& common) {
  std::vector<std::string> said;
  for (const bool linearizable : {true, false}) {
    for (const std::string& text : common.endpoints) {
      const auto endpoint = EndpointOf(text, common.tls);
      if (!endpoint.ok()) return endpoint.status();
      MemberList members;
      members.linearizable = linearizable;
      // Each endpoint, in both rounds, has its share, so that a silent one does not eat it all.
      const absl::Duration share =
          common.timeout / static_cast<int64_t>(2 * common.endpoints.size());
      const absl::Status status =
          AskEndpoint(common, *endpoint, share, [&](const auto& channel, auto* context) {
            if (linearizable) context->AddMetadata("hasleader", "true");
            etcdserverpb::MemberListRequest request;
            request.set_linearizable(linearizable);
            return etcdserverpb::Cluster::NewStub(channel)->MemberList(context, request,
                                                                       &members.response);
          });
      if (status.ok()) return members;
      if (IsAccessDenied(status)) return status;
      said.push_back(fmt::format("{}: {}", endpoint->name, base::Message(status)));
    }
  }
  return absl::UnavailableError(base::ToAbsl(
      fmt::format("no endpoint could list the members. Tried: {}.", fmt::join(said, "; "))));
}

}  // namespace holdfast::ctl
