// The two ends of a hand-over (Agent H1, H2, H4).
//
//   old one                              successor
//   starts it, with the sockets  ──►     loads the copies
//                                ◄──     'L'
//   the estate                   ──►     catches up, accepts
//   drains and ends              ◄──     'R'          or at any time: 'F', why, and its end
//
// The two may be of different releases: the letters stay. Threads: one. All block.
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

inline constexpr absl::Duration kSuccessorTimeMax = absl::Seconds(30);

struct Succession {
  std::vector<std::string> command;
  std::vector<std::string> environment;
  std::vector<int> descriptors;  // the listening sockets and the lock
};
// The pid of a successor that accepts. After an error there is none any more.
absl::StatusOr<pid_t> StartSuccessor(base::Runtime* runtime, const Succession& succession,
                                     absl::FunctionRef<v1::AgentEstate()> estate);

class Predecessor {
 public:
  // An invalid `channel`: there is none.
  explicit Predecessor(base::OwnedFd channel) : channel_(std::move(channel)) {}
  bool exists() const { return channel_.valid(); }

  // Once the copies are loaded: what it has by then reaches at least as far.
  absl::StatusOr<v1::AgentEstate> AskForEstate() const;
  void SayReady();
  void SayFailed(std::string_view why);

 private:
  base::OwnedFd channel_;
};

}  // namespace holdfast::agent
