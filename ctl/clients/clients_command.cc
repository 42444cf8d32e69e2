#include "ctl/clients/clients_command.h"

#include <algorithm>
#include <future>
#include <map>
#include <memory>
#include <utility>

#include <fmt/format.h>
#include <grpcpp/client_context.h>
#include <nlohmann/json.hpp>

#include "absl/strings/escaping.h"
#include "base/strings.h"
#include "base/user_text.h"
#include "client/config/endpoint.h"
#include "ctl/remote/admin.h"
#include "ctl/remote/remote.h"
#include "holdfast/client.grpc.pb.h"

namespace holdfast::ctl {
namespace {

using nlohmann::json;
using Reporter = v1::ClientsResponse::Client;

absl::StatusOr<v1::ClientsResponse> AskOne(const std::string& text, const Common& common) {
  const auto endpoint = EndpointOf(text, common.tls);
  if (!endpoint.ok()) return endpoint.status();
  v1::ClientsRequest request;
  request.set_allow_limited(true);
  v1::ClientsResponse response;
  const absl::Status status =
      AskEndpoint(common, *endpoint, common.timeout, [&](const auto& channel, auto* context) {
        return v1::Mirror::NewStub(channel)->Clients(context, request, &response);
      });
  if (absl::IsUnimplemented(status)) {
    return absl::UnimplementedError("it keeps no list of clients: it is etcd");
  }
  if (absl::IsPermissionDenied(status)) {
    return absl::PermissionDeniedError(fmt::format(
        "{} (this needs a user, and at a member of 1.0.0 the role root)", base::Message(status)));
  }
  if (!status.ok()) return status;
  return response;
}

std::string OrDash(const std::string& text) {
  return text.empty() ? "-" : base::EscapeForMessage(text, 64);
}

std::string HeardAgo(const Reporter& client) {
  return fmt::format("{:.1f}s", static_cast<double>(client.heard_ms_ago()) / 1000);
}

// A line for each prefix of each client; one without prefixes has one too.
std::vector<std::string> LinesOf(const Reporter& client) {
  const v1::ReportRequest& report = client.report();
  const std::string callers =
      report.has_callers() ? fmt::format(" ({} callers)", report.callers()) : "";
  const std::string who = fmt::format("{}, {}{}, {}", OrDash(report.client_id()),
                                      OrDash(report.name()), callers, OrDash(client.peer()));
  std::vector<std::string> lines;
  for (const v1::PrefixReport& prefix : report.prefixes()) {
    std::string refused = prefix.refused_revision() == 0
                              ? "-"
                              : fmt::format("{} ({})", prefix.refused_revision(),
                                            base::EscapeForMessage(prefix.refused_why(), 256));
    if (!prefix.problem().empty())
      refused += fmt::format(" ({}{})", report.has_callers() ? "its files: " : "",
                             base::EscapeForMessage(prefix.problem(), 256));
    if (prefix.disk_failing()) refused += " (no disk cache)";
    if (prefix.lost_revocation_count() > 0)
      refused += fmt::format(" (lost revocations: {})", prefix.lost_revocation_count());
    lines.push_back(
        fmt::format("{}, {}, {}, {}, {}, {}, {}", who,
                    prefix.prefix().empty() ? "(all keys)" : base::Printable(prefix.prefix(), 256),
                    OrDash(prefix.link()), OrDash(prefix.source()), prefix.revision(), refused,
                    HeardAgo(client)));
  }
  if (lines.empty()) lines.push_back(fmt::format("{}, -, -, -, -, -, {}", who, HeardAgo(client)));
  return lines;
}

json ToJson(const Reporter& client) {
  const v1::ReportRequest& report = client.report();
  json out = {{"client", report.client_id()},          {"name", report.name()},
              {"version", report.version()},           {"peer", client.peer()},
              {"heard_ms_ago", client.heard_ms_ago()}, {"prefixes", json::array()}};
  if (report.has_callers()) out["callers"] = report.callers();
  for (const v1::ReportRequest::Endpoint& endpoint : report.endpoints()) {
    json one = {{"address", endpoint.address()}};
    if (endpoint.member_id() != 0) one["member"] = fmt::format("{:x}", endpoint.member_id());
    out["endpoints"].push_back(std::move(one));
  }
  for (const v1::PrefixReport& prefix : report.prefixes()) {
    json one = {{"prefix", absl::Base64Escape(prefix.prefix())},
                {"link", prefix.link()},
                {"source", prefix.source()},
                {"revision", prefix.revision()},
                {"records", prefix.records()},
                {"bytes", prefix.bytes()}};
    if (prefix.refused_revision() != 0) {
      one["refused_revision"] = prefix.refused_revision();
      one["refused_why"] = prefix.refused_why();
    }
    if (!prefix.problem().empty()) one["problem"] = prefix.problem();
    if (prefix.disk_failing()) one["disk_failing"] = true;
    if (prefix.lost_revocation_count() > 0)
      one["lost_revocations"] = prefix.lost_revocation_count();
    out["prefixes"].push_back(std::move(one));
  }
  return out;
}

}  // namespace

std::vector<EndpointClients> AskClients(const Common& common) {
  std::vector<std::future<absl::StatusOr<v1::ClientsResponse>>> asked;
  for (const std::string& endpoint : common.endpoints) {
    asked.push_back(std::async(std::launch::async, AskOne, endpoint, common));
  }
  std::vector<EndpointClients> all;
  for (size_t i = 0; i < common.endpoints.size(); ++i) {
    all.push_back({common.endpoints[i], asked[i].get()});
  }
  return all;
}

std::vector<Reporter> MergeClients(const std::vector<EndpointClients>& all) {
  // By name and id: the order of the list.
  std::map<std::pair<std::string, std::string>, const Reporter*> newest;
  std::map<std::string, const Reporter*> by_id;
  for (const EndpointClients& one : all) {
    if (!one.response.ok()) continue;
    for (const Reporter& client : one.response->clients()) {
      const Reporter*& known = by_id[client.report().client_id()];
      if (known == nullptr || client.heard_ms_ago() < known->heard_ms_ago()) known = &client;
    }
  }
  for (const auto& [id, client] : by_id) newest[{client->report().name(), id}] = client;
  std::vector<Reporter> merged;
  for (const auto& [key, client] : newest) merged.push_back(*client);
  return merged;
}

ExitCode Clients(const Common& common, Io io) {
  const std::vector<EndpointClients> all = AskClients(common);
  size_t answered = 0;
  bool is_limited = false;
  for (const EndpointClients& one : all) {
    if (one.response.ok()) {
      ++answered;
      is_limited = is_limited || one.response->limited();
    } else {
      io.err << fmt::format("holdfastctl: {}: {}\n", one.endpoint,
                            base::Message(one.response.status()));
    }
  }
  if (answered == 0) {
    const auto refused = [](const auto& one) { return IsAccessDenied(one.response.status()); };
    if (std::ranges::any_of(all, refused)) return kRefused;
    io.err << "holdfastctl: no endpoint responded. To see what a client is serving, check its own "
              "metrics or state dump (for an agent: holdfast-agent --dump)\n";
    return kUnavailable;
  }
  const std::vector<Reporter> clients = MergeClients(all);
  if (is_limited) {
    io.err << "holdfastctl: this list is limited to the prefixes that you may read entirely. The "
              "role root sees all clients\n";
  }
  if (common.json) {
    json out = {{"clients", json::array()}};
    if (is_limited) out["limited"] = true;
    for (const Reporter& client : clients) out["clients"].push_back(ToJson(client));
    io.out << out.dump(-1, ' ', false, json::error_handler_t::replace) << "\n" << std::flush;
    return kOk;
  }
  for (const Reporter& client : clients) {
    for (const std::string& line : LinesOf(client)) io.out << line << "\n";
  }
  io.out << std::flush;
  return kOk;
}

}  // namespace holdfast::ctl
