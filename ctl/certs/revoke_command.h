// Implements `holdfastctl certs revoke` and `certs unrevoke`, which change the cluster's set of
// revoked certificates. With a cluster's directory, they also keep its revocation lists.
#pragma once

#include <string>
#include <vector>

#include "ctl/certs/cluster_directory.h"
#include "ctl/common/commands.h"

namespace CLI {
class App;
}

namespace holdfast::ctl {

struct RevokeArgs {
  // A cluster's directory followed by certificates or directories of them; or else only files.
  std::vector<std::string> paths = {};
  bool is_offline = false;
  bool keeps_current = false;
};

// Adds both commands to `certs`. `args` must stay alive until the command line is parsed.
void DeclareRevoke(CLI::App& certs, RevokeArgs& args);

// Tells from where a parsed command line takes its login.
enum class RevokeLogin { kNotThisCommand, kOfDirectory, kUsual };
RevokeLogin LoginOfRevoke(const CLI::App& app);

// Revokes all certificates that `owner` has ever got. If the cluster does not confirm that, it only
// prints a warning, because the members also take the revocation from the directory's lists.
absl::Status RevokeAllOf(const std::string& owner, ClusterDirectory& directory, const Common& root,
                         Io io);

ExitCode RunRevoke(const Common& common, const RevokeArgs& args, bool takes_back, Io io);

}  // namespace holdfast::ctl
