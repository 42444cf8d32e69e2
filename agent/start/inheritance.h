// The descriptors that an agent is started with: by a service manager (sd_listen_fds(3)), or by its
// predecessor (Agent H1).
#pragma once

#include <vector>

#include "base/child.h"

namespace holdfast::agent {

// How many there are, from descriptor 3 on, which is the channel. Not LISTEN_FDS: that goes with
// the child's own pid, which nobody knows before posix_spawn.
inline constexpr char kInheritsVariable[] = "HOLDFAST_AGENT_INHERITS";
// Set along a line of successors whose first had sockets of a service manager.
inline constexpr char kManagedVariable[] = "HOLDFAST_AGENT_MANAGED";

struct Inheritance {
  std::vector<base::OwnedFd> sockets;
  bool managed = false;       // a service manager may have made them
  base::OwnedFd predecessor;  // a channel; invalid: there is none
  base::OwnedFd lock;         // of its directory

  // Takes the variables out of the environment. REQUIRES: no other thread is there yet.
  static Inheritance Take();
};

}  // namespace holdfast::agent
