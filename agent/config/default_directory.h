// Finds the directory of an agent whose configuration names no "disk_dir".
#pragma once

#include <string>

namespace holdfast::agent {

// The packages, the image and the manifests create this directory for the agent's user.
inline constexpr char kStateDirectory[] = "/var/lib/holdfast-agent";

// Returns `state`/copies if `state` is there for this user and the environment names no other
// directory. Otherwise, and if only that one has an agent's data, returns the client library's
// default, which may be empty. It reads the environment and creates nothing.
std::string DefaultDirectory(const std::string& state = kStateDirectory);

}  // namespace holdfast::agent
