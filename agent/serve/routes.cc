#include "agent/serve/routes.h"

#include <unistd.h>

#include <algorithm>
#include <string_view>
#include <unordered_map>

#include <fmt/format.h>
#include <google/protobuf/descriptor.h>

#include "absl/strings/ascii.h"
#include "agent/serve/forward.h"
#include "agent/serve/load.h"
#include "agent/serve/mark_bad.h"
#include "agent/serve/reads.h"
#include "agent/serve/watch_call.h"
#include "agent/serve/writes.h"
#include "base/log_queue.h"
#include "base/strings.h"
#include "base/user_text.h"
#include "wire/etcd/api_version.h"
#include "wire/etcd/gateway.h"
#include "workers_kv/layout.h"

namespace holdfast::agent {
namespace {

using ServeRequest = void (*)(const Parts&, const std::shared_ptr<Call>&, const grpc::ByteBuffer&);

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
        {"/holdfast.v1.Rollouts/CheckIn", PassOn},
        {"/etcdserverpb.Cluster/MemberList", ServeMemberList},
        {internal::PathOf(internal::Method::kSessionOpen), PassOn},
        {internal::PathOf(internal::Method::kSessionClose), PassOn}};
    for (const server::GatewayRoute& route : server::GatewayRoutes()) {
      const auto* const method =
          google::protobuf::DescriptorPool::generated_pool()->FindMethodByName(
              std::string(route.method));
      if (method->client_streaming() || method->server_streaming()) continue;
      table->insert(
          {fmt::format("/{}/{}", method->service()->full_name(), method->name()), PassOn});
    }
    return table;
  }();
  return methods;
}

// Returns an empty string if the prefix has no files, or if they have the newest data that the
// agent has received.
std::string ProblemOfFiles(const Copy& copy) {
  if (copy.files() == nullptr) return "";
  if (std::string problem = copy.Problem(); !problem.empty()) return problem;
  if (copy.mirror().hold().has_value()) return "they lack an update that is rejected";
  if (copy.mirror().status().overridden) return "an override is in force";
  return copy.position().revision == 0 ? "there is no data for them yet" : "";
}

// Returns the warnings for /readyz. They do not fail the probe, because taking the agent out of
// service would not help its callers.
std::string Warnings(const Parts& parts) {
  std::string text;
  for (const auto& copy : parts.copies.all()) {
    const internal::MirrorImpl& mirror = copy->mirror();
    const std::string prefix = base::Legible(copy->prefix());
    if (mirror.disk_failing())
      text += fmt::format("warning: {} cannot be written to disk\n", prefix);
    if (const std::string problem = ProblemOfFiles(*copy); !problem.empty()) {
      text += fmt::format("warning: the files of {}: {}\n", prefix, problem);
    }
    if (const std::optional<internal::Hold> hold = mirror.hold()) {
      text += fmt::format("warning: revision {} of {} is rejected ({}) {}\n",
                          mirror.status().refused_revision, prefix, hold->ReasonName(),
                          hold->DescribeEnd({}));
    }
    if (copy->position().revision == 0 || !mirror.expired().has_value()) continue;
    const Proof proof = mirror.RecordsFreshness().proof();
    const char* why = "it is older than its max_age";
    if (proof > mirror.policy().at_least()) {
      why = proof == Proof::kUnknown
                ? "its age is unknown until the clock is synchronized or the store responds"
                : R"(its age is only estimated, which "at_least": "estimated" would accept)";
    }
    text += fmt::format("warning: the mirror of {} is not served: {}\n", prefix, why);
  }
  const auto is_of_workers_kv = [](const auto& copy) {
    return copy->prefix().starts_with(workers_kv::kDataPrefix);
  };
  for (const std::string_view names : {workers_kv::kNamespacesPrefix, workers_kv::kTitlesPrefix}) {
    const auto has_names = [&](const auto& copy) { return names.starts_with(copy->prefix()); };
    if (std::ranges::any_of(parts.copies.all(), is_of_workers_kv) &&
        std::ranges::none_of(parts.copies.all(), has_names)) {
      text += fmt::format(
          "warning: {} is not mirrored, so Workers KV may fail after a restart in an outage\n",
          names);
    }
  }
  if (parts.readers.disk_failing()) text += "warning: agent.readers cannot be written to disk\n";
  return text;
}

server::HttpResponse Readiness(const Parts& parts) {
  std::string missing;
  for (const auto& copy : parts.copies.all()) {
    if (copy->mirror().has_data()) continue;
    missing += fmt::format("no data for {} yet\n", base::Legible(copy->prefix()));
  }
  if (missing.empty()) return {.body = "ok\n" + Warnings(parts)};
  return {.status = kServiceUnavailable, .body = missing + Warnings(parts)};
}

