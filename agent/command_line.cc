#include "agent/command_line.h"

#include <CLI/CLI.hpp>

namespace holdfast::agent {

void Declare(CLI::App& app, CommandLine& line) {
  app.name("holdfast-agent");
  app.description(
      "Serves etcd's API to the programs of one machine, from its own copy when the store is away");
  app.footer(
      "SIGHUP hands over to a successor that reads the file anew; SIGTERM stops.\n"
      "\n"
      "Exit codes:\n"
      "  0  done or stopped\n"
      "  1  could not start\n"
      "  2  wrong flags or file");
  app.set_version_flag("--version", "holdfast-agent " HOLDFAST_VERSION);
  app.add_option("--config", line.config, "The settings: JSON with comments")
      ->type_name("FILE")
      ->capture_default_str();
  app.add_option("--log-level", line.log_level, "What is written to standard error")
      ->check(CLI::IsMember({"debug", "info", "warn", "error"}))
      ->capture_default_str();
  CLI::Option* const check = app.add_flag("--check-config", line.check_config,
                                          "Read the file and what it names, say so, and end");
  app.add_flag("--dump", line.dump, "Print the settings and what the running agent knows, and end")
      ->excludes(check);
}

}  // namespace holdfast::agent
