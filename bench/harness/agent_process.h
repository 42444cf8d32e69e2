// holdfast-agent as a child process, with one or two prefixes and the defaults of all else.
#pragma once

#include <sys/types.h>

#include <atomic>
#include <memory>
#include <string>
#include <vector>

#include "absl/status/statusor.h"
#include "bench/cluster/local_cluster.h"

namespace holdfast::bench {

// FailedPrecondition, and how to get it, if there is no such program.
absl::Status HasAgent(const std::string& program);

// Threads: one.
class AgentProcess {
 public:
  struct Terms {
    std::string program;
    std::vector<std::string> endpoints;  // it talks to no other member
    std::string prefix;
    std::string second_prefix = {};
    std::string files = {};  // the field "files" of the first prefix, as JSON
  };
  // Returns when it has its copy. Its port and its files are among those of `cluster`, which must
  // live longer. Unavailable, with the end of its log: it ended, or was not ready in a minute.
  static absl::StatusOr<std::unique_ptr<AgentProcess>> Start(const Terms& terms,
                                                             LocalCluster& cluster,
                                                             const std::atomic<bool>& cancelled);
  ~AgentProcess();  // SIGKILL, and waits for its end
  AgentProcess(const AgentProcess&) = delete;
  AgentProcess& operator=(const AgentProcess&) = delete;

  // Kills it with SIGKILL, and starts it again on the same port and files. Errors as for Start.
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
