#include "bench/cluster/endpoint.h"

#include <fmt/format.h>
#include <grpcpp/grpcpp.h>

#include <chrono>
#include <memory>

#include "absl/strings/numbers.h"
#include "absl/strings/str_split.h"
#include "base/endpoint.h"
#include "base/strings.h"
#include "base/user_text.h"
#include "bench/cluster/connect.h"
#include "etcd/rpc.grpc.pb.h"

namespace holdfast::bench {
namespace {

// This is more lenient than the client library: an IPv6 address may have a zone, for example.
bool IsHostAndPort(const base::EndpointParts& parts) {
  const std::string_view host = parts.host;
  uint32_t port = 0;
  return !host.empty() && host.find_first_of("/ \t") == std::string_view::npos &&
         (host.find(':') == std::string_view::npos || host.starts_with('[')) &&
         absl::SimpleAtoi(base::ToAbsl(parts.port), &port) && port >= 1 && port <= 65535;
}

absl::StatusOr<std::string> ParseEndpoint(std::string_view text, bool tls) {
  const auto parts = base::SplitEndpoint(text);
  if (!parts.has_value() || !IsHostAndPort(*parts)) {
    return absl::InvalidArgumentError(fmt::format(
        "endpoint '{}': expected host:port, for example 127.0.0.1:2379", base::Printable(text)));
  }
  return std::string(parts->tls.value_or(tls) ? kHttps : "").append(parts->address);
}

}  // namespace

absl::StatusOr<std::vector<std::string>> ParseEndpoints(std::string_view list, bool tls) {
  std::vector<std::string> endpoints;
  for (absl::string_view part : absl::StrSplit(base::ToAbsl(list), ',')) {
    absl::StatusOr<std::string> endpoint = ParseEndpoint(base::Trim(base::ToStd(part)), tls);
    if (!endpoint.ok()) return endpoint.status();
    endpoints.push_back(*std::move(endpoint));
  }
  if (endpoints.size() > kMaxEndpoints) {
    return absl::InvalidArgumentError(fmt::format("more than {} endpoints", kMaxEndpoints));
  }
  for (const std::string& endpoint : endpoints) {
    if (endpoint.starts_with(kHttps) == endpoints[0].starts_with(kHttps)) continue;
    return absl::InvalidArgumentError(
        "some endpoints use TLS and some do not: write https:// before all or none");
  }
  return endpoints;
}

absl::StatusOr<EndpointStatus> GetEndpointStatus(const std::string& endpoint,
                                                 absl::Duration timeout) {
  grpc::ChannelArguments args;
  args.SetInt(GRPC_ARG_USE_LOCAL_SUBCHANNEL_POOL, 1);
  args.SetInt(GRPC_ARG_ENABLE_HTTP_PROXY, 0);
  auto stub = etcdserverpb::Maintenance::NewStub(ConnectChannel(endpoint, args));
  grpc::ClientContext context;
  context.set_deadline(std::chrono::system_clock::now() + absl::ToChronoNanoseconds(timeout));
  AttachToken(LoginOf(endpoint).token, context);
  etcdserverpb::StatusResponse reply;
  const grpc::Status status = stub->Status(&context, etcdserverpb::StatusRequest(), &reply);
  if (status.error_code() == grpc::StatusCode::UNAUTHENTICATED ||
      status.error_message() == "etcdserver: user name is empty") {
    return absl::UnauthenticatedError(fmt::format(
        "{} requires a login ({}): give --user and --password-file, or a valid --token-file",
        endpoint, status.error_message()));
  }
  if (!status.ok()) {
    return absl::UnavailableError(fmt::format("no server responds at {}: {}", endpoint,
                                              ExplainFailedCall(endpoint, status.error_message())));
  }
  return EndpointStatus{.version = reply.version(),
                        .member_id = reply.header().member_id(),
                        .leader = reply.leader(),
                        .db_size_bytes = reply.dbsize()};
}

absl::StatusOr<std::vector<std::string>> SelectTargets(const std::vector<std::string>& endpoints,
                                                       bool leader_only, absl::Duration timeout) {
  std::vector<std::string> leaders;
  for (const std::string& endpoint : endpoints) {
    const absl::StatusOr<EndpointStatus> status = GetEndpointStatus(endpoint, timeout);
    if (!status.ok()) return status.status();
    if (status->leader != 0 && status->leader == status->member_id) leaders.push_back(endpoint);
  }
  if (!leader_only) return endpoints;
  if (leaders.empty()) {
    return absl::NotFoundError(
        "--targets leader: none of the endpoints is the leader; list every member");
  }
  return leaders;
}

}  // namespace holdfast::bench
