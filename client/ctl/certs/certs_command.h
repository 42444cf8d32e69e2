// Implements `holdfastctl certs`, which creates the certificates and settings of a cluster with TLS
// and authentication. It works on local files and contacts no server.
#pragma once

#include <string>
#include <string_view>
#include <vector>

#include "client/ctl/commands.h"

namespace CLI {
class App;
}

namespace holdfast::ctl {

struct CertsArgs {
  std::string dir = {};                 // The directory that holds the cluster's CAs.
  std::vector<std::string> items = {};  // Members, clients or files, depending on the command.
  int days = 730;                       // How long new certificates are valid.
};

// Adds the subcommands and their options to `group`.
void DeclareCerts(CLI::App& group, CertsArgs& args);

// Runs a subcommand. `command` is "init", "member", "client" or "revoke".
ExitCode RunCerts(std::string_view command, const Common& common, const CertsArgs& args, Io io);

}  // namespace holdfast::ctl
