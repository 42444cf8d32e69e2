#include "bench/drills/june_12_worker.h"

#include <fmt/format.h>
#include <signal.h>
#include <sys/wait.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <cstring>
#include <fstream>
#include <utility>

#include "absl/strings/numbers.h"
#include "absl/strings/str_split.h"
#include "bench/cluster/server_process.h"
#include "bench/drills/auth_store.h"
#include "bench/drills/june_12_replay.h"
#include "bench/drills/service_scripts.h"
#include "bench/drills/standard.h"
#include "bench/harness/http_client.h"
#include "bench/harness/run_program.h"

namespace holdfast::bench {
namespace {

constexpr double kWorkerReads = 10;  // Per second.
// Data is labeled STALE once it is 3 s old. The extra time allows for writes that were in flight.
constexpr int64_t kStaleAfterNs = 3'500'000'000;

constexpr char kWorkerdConfig[] = R"(using Workerd = import "/workerd/workerd.capnp";
const config :Workerd.Config = (
  services = [
    (name = "main", worker = (
      modules = [(name = "worker.js", esModule = embed "worker.js")],
      compatibilityDate = "2024-01-01",
      bindings = [(name = "CONFIG", kvNamespace = "config")])),
    (name = "config", external = (address = "{}", http = (
      injectRequestHeaders = [(name = "Holdfast-Namespace", value = "config")])))],
  sockets = [(name = "http", address = "{}", http = (), service = "main")]);
)";

// Prefers the real binary to the npm package's launcher, which would start it as a child of Node.
std::optional<std::string> FindWorkerd() {
  for (const char* const platform : {"64", "arm64"}) {
    const std::string path = BinaryBesideOwn(fmt::format(
        "../tools/workers/node_modules/@cloudflare/workerd-linux-{}/bin/workerd", platform));
    if (access(path.c_str(), X_OK) == 0) return path;
  }
  return FindInSearchPath("PATH", "workerd");
}

}  // namespace

absl::StatusOr<std::unique_ptr<WorkerService>> WorkerService::Start(DrillRun& run,
                                                                    DrillStore& store) {
  const std::optional<std::string> workerd = FindWorkerd();
  if (!workerd.has_value()) {
    return absl::NotFoundError("it needs workerd, in $PATH or from `./dev setup`");
  }
  absl::Status status = CreateKvNamespace(store.direct().front(), "config", kConfigPrefix);
  if (!status.ok()) return status;
  auto agent = AgentProcess::Start({.program = run.options().agent.program,
                                    .endpoints = store.direct(),
                                    .prefix = kConfigPrefix,
                                    .second_prefix = "/kv/"},
                                   store.cluster(), run.cancelled());
  if (!agent.ok()) return agent.status();
  std::unique_ptr<WorkerService> service(new WorkerService(run));
  service->agent_ = *std::move(agent);
  status = service->StartWorkerd(*workerd, store);
  if (!status.ok()) return status;
  service->track_ = run.timeline().AddTrack("a Worker through the agent");
  service->caller_ = std::make_unique<Caller>(
      kWorkerReads, service->track_, [self = service.get()](int64_t) { return self->Read(); },
      ServedOrFailed);
  return service;
}

WorkerService::~WorkerService() {
  caller_.reset();
  if (workerd_ == 0) return;
  kill(workerd_, SIGKILL);
  TEMP_FAILURE_RETRY(waitpid(workerd_, nullptr, 0));
}

absl::Status WorkerService::StartWorkerd(const std::string& program, DrillStore& store) {
  const absl::StatusOr<int> port = store.cluster().ReservePort();
  if (!port.ok()) return port.status();
  endpoint_ = fmt::format("127.0.0.1:{}", *port);
  const std::string config = store.Directory("workerd.capnp");
  const std::string log = store.Directory("workerd.log");
  if (!(std::ofstream(store.Directory("worker.js")) << kConfigWorker << std::flush) ||
      !(std::ofstream(config) << fmt::format(kWorkerdConfig, agent_->endpoint(), endpoint_)
                              << std::flush)) {
    return absl::UnavailableError("cannot write " + config);
  }
  const absl::StatusOr<pid_t> pid = StartServer(program, {"serve", config}, log);
  if (!pid.ok()) return pid.status();
  workerd_ = *pid;
  absl::Status ready = run_.Await("the Worker reads", kLiveLimit, [&] { return Read().ok(); });
  if (ready.ok() || absl::IsCancelled(ready)) return ready;
  return absl::UnavailableError("the Worker cannot read; its log ends with: " + LastLineOf(log));
}

absl::Status WorkerService::Read() {
  const std::lock_guard lock(agent_mutex_);
  Response response = {
      .sent_ns = Timeline::Now(), .received_ns = 0, .value = 0, .cache_status = ""};
  const auto body = HttpClient(endpoint_).Request("GET", kConfigKey + strlen(kConfigPrefix) - 1);
  if (!body.ok()) return body.status();
  const std::pair<std::string, std::string> fields = absl::StrSplit(*body, ' ');
  if (!absl::SimpleAtoi(fields.first, &response.value)) {
    return absl::DataLossError("the Worker returned: " + *body);
  }
  response.received_ns = Timeline::Now();
  response.cache_status = fields.second;
  responses_.push_back(std::move(response));
  return absl::OkStatus();
}

absl::Status WorkerService::RestartAgent() {
  const std::lock_guard lock(agent_mutex_);
  return agent_->Restart(run_.cancelled());
}

void WorkerService::Report(int64_t fault_ns, int64_t back_ns) const {
  const std::string& name = track_->name();
  CallTally::Of(*caller_).ExpectAllServed(run_,
                                          name + ": served in every phase, and after a restart");
  uint64_t in_outage = 0;
  uint64_t stale = 0;
  for (const Response& response : responses_) {
    if (response.sent_ns < fault_ns + kStaleAfterNs || response.received_ns >= back_ns) continue;
    ++in_outage;
    stale += response.cache_status == "STALE" ? 1 : 0;
  }
  run_.AddGoal(name + ": cacheStatus is STALE in the outage", stale == in_outage,
               fmt::format("{} of {}", stale, in_outage), "all");
  const bool in_order = std::ranges::is_sorted(responses_, {}, &Response::value);
  run_.AddGoal(name + ": no read returned an older value", in_order, in_order ? "none" : "some",
               "none");
}

}  // namespace holdfast::bench
