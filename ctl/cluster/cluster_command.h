// Implements `holdfastctl cluster`, the routine work on a cluster that has a directory of `certs`.
// Every command finds out what is left to do, so an interrupted one can be run again (decision
// 047).
#pragma once

#include <ostream>
#include <string>
#include <string_view>
#include <vector>

#include "absl/time/time.h"
#include "ctl/backup/snapshot_commands.h"
#include "ctl/certs/certs_command.h"

namespace holdfast::ctl {

struct ClusterArgs {
  CertsArgs certs = {};
  std::vector<std::string> members = {};  // Empty: all.
  std::string old_member = {};
  std::string new_member = {};  // NAME=HOST[,HOST...], or a NAME that the directory has.
  bool keeps_certificates = false;
  bool is_confirmed = false;
  absl::Duration wait = absl::Minutes(5);
  RestoreArgs restore = {};  // Only the source, the point and `skip_room_check` are used.
};

// What each of the commands works with.
struct ClusterWork {
  ClusterDirectory& directory;
  const Common& root;  // Logged in as the directory's user root, unless the caller has chosen.
  const ClusterArgs& args;
  Io io;  // With -w json, `out` is standard error too.
};

// The names of the members whose files or machines a command has changed.
using ChangedMembers = absl::StatusOr<std::vector<std::string>>;

// Adds the subcommands to `group`. `args` must stay alive until the command line is parsed.
void DeclareCluster(CLI::App& group, ClusterArgs& args);

ExitCode RunCluster(std::string_view command, const Common& common, const ClusterArgs& args, Io io);

// Returns "holdfastctl cluster COMMAND DIR", for advice.
std::string ClusterCommandLine(std::string_view command, const ClusterDirectory& directory);

}  // namespace holdfast::ctl
