// Runs holdfast-agent, the local proxy that serves reads from mirrors (in-memory copies of key
// prefixes), as a child process, with one or two mirrored prefixes and otherwise default settings.
#pragma once

#include <sys/types.h>

#include <atomic>
#include <memory>
#include <string>
#include <vector>

#include "absl/status/statusor.h"
#include "bench/cluster/local_cluster.h"

namespace holdfast::bench {

// Returns FailedPrecondition, with instructions for getting it, if `program` does not exist.
absl::Status HasAgent(const std::string& program);

// Not thread-safe.
class AgentProcess {
 public:
  struct Config {
    // The path of holdfast-agent.
    std::string program;
    // The agent connects to no other member. It uses the TLS files that are registered for them.
    std::vector<std::string> endpoints;
    // The prefixes to mirror. The second is omitted if it is empty.
    std::string prefix;
    std::string second_prefix = {};
    // The "files" field of the first prefix in the agent's configuration, as JSON. It makes the
    // agent write the keys to files. If it is empty, the field is omitted.
    std::string files = {};
    std::vector<std::string> site_agents = {};  // Those that feed its mirrors.
    bool is_site_agent = false;                 // If so, it listens with TLS if the members do.
  };
  // Starts the agent and waits until it has loaded its mirror. It uses a port and the directory of
  // `cluster`, which must outlive it. Returns Unavailable with the last line of its log if it exits
  // or is not ready within a minute. Returns Cancelled if `cancelled` is set while it waits.
  static absl::StatusOr<std::unique_ptr<AgentProcess>> Start(const Config& settings,
                                                             LocalCluster& cluster,
                                                             const std::atomic<bool>& cancelled);
  ~AgentProcess();  // Sends SIGKILL and waits for the exit.
  AgentProcess(const AgentProcess&) = delete;
  AgentProcess& operator=(const AgentProcess&) = delete;

  // Kills the agent with SIGKILL and restarts it with the same port, configuration and disk cache.
  // Fails like Start().
  absl::Status Restart(const std::atomic<bool>& cancelled);

  pid_t pid() const { return pid_; }
  int port() const { return port_; }
  std::string endpoint() const;  // "127.0.0.1:port", after "https://" if it listens with TLS.
  std::string LastLogLine() const;

 private:
  AgentProcess() = default;
  absl::Status AwaitReady(const std::atomic<bool>& cancelled) const;
  void Kill();

  std::string program_;
  std::string config_file_;
  std::string log_file_;
  int port_ = 0;
  bool has_tls_ = false;
  pid_t pid_ = 0;
};

}  // namespace holdfast::bench