std::string MetricsText(const Parts& parts, uint32_t callers) {
  std::string text = parts.engine.mirrors() != nullptr ? parts.engine.mirrors()->Metrics() : "";
  parts.engine.dispatcher().MetricsTo(&text);
  const auto family = [&text](std::string_view name, std::string_view type, std::string_view help) {
    text += fmt::format("# HELP holdfast_agent_{0} {2}\n# TYPE holdfast_agent_{0} {1}\n", name,
                        type, help);
  };
  const auto sample = [&text](std::string_view name, uint64_t value) {
    text += fmt::format("holdfast_agent_{} {}\n", name, value);
  };
  family("reads_total", "counter", "Reads served from a mirror.");
  sample(R"(reads_total{consistency="linearizable"})", parts.reads.linearizable);
  sample(R"(reads_total{consistency="stale"})", parts.reads.stale);
  sample(R"(reads_total{consistency="held"})", parts.reads.held);
  family("passed_on_total", "counter", "Requests that had to be forwarded to a member.");
  sample("passed_on_total", parts.members.passed_on());
  family("watches", "gauge", "Watches served from mirrors.");
  sample("watches", parts.copies.hub().watches());
  family("connections", "gauge", "Open client connections.");
  sample("connections", callers);
  family("log_lines_dropped_total", "counter", "Log lines that standard error did not accept.");
  sample("log_lines_dropped_total", base::DroppedLogLines());
  family("disk_failing", "gauge",
         "1 if a disk cache or the permissions of tokens cannot be written to disk.");
  const auto failing = [](const auto& copy) { return copy->mirror().disk_failing(); };
  sample("disk_failing",
         parts.readers.disk_failing() || std::ranges::any_of(parts.copies.all(), failing) ? 1 : 0);
  family("files_failing", "gauge",
         "Prefixes whose files differ from the store or are not reloaded.");
  sample("files_failing", std::ranges::count_if(parts.copies.all(), [](const auto& copy) {
           return !ProblemOfFiles(*copy).empty();
         }));
  return text;
}

std::string DumpText(const Parts& parts, uint32_t callers) {
  std::string text = fmt::format(
      "agent {}, pid {}: {} connections, {} watches on mirrors, {} requests forwarded\n",
      HOLDFAST_VERSION, getpid(), callers, parts.copies.hub().watches(), parts.members.passed_on());
  parts.engine.dispatcher().DumpTo(&text);
  if (parts.engine.mirrors() != nullptr) text += parts.engine.mirrors()->Dump();
  return text;
}

}  // namespace

void Route(const Parts& parts, const std::shared_ptr<Call>& call) {
  const std::string& path = call->path();
  if (const auto it = OneRequestMethods().find(path); it != OneRequestMethods().end()) {
    return Call::ReadRequest(call,
                             [&parts, call, serve = it->second](const grpc::ByteBuffer& bytes) {
                               serve(parts, call, bytes);
                             });
  }
  if (path == kWatchPath) return ServeWatch(parts, call);
  // Reject the batch stream, because its requests would bypass the mirrors.
  if (path == kExchangePath || !path.starts_with('/') ||
      !std::ranges::all_of(path, absl::ascii_isgraph)) {
    return call->Refuse(absl::UnimplementedError("unknown method " + base::Printable(path)));
  }
  PassOnStream(parts, call, call->ToEnvelope(parts.runtime),
               {.endless = std::ranges::count(kEndlessPaths, path) > 0});
}

std::optional<server::HttpResponse> PageOf(const Parts& parts, const ListenerConfig& listener,
                                           const std::string& path, uint32_t callers) {
  if (path == "/livez") return server::HttpResponse{.body = "ok\n"};
  if (path == "/readyz") return Readiness(parts);
  if (path == "/metrics") {
    return server::HttpResponse{.content_type = "text/plain; version=0.0.4; charset=utf-8",
                                .body = MetricsText(parts, callers)};
  }
  if (listener.health_only) return std::nullopt;
  if (path == "/version") {
    return server::HttpResponse{.content_type = "application/json", .body = server::VersionJson()};
  }
  // The dump contains the reasons for rejections, which may quote values.
  if (path == "/dump" && !listener.by_token)
    return server::HttpResponse{.body = DumpText(parts, callers)};
  return std::nullopt;
}

}  // namespace holdfast::agent
