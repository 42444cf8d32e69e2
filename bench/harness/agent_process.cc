#include "bench/harness/agent_process.h"

#include <fmt/format.h>
#include <signal.h>
#include <sys/wait.h>
#include <unistd.h>

#include <cerrno>
#include <cstdint>
#include <filesystem>
#include <fstream>
#include <nlohmann/json.hpp>

#include "bench/cluster/connect.h"
#include "bench/cluster/monotonic.h"
#include "bench/cluster/server_process.h"
#include "bench/harness/metrics_page.h"

namespace holdfast::bench {
namespace {

constexpr int64_t kAgentReadyLimitNs = 60'000'000'000;
constexpr absl::Duration kAgentProbeTimeout = absl::Seconds(1);
constexpr absl::Duration kAgentProbePause = absl::Milliseconds(10);

void AddTlsToAgentConfig(const TlsOptions& tls, bool is_site_agent, nlohmann::json& config) {
  config["tls"] = {
      {"ca_file", tls.ca_file}, {"cert_file", tls.cert_file}, {"key_file", tls.key_file}};
  nlohmann::json& listener = config["listen"][0];
  if (!is_site_agent) {
    listener["readers"] = "anybody";
    return;
  }
  // A LocalCluster keeps its members' certificate, which is valid for loopback, next to its CA's.
  std::filesystem::path file = tls.ca_file;
  listener["cert_file"] = file.replace_filename("server.crt").string();
  listener["key_file"] = file.replace_filename("server.key").string();
}

}  // namespace

absl::Status HasAgent(const std::string& program) {
  if (access(program.c_str(), X_OK) == 0) return absl::OkStatus();
  return absl::FailedPreconditionError(
      fmt::format("there is no program {}: install the package holdfast-agent, run `./dev build "
                  "holdfast-agent`, or give --agent",
                  program));
}

absl::StatusOr<std::unique_ptr<AgentProcess>> AgentProcess::Start(
    const Config& settings, LocalCluster& cluster, const std::atomic<bool>& cancelled) {
  if (absl::Status there = HasAgent(settings.program); !there.ok()) return there;
  const absl::StatusOr<int> port = cluster.ReservePort();
  if (!port.ok()) return port.status();
  const std::string files =
      std::filesystem::path(cluster.log_file(0)).replace_filename(fmt::format("agent-{}", *port));
  std::unique_ptr<AgentProcess> agent(new AgentProcess);
  agent->port_ = *port;
  agent->log_file_ = files + ".log";
  const TlsOptions tls = TlsOf(settings.endpoints.front());
  agent->has_tls_ = settings.is_site_agent && tls.given();
  if (absl::Status usable = SetTlsOf(agent->endpoint(), tls); !usable.ok()) return usable;

  nlohmann::json config = {{"endpoints", settings.endpoints}, {"disk_dir", files}};
  config["listen"][0]["address"] = agent->endpoint();
  if (settings.is_site_agent) config["listen"][0]["serves"] = "site";
  if (!settings.site_agents.empty()) config["site_agents"] = settings.site_agents;
  if (tls.given()) AddTlsToAgentConfig(tls, settings.is_site_agent, config);
  config["prefixes"][0]["prefix"] = settings.prefix;
  if (!settings.files.empty())
    config["prefixes"][0]["files"] = nlohmann::json::parse(settings.files);
  if (!settings.second_prefix.empty()) config["prefixes"][1]["prefix"] = settings.second_prefix;
  const std::string config_file = files + ".json";
  if (!(std::ofstream(config_file) << config << std::flush)) {
    return absl::UnavailableError("cannot write " + config_file);
  }
  agent->program_ = settings.program;
  agent->config_file_ = config_file;
  if (absl::Status ready = agent->Restart(cancelled); !ready.ok()) return ready;
  return agent;
}

AgentProcess::~AgentProcess() { Kill(); }

void AgentProcess::Kill() {
  if (pid_ == 0) return;
  kill(pid_, SIGKILL);
  TEMP_FAILURE_RETRY(waitpid(pid_, nullptr, 0));
  pid_ = 0;
}

absl::Status AgentProcess::Restart(const std::atomic<bool>& cancelled) {
  Kill();
  const auto pid = StartServer(program_, {"--config", config_file_}, log_file_);
  if (!pid.ok()) return pid.status();
  pid_ = *pid;
  return AwaitReady(cancelled);
}

std::string AgentProcess::endpoint() const {
  return fmt::format("{}127.0.0.1:{}", has_tls_ ? kHttps : "", port_);
}

std::string AgentProcess::LastLogLine() const { return LastLineOf(log_file_); }

absl::Status AgentProcess::AwaitReady(const std::atomic<bool>& cancelled) const {
  const int64_t give_up_ns = MonotonicNs() + kAgentReadyLimitNs;
  while (!HttpGet(endpoint(), "/readyz", kAgentProbeTimeout).ok()) {
    if (cancelled) return absl::CancelledError("interrupted");
    const bool ended = WaitForExit(pid_, kAgentProbePause);
    if (ended || MonotonicNs() > give_up_ns) {
      return absl::UnavailableError(fmt::format("the agent {}; its log ends with: {}",
                                                ended ? "exited" : "is not ready", LastLogLine()));
    }
  }
  return absl::OkStatus();
}

}  // namespace holdfast::bench
