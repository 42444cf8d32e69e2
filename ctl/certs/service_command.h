// Implements `holdfastctl service add`, which gives a service its user, role, certificate and
// prefixes, `service remove`, and the option --service-dir, which uses the result.
#pragma once

#include <string>
#include <vector>

#include "ctl/certs/certs_command.h"

namespace holdfast::ctl {

struct ServiceArgs {
  std::string login_dir = {};  // The value of --service-dir.
  CertsArgs certs = {};
  std::string name = {};
  std::vector<std::string> read = {};
  std::vector<std::string> write = {};
  std::vector<std::string> accounts = {};
  std::vector<std::string> managed_accounts = {};  // It may also write their users and API keys.
  std::vector<std::string> site_agents = {};       // Its hosts, if the service is a site agent.
};

// Takes the certificates from the directory of a client, and its endpoints unless there are some.
absl::Status LogInFrom(const std::string& dir, Common& common);

// Logs in from the directory's clients/root, unless the caller has given certificates.
absl::Status LogInAsRoot(ClusterDirectory& directory, Common& common);

void DeclareService(CLI::App& app, ServiceArgs& args);
// Call it after parsing. If the command line names a directory, that replaces the cluster and the
// identity which the environment selects, and the result is true. Throws a CLI11 error.
bool ApplyServiceDir(const CLI::App& app, const ServiceArgs& args, Common& common);
// Adds only what is missing, so it is safe to repeat.
ExitCode AddService(const Common& common, const ServiceArgs& given, Io io);
// Removes only what is left, so it is safe to repeat.
ExitCode RemoveService(const Common& common, const ServiceArgs& args, Io io);

}  // namespace holdfast::ctl
