// The protocol of a graceful reload, in which a running agent is replaced by a new process that
// inherits its listening sockets (Agent H1, H2, H4). The two processes talk over a socket pair:
//
//   old process (predecessor)             new process (successor)
//   starts it, with the sockets    -->    loads its mirrors
//                                  <--    'L' (loaded)
//   sends the handoff state        -->    catches up, accepts connections
//   drains its calls and exits     <--    'R' (ready)
//
// At any point, the new process may instead send 'F' (failed) and a reason, and exit. The two
// processes may be of different releases, so these letters must not change.
//
// A mirror is the agent's local replica of a key prefix, which it loads from disk. All functions
// block, and are for use by one thread.
#pragma once

#include <sys/types.h>

#include <string>
#include <string_view>
#include <vector>

#include "absl/functional/function_ref.h"
#include "absl/status/statusor.h"
#include "absl/time/time.h"
#include "base/child.h"
#include "base/runtime.h"
#include "holdfast/agent.pb.h"

namespace holdfast::agent {

// The time limit for the whole exchange. After it, the new process is killed.
inline constexpr absl::Duration kSuccessorTimeMax = absl::Seconds(30);

struct SuccessorOptions {
  // The new agent's program and arguments, and its whole environment as NAME=value strings.
  std::vector<std::string> command;
  std::vector<std::string> environment;
  std::vector<int> descriptors;  // The listening sockets and the directory lock.
};
// Runs the old process's side of the protocol, and returns the pid of the new process once that
// accepts connections. `state` is called to produce the handoff state, which has the recent watch
// events and the cached token permissions. After an error, the new process no longer exists.
absl::StatusOr<pid_t> StartSuccessor(base::Runtime* runtime, const SuccessorOptions& options,
                                     absl::FunctionRef<v1::AgentEstate()> state);

// The new process's connection to the old one.
class Predecessor {
 public:
  // An invalid `channel` means that there is no previous process.
  explicit Predecessor(base::OwnedFd channel) : channel_(std::move(channel)) {}
  bool exists() const { return channel_.valid(); }

  // Requests the handoff state. Call this after loading the mirrors, so that the old process's
  // state reaches at least as far as they do.
  absl::StatusOr<v1::AgentEstate> RequestHandoffState() const;
  // Tells the old process that this one accepts connections, and closes the channel. This and
  // ReportFailure do nothing if there is no old process, and ignore errors.
  void ReportReady();
  // Tells the old process why this one cannot start. The old process then kills it, so flush the
  // log first.
  void ReportFailure(std::string_view why);

 private:
  base::OwnedFd channel_;
};

}  // namespace holdfast::agent
