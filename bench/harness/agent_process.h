// Runs holdfast-agent, the local proxy that serves reads from in-memory mirrors, as a child
// process, with one or two mirrored prefixes and otherwise default settings.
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
    std::string program;
    std::vector<std::string> endpoints;  // The agent connects to no other member.
    std::string prefix;
    std::string second_prefix = {};
    std::string files = {};  // The "files" field of the first prefix, as JSON.
  };
  // Starts the agent and waits until it has loaded its mirror. It uses a port and the directory of
  // `cluster`, which must outlive it. Returns Unavailable with the last line of its log if it exits
  // or is not ready within a minute.
  static absl::StatusOr<std::unique_ptr<AgentProcess>> Start(const Config& settings,
                                                             LocalCluster& cluster,
                                                             const std::atomic<bool>& cancelled);
  ~AgentProcess();  // Sends SIGKILL and waits for the exit.
  AgentProcess(const AgentProcess&) = delete;
  AgentProcess& operator=(const AgentProcess&) = delete;

  // Kills the agent with SIGKILL and restarts it with the same port and files. Fails like Start().
  absl::Status Restart(const std::atomic<bool>& cancelled);

  pid_t pid() const { return pid_; }
  int port() const { return port_; }
  std::string endpoint() const;  // "127.0.0.1:port"
  std::string LastLogLine() const;

 private:
  AgentProcess() = default;
  absl::Status AwaitReady(const std::atomic<bool>& cancelled) const;
  void Kill();

  std::string program_;
  std::string config_file_;
  std::string log_file_;
  int port_ = 0;
  pid_t pid_ = 0;
};

}  // namespace holdfast::bench
