#include "agent/serve/routes.h"

#include <unistd.h>

#include <algorithm>
#include <string_view>
#include <unordered_map>

#include <fmt/format.h>
#include <google/protobuf/descriptor.h>

#include "absl/strings/ascii.h"
#include "agent/config/config.h"
#include "agent/serve/forward.h"
#include "agent/serve/load.h"
#include "agent/serve/mark_bad.h"
#include "agent/serve/reads.h"
#include "agent/serve/reports.h"
#include "agent/serve/watch_call.h"
#include "agent/serve/writes.h"
#include "base/log_queue.h"
#include "base/strings.h"
#include "base/user_text.h"
#include "base/version.h"
#include "wire/etcd/api_version.h"
#include "wire/etcd/gateway.h"
#include "workers_kv/layout.h"

namespace holdfast::agent {
namespace {

using ServeRequest = void (*)(const AgentContext&, const std::shared_ptr<Call>&,
                              const grpc::ByteBuffer&);

constexpr std::string_view kWatchPath = "/etcdserverpb.Watch/Watch";
constexpr std::string_view kExchangePath = "/holdfast.v1.Exchange/Stream";
constexpr std::string_view kEndlessPaths[] = {"/etcdserverpb.Lease/LeaseKeepAlive",
                                              "/v3electionpb.Election/Observe"};
constexpr int kServiceUnavailable = 503;

// Returns the handlers of the methods that take a single request. Any other method is forwarded as
// a stream, which is correct for every method but slower.
const std::unordered_map<std::string, ServeRequest>& OneRequestMethods() {
  static const auto& methods = *[] {
    auto* const table = new std::unordered_map<std::string, ServeRequest>{
        {"/etcdserverpb.KV/Range", ServeRange},
        {"/etcdserverpb.KV/RangeStream", ServeRangeStream},
        {"/etcdserverpb.KV/Put", ServePut},
        {"/etcdserverpb.KV/DeleteRange", ServeDeleteRange},
        {"/etcdserverpb.KV/Txn", ServeTxn},
        {"/holdfast.v1.Mirror/Load", ServeLoad},
        {"/holdfast.v1.Rollouts/MarkBad", ServeMarkBad},
        {"/holdfast.v1.Mirror/Report", ServeReport},
        {"/holdfast.v1.Rollouts/CheckIn", ServeCheckIn},
        {"/etcdserverpb.Cluster/MemberList", ServeMemberList},
        {internal::PathOf(internal::Method::kSessionOpen), ForwardUnary},
        {internal::PathOf(internal::Method::kSessionClose), ForwardUnary}};
    for (const server::GatewayRoute& route : server::GatewayRoutes()) {
      const auto* const method =
          google::protobuf::DescriptorPool::generated_pool()->FindMethodByName(
              std::string(route.method));
      if (method->client_streaming() || method->server_streaming()) continue;
      table->insert(
          {fmt::format("/{}/{}", method->service()->full_name(), method->name()), ForwardUnary});
    }
    return table;
  }();
  return methods;
}

// Returns an empty string if the prefix has no files, or if they have the newest data that the
// agent has received.
std::string ProblemOfFiles(const AgentMirror& mirror) {
  if (mirror.files() == nullptr) return "";
  if (std::string problem = mirror.Problem(); !problem.empty()) return problem;
  if (mirror.impl().rejection_cause().has_value()) return "they lack an update that is rejected";
  if (mirror.impl().status().overridden) return "an override is in force";
  return mirror.position().revision == 0 ? "there is no data for them yet" : "";
}

// Returns the warnings for /readyz. They do not fail the probe, because taking the agent out of
// service would not help its callers.
std::string Warnings(const AgentContext& agent) {
  std::string text;
  for (const auto& mirror : agent.mirrors.all()) {
    const internal::MirrorImpl& impl = mirror->impl();
    const std::string prefix = base::EscapeForMessage(mirror->prefix());
    if (impl.disk_failing()) text += fmt::format("warning: {} cannot be written to disk\n", prefix);
    if (const std::string problem = ProblemOfFiles(*mirror); !problem.empty()) {
      text += fmt::format("warning: the files of {}: {}\n", prefix, problem);
    }
    if (const std::optional<internal::RejectionCause> hold = impl.rejection_cause()) {
      text += fmt::format("warning: revision {} of {} is rejected ({}) {}\n",
                          impl.status().refused_revision, prefix, hold->ReasonName(),
                          hold->DescribeEnd({}));
    }
    if (mirror->position().revision == 0 || !impl.expired().has_value()) continue;
    const Proof proof = impl.RecordsFreshness().proof();
    const char* why = "it is older than its max_age";
    if (proof > impl.policy().at_least()) {
      why = proof == Proof::kUnknown
                ? "its age is unknown until the clock is synchronized or the store responds"
                : R"(its age is only estimated, and its settings have "at_least": "proven")";
    }
    text += fmt::format("warning: the mirror of {} is not served: {}\n", prefix, why);
  }
  const auto is_of_workers_kv = [](const auto& mirror) {
    return mirror->prefix().starts_with(workers_kv::kDataPrefix) &&
           IsWorkersKvPrefix(mirror->prefix());
  };
  for (const std::string_view names : {workers_kv::kNamespacesPrefix, workers_kv::kTitlesPrefix}) {
    const auto has_names = [&](const auto& mirror) { return names.starts_with(mirror->prefix()); };
    if (std::ranges::any_of(agent.mirrors.all(), is_of_workers_kv) &&
        std::ranges::none_of(agent.mirrors.all(), has_names)) {
      text += fmt::format(
          "warning: {} is not mirrored, so Workers KV may fail after a restart in an outage\n",
          names);
    }
  }
  if (agent.authorizer.disk_failing()) text += "warning: agent.readers cannot be written to disk\n";
  if (agent.site_readers != nullptr && agent.site_readers->disk_failing())
    text += "warning: site.readers cannot be written to disk\n";
  return text;
}

std::string SiteProblem(const AgentContext& agent) {
  return agent.site_readers != nullptr ? agent.site_readers->Problem() : "";
}

server::HttpResponse Readiness(const AgentContext& agent) {
  std::string missing;
  for (const auto& mirror : agent.mirrors.all()) {
    if (mirror->impl().has_data()) continue;
    missing += fmt::format("no data for {} yet\n", base::EscapeForMessage(mirror->prefix()));
  }
  missing += agent.mirrors.MissingFiles();
  if (const std::string problem = SiteProblem(agent); !problem.empty()) missing += problem + "\n";
  if (missing.empty()) return {.body = "ok\n" + Warnings(agent)};
  return {.status = kServiceUnavailable, .body = missing + Warnings(agent)};
}

std::string MetricsText(const AgentContext& agent, uint32_t callers) {
  std::string text = agent.engine.mirrors() != nullptr ? agent.engine.mirrors()->Metrics() : "";
  agent.engine.dispatcher().MetricsTo(&text);
  const auto family = [&text](std::string_view name, std::string_view type, std::string_view help) {
    text += fmt::format("# HELP holdfast_agent_{0} {2}\n# TYPE holdfast_agent_{0} {1}\n", name,
                        type, help);
  };
  const auto sample = [&text](std::string_view name, uint64_t value) {
    text += fmt::format("holdfast_agent_{} {}\n", name, value);
  };
  family("reads_total", "counter", "Reads served from a mirror.");
  sample(R"(reads_total{consistency="linearizable"})", agent.reads.linearizable);
  sample(R"(reads_total{consistency="stale"})", agent.reads.stale);
  sample(R"(reads_total{consistency="held"})", agent.reads.held);
  family("logins_total", "counter", "Checks of a password, an API key or a login session.");
  sample(R"(logins_total{result="allowed"})", agent.logins.allowed);
  sample(R"(logins_total{result="denied"})", agent.logins.denied);
  sample(R"(logins_total{result="limited"})", agent.logins.limited);
  sample(R"(logins_total{result="unavailable"})", agent.logins.unavailable);
  family("passed_on_total", "counter", "Requests that had to be forwarded to a member.");
  sample("passed_on_total", agent.members.forwarded_calls());
  family("watches", "gauge", "Watches served from mirrors.");
  sample("watches", agent.mirrors.hub().watches());
  family("connections", "gauge", "Open client connections.");
  sample("connections", callers);
  family("log_lines_dropped_total", "counter", "Log lines that standard error did not accept.");
  sample("log_lines_dropped_total", base::DroppedLogLines());
  family("disk_failing", "gauge",
         "1 if a disk cache or the permissions of readers cannot be written to disk.");
  const auto failing = [](const auto& mirror) { return mirror->impl().disk_failing(); };
  const bool loses_readers = agent.authorizer.disk_failing() ||
                             (agent.site_readers != nullptr && agent.site_readers->disk_failing());
  sample("disk_failing",
         loses_readers || std::ranges::any_of(agent.mirrors.all(), failing) ? 1 : 0);
  family("files_failing", "gauge",
         "Prefixes whose files differ from the store or are not reloaded.");
  sample("files_failing", std::ranges::count_if(agent.mirrors.all(), [](const auto& mirror) {
           return !ProblemOfFiles(*mirror).empty();
         }));
  return text;
}

std::string DumpText(const AgentContext& agent, uint32_t callers) {
  std::string text = fmt::format(
      "agent {}, pid {}: {} connections, {} watches on mirrors, {} requests forwarded\n",
      base::Version(), getpid(), callers, agent.mirrors.hub().watches(),
      agent.members.forwarded_calls());
  // The process that prints the settings may have another memory limit than this one.
  for (const auto& mirror : agent.mirrors.all()) {
    text += fmt::format("max_bytes in force for {}: {}\n", base::EscapeForMessage(mirror->prefix()),
                        mirror->impl().policy().max_bytes());
  }
  agent.engine.dispatcher().DumpTo(&text);
  if (agent.engine.mirrors() != nullptr) text += agent.engine.mirrors()->Dump();
  return text;
}

}  // namespace

void Route(const AgentContext& agent, const std::shared_ptr<Call>& call) {
  const std::string& path = call->path();
  if (const auto it = OneRequestMethods().find(path); it != OneRequestMethods().end()) {
    return Call::ReadRequest(call,
                             [&agent, call, serve = it->second](const grpc::ByteBuffer& bytes) {
                               serve(agent, call, bytes);
                             });
  }
  if (path == kWatchPath) return ServeWatch(agent, call);
  // Reject the batch stream, because its requests would bypass the mirrors.
  if (path == kExchangePath || !path.starts_with('/') ||
      !std::ranges::all_of(path, absl::ascii_isgraph)) {
    return call->Reject(absl::UnimplementedError("unknown method " + base::Printable(path)));
  }
  ForwardStream(agent, call, call->ToEnvelope(agent.runtime),
                {.endless = std::ranges::count(kEndlessPaths, path) > 0});
}

std::optional<server::HttpResponse> ServeHttpPage(const AgentContext& agent,
                                                  const ListenerConfig& listener,
                                                  const std::string& path, uint32_t callers) {
  if (path == "/livez") return server::HttpResponse{.body = "ok\n"};
  if (path == "/readyz") return Readiness(agent);
  if (path == "/metrics") {
    return server::HttpResponse{.content_type = "text/plain; version=0.0.4; charset=utf-8",
                                .body = MetricsText(agent, callers)};
  }
  if (listener.health_only) return std::nullopt;
  if (path == "/version") {
    return server::HttpResponse{.content_type = "application/json", .body = server::VersionJson()};
  }
  // The dump contains the reasons for rejections, which may quote values.
  if (path == "/dump" && !listener.by_token)
    return server::HttpResponse{.body = DumpText(agent, callers)};
  return std::nullopt;
}

}  // namespace holdfast::agent
