// The command-line flags of holdfast-agent. All other settings are in its configuration file
// (docs/reference/agent.md).
#pragma once

#include <string>

namespace CLI {
class App;
}  // namespace CLI

namespace holdfast::agent {

struct CommandLine {
  std::string config = "/etc/holdfast/agent.json";
  std::string log_level = "info";
  bool check_config = false;
  bool dump = false;
};

// Registers the flags with `app`, which stores their values in `line`. `line` must outlive `app`.
void DeclareFlags(CLI::App& app, CommandLine& line);

}  // namespace holdfast::agent
