#include "agent/command_line.h"
#include "base/version.h"

#include <climits>

#include <CLI/CLI.hpp>

namespace holdfast::agent {

void DeclareFlags(CLI::App& app, CommandLine& line) {
  app.name("holdfast-agent");
  app.description(
      "Serves the etcd API to programs on this machine, from local mirrors if the cluster is "
      "unreachable");
  app.footer(
      "SIGHUP reloads the configuration: a new agent process starts and takes over. SIGTERM stops "
      "the agent.\n\n"
      "Exit codes:\n"
      "  0  success, or stopped by a signal\n"
      "  1  could not start or reload\n"
      "  2  invalid flags or configuration file\n"
      "  4  the result of --reload is unknown");
  app.set_version_flag("--version", std::string("holdfast-agent ") + base::Version());
  app.add_option("--config", line.config, "Configuration file (JSON with comments)")
      ->type_name("FILE")
      ->capture_default_str();
  app.add_option("--log-level", line.log_level,
                 "Minimum level of messages logged to standard error")
      ->check(CLI::IsMember({"debug", "info", "warn", "error"}))
      ->capture_default_str();
  CLI::Option* const check =
      app.add_flag("--check-config", line.check_config,
                   "Check the configuration file and the files that it refers to, then exit");
  CLI::Option* const dump =
      app.add_flag("--dump", line.dump,
                   "Print the configuration and the state of the running agent, then exit")
          ->excludes(check);
  app.add_option("--reload", line.reload,
                 "Reload the running agent that has this process id, and exit with the result")
      ->type_name("PID")
      ->check(CLI::Range(1, INT_MAX).description(""))
      ->excludes(check, dump);
}

}  // namespace holdfast::agent
