// The command-line flags of holdfast-agent. All other settings are in its configuration file
// (docs/reference/agent.md).
#pragma once

#include <string>

namespace CLI {
class App;
}  // namespace CLI

namespace holdfast::agent {

struct CommandLine {
  // The path of the configuration file.
  std::string config = "/etc/holdfast/agent.json";
  // One of "debug", "info", "warn" and "error".
  std::string log_level = "info";
  // Check the configuration file and the files that it refers to, and then exit.
  bool check_config = false;
  // Print the configuration and the state of the running agent, and then exit.
  bool dump = false;
  // Reload the agent that has this pid, and exit with the result. 0 if the flag is not given.
  int reload = 0;
};

// Registers the flags with `app`, which stores their values in `line`. `line` must outlive `app`.
void DeclareFlags(CLI::App& app, CommandLine& line);

}  // namespace holdfast::agent
