// The flags of holdfast-agent. All settings are in the file (docs/reference/agent.md).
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

// `line` outlives `app`.
void Declare(CLI::App& app, CommandLine& line);

}  // namespace holdfast::agent
