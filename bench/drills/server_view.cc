#include "bench/drills/server_view.h"

#include <grpcpp/grpcpp.h>

#include <chrono>
#include <map>

#include "base/strings.h"
#include "bench/cluster/connect.h"
#include "holdfast/client.grpc.pb.h"
#include "holdfast/rollouts.grpc.pb.h"

namespace holdfast::bench {
namespace {

constexpr auto kTimeout = std::chrono::seconds(1);
constexpr auto kSetRuleTimeout = std::chrono::seconds(20);
constexpr int kPastRollouts = 100;

template <class Request, class Response>
absl::Status ChangeRule(const std::string& endpoint,
                        grpc::Status (v1::Rollouts::Stub::*method)(grpc::ClientContext*,
                                                                   const Request&, Response*),
                        const Request& request) {
  grpc::ClientContext context;
  context.set_deadline(std::chrono::system_clock::now() + kSetRuleTimeout);
  Response response;
  v1::Rollouts::Stub stub(ConnectChannel(endpoint));
  const grpc::Status status = (stub.*method)(&context, request, &response);
  return {absl::StatusCode(status.error_code()), base::ToAbsl(status.error_message())};
}

}  // namespace

std::vector<v1::ClientsResponse::Client> ClientsOf(const std::vector<std::string>& endpoints) {
  std::map<std::string, v1::ClientsResponse::Client> newest;
  for (const std::string& endpoint : endpoints) {
    auto stub = v1::Mirror::NewStub(ConnectChannel(endpoint));
    grpc::ClientContext context;
    context.set_deadline(std::chrono::system_clock::now() + kTimeout);
    v1::ClientsResponse response;
    if (!stub->Clients(&context, v1::ClientsRequest(), &response).ok()) continue;
    for (v1::ClientsResponse::Client& client : *response.mutable_clients()) {
      const auto [it, added] = newest.try_emplace(client.report().client_id(), client);
      if (!added && client.heard_ms_ago() < it->second.heard_ms_ago()) it->second = client;
    }
  }
  std::vector<v1::ClientsResponse::Client> clients;
  for (auto& [id, client] : newest) clients.push_back(std::move(client));
  return clients;
}

Refusals RefusalsSeen(const std::vector<std::string>& endpoints, const std::string& name,
                      const std::string& prefix) {
  Refusals refusals;
  for (const v1::ClientsResponse::Client& client : ClientsOf(endpoints)) {
    if (client.report().name() != name) continue;
    for (const v1::PrefixReport& report : client.report().prefixes()) {
      if (report.prefix() != prefix || report.refused_revision() == 0) continue;
      if (refusals.clients++ == 0) refusals.why = report.refused_why();
    }
  }
  return refusals;
}

absl::Status StagePrefix(const std::vector<std::string>& endpoints, const v1::Rule& rule) {
  v1::SetRuleRequest request;
  *request.mutable_rule() = rule;
  request.mutable_rule()->set_staged(true);
  return ChangeRule(endpoints.front(), &v1::Rollouts::Stub::SetRule, request);
}

absl::Status LimitPrefix(const std::vector<std::string>& endpoints,
                         const v1::PrefixLimits& limits) {
  v1::SetLimitsRequest request;
  *request.mutable_limits() = limits;
  return ChangeRule(endpoints.front(), &v1::Rollouts::Stub::SetLimits, request);
}

absl::Status SetSchema(const std::vector<std::string>& endpoints, const v1::Schema& schema) {
  v1::SetSchemasRequest request;
  *request.add_schemas() = schema;
  return ChangeRule(endpoints.front(), &v1::Rollouts::Stub::SetSchemas, request);
}

std::vector<v1::Rollout> RolloutsOf(const std::vector<std::string>& endpoints,
                                    const std::string& prefix) {
  v1::RolloutStatusRequest request;
  request.set_prefix(prefix);
  request.set_past(kPastRollouts);
  for (const std::string& endpoint : endpoints) {
    grpc::ClientContext context;
    context.set_deadline(std::chrono::system_clock::now() + kTimeout);
    v1::RolloutStatusResponse response;
    if (!v1::Rollouts::NewStub(ConnectChannel(endpoint))->Status(&context, request, &response).ok())
      continue;
    if (response.prefixes().empty()) break;
    return {response.prefixes(0).rollouts().rbegin(), response.prefixes(0).rollouts().rend()};
  }
  return {};
}

}  // namespace holdfast::bench
