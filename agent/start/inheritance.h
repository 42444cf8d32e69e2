// Collects the file descriptors that an agent inherits at startup, either from a service manager
// (sd_listen_fds(3)) or from the previous agent process in a graceful reload (Agent H1).
#pragma once

#include <vector>

#include "base/child.h"

namespace holdfast::agent {

// The environment variable with the number of descriptors that the previous agent passes. They
// start at descriptor 3, which is the channel to that agent. LISTEN_FDS cannot be used, because it
// requires the child's pid, which is unknown before posix_spawn.
inline constexpr char kInheritsVariable[] = "HOLDFAST_AGENT_INHERITS";
// This variable is set for all successors of an agent that got sockets from a service manager.
inline constexpr char kManagedVariable[] = "HOLDFAST_AGENT_MANAGED";
// This variable is set if the previous agent had not yet told the service manager that it is ready.
inline constexpr char kStartingVariable[] = "HOLDFAST_AGENT_STARTING";

// Returns true if this agent or an earlier one got `socket` from a service manager.
bool IsFromServiceManager(const base::OwnedFd& socket);

struct InheritedDescriptors {
  // The listening sockets. Empty if none were inherited.
  std::vector<base::OwnedFd> sockets;
  bool managed = false;       // A service manager may have created the sockets.
  bool starting = false;      // The service has not been reported as ready yet.
  bool is_too_old = false;    // The previous agent does not tell whose its sockets are.
  base::OwnedFd predecessor;  // The channel to the previous agent, if valid.
  base::OwnedFd lock;         // The previous agent's lock on its directory, if valid.

  // Takes ownership of the descriptors, and removes their variables from the environment.
  // REQUIRES: no other thread has been started.
  static InheritedDescriptors Take();
};

}  // namespace holdfast::agent
