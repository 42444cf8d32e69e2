// Implements `holdfastctl certs`, which creates the certificates and settings of a cluster with TLS
// and authentication. Except for revocations, it works on local files and contacts no server.
#pragma once

#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "ctl/certs/cluster_directory.h"
#include "ctl/certs/revoke_command.h"
#include "ctl/common/commands.h"

namespace CLI {
class App;
}

namespace holdfast::ctl {

struct CertsArgs {
  std::string dir = {};  // The directory that holds the cluster's CAs.
  // For init, NAME=HOST[,HOST...] for each member. For member, exactly one of those, or only NAME
  // for a renewal. For client, exactly one user name.
  std::vector<std::string> items = {};
  int days = 730;                                 // How long new certificates are valid.
  std::optional<int> within_days = std::nullopt;  // For renew. Without it, all are renewed.
  RevokeArgs revoke = {};
};

// Adds the subcommands and their options to `group`. Parsing stores the options in `args`, which
// must stay alive until then.
void DeclareCerts(CLI::App& group, CertsArgs& args);

void AddDirectoryArgument(CLI::App& command, CertsArgs& args);
void AddDaysOption(CLI::App& command, CertsArgs& args);

absl::StatusOr<ClusterDirectory> OpenClusterDirectory(const CertsArgs& args);

// Runs a subcommand, and prints its result or error to `io`. `command` is "init", "member",
// "client", "renew", "revoke" or "unrevoke".
ExitCode RunCerts(std::string_view command, const Common& common, const CertsArgs& args, Io io);

}  // namespace holdfast::ctl
