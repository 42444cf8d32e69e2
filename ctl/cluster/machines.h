// Works on the members' machines over ssh. Each job uploads the member's files and a shell script
// to a private directory in the operator's home, runs the script with sudo, and removes both.
#pragma once

#include <map>
#include <string>
#include <string_view>
#include <vector>

#include "absl/status/statusor.h"
#include "ctl/certs/cluster_directory.h"
#include "ctl/common/commands.h"

namespace holdfast::ctl {

struct MachineJob {
  // POSIX shell commands, which run as root in the uploaded directory and stop at the first error.
  // They run only if the machine holds no member of another cluster. `files` is the member's
  // directory, `$data` its data directory, and `install_files` copies the former to /etc/holdfast.
  std::string_view script;
  std::map<std::string, std::string> variables = {};  // Further variables for the script.
  std::vector<std::string> backup_files = {};         // They are uploaded to `backup`.
};

// What the programs print goes to standard error. Returns Unavailable if ssh has failed, and
// FailedPrecondition if the job has.
absl::Status RunOnMachine(const ClusterDirectory& directory, const PlannedMember& member,
                          const MachineJob& job, Io io);

// Returns the members with these names, or all if there are none.
absl::StatusOr<std::vector<PlannedMember>> SelectMembers(const ClusterDirectory& directory,
                                                         const std::vector<std::string>& names);

}  // namespace holdfast::ctl
