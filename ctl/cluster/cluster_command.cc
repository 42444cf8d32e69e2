#include "ctl/cluster/cluster_command.h"

#include <fmt/format.h>
#include <CLI/CLI.hpp>
#include <nlohmann/json.hpp>

#include "base/shell_line.h"
#include "base/user_text.h"
#include "ctl/certs/service_command.h"
#include "ctl/cluster/cluster_members.h"
#include "ctl/cluster/cluster_restore.h"
#include "ctl/cluster/cluster_start.h"
#include "ctl/common/json_fields.h"

namespace holdfast::ctl {
namespace {

void AddMembersOption(CLI::App& command, ClusterArgs& args) {
  command.add_option("--members", args.members, "Work only on these members, such as a,b")
      ->type_name("NAMES")
      ->delimiter(',')
      ->allow_extra_args(false);
}

void AddWaitOption(CLI::App& command, ClusterArgs& args) {
  const auto parse = [&args](const std::string& text) {
    if (!base::ParseDuration(text, &args.wait) || args.wait < absl::ZeroDuration())
      throw CLI::ValidationError("--wait", "'" + text + "' is not a duration, such as 30s or 1h");
  };
  command
      .add_option_function<std::string>("--wait", parse,
                                        "How long the members may take to join; default: 5m")
      ->type_name("DURATION");
}

void AddNewMember(CLI::App& command, ClusterArgs& args) {
  command
      .add_option("MEMBER", args.new_member,
                  "The new member as NAME=HOST; further hosts for its certificates follow a comma")
      ->required();
  AddDaysOption(command, args.certs);
}

ChangedMembers RunClusterCommand(std::string_view command, const ClusterWork& work) {
  if (command == "install") return InstallMembers(work);
  if (command == "start") return StartMembers(work);
  if (command == "record") return RecordMembers(work);
  if (command == "restore") return RestoreMembers(work);
  return AdmitMember(work);
}

}  // namespace

void DeclareCluster(CLI::App& group, ClusterArgs& args) {
  group.require_subcommand(1);
  group.footer(
      "Example:\n"
      "  holdfastctl cluster replace prod c d=10.0.0.4\n"
      "  holdfastctl cluster start prod\n\n"
      "The commands log in as DIR/clients/root. Each can be run again after a failure.\n\n"
      "Exit codes:\n  0  success\n  2  invalid arguments\n"
      "  3  a machine or the quorum cannot be reached, or a member has not joined in time\n"
      "  4  it is unknown whether the cluster has taken a change\n  5  any other failure");
  const auto add = [&](const std::string& name, const std::string& help) -> CLI::App& {
    CLI::App& command = *group.add_subcommand(name, help)->footer(group.get_footer());
    AddDirectoryArgument(command, args.certs);
    return command;
  };
  AddMembersOption(add("install", "Copy each member's files to its /etc/holdfast, over ssh"), args);

  CLI::App& start = add("start",
                        "Install the files, start the members that do not run, and wait until they "
                        "have joined");
  AddMembersOption(start, args);
  AddWaitOption(start, args);

  AddNewMember(add("add", "Add a member, with the settings that all others have"), args);

  CLI::App& replace =
      add("replace", "Put a new machine in the place of a member, and revoke the old certificates");
  replace.add_option("OLD", args.old_member, "The name of the member that leaves")
      ->required()
      ->check([](const std::string& text) { return text.empty() ? "it is empty" : ""; });
  AddNewMember(replace, args);
  replace.add_flag("--keep-certificates", args.keeps_certificates,
                   "Revoke nothing, so that an old member that runs can learn of its removal");

  CLI::App& restore = add("restore",
                          "Stop the members, move their data aside, and put a backup in its place, "
                          "over ssh");
  restore.add_option("SOURCE", args.restore.source, "A directory of `backup`, or a backup file")
      ->required();
  AddMembersOption(restore, args);
  restore.add_flag("--yes", args.is_confirmed,
                   "Do not ask for confirmation; refused while the cluster has a leader");

  AddWaitOption(add("record",
                    "Wait until the members have joined, and list them in each one's settings, as "
                    "`start` does; for tools that install the files themselves"),
                args);
}

ExitCode RunCluster(std::string_view command, const Common& common, const ClusterArgs& args,
                    Io io) {
  auto directory = OpenClusterDirectory(args.certs);
  if (!directory.ok()) return Complain(directory.status(), io.err);
  // A restore and the installation of renewed certificates must work without a login.
  const bool logs_in = command != "install" && command != "restore";
  Common root = common;
  const absl::Status status = logs_in ? LogInAsRoot(*directory, root) : directory->Distribute();
  if (!status.ok()) return Complain(status, io.err);
  const Io of_work = {
      .in = io.in, .out = common.json ? io.err : io.out, .err = io.err, .terminal = io.terminal};
  const ChangedMembers changed = RunClusterCommand(
      command, {.directory = *directory, .root = root, .args = args, .io = of_work});
  if (absl::IsAborted(changed.status())) {
    Complain(About("the outcome is unknown, so run this again", changed.status()), io.err);
    return kMaybeCommitted;
  }
  if (!changed.ok()) return Complain(changed.status(), io.err);
  if (common.json) io.out << JsonLine(nlohmann::json{{"members", *changed}});
  return kOk;
}

std::string ClusterCommandLine(std::string_view command, const ClusterDirectory& directory) {
  return fmt::format("holdfastctl cluster {} {}", command, base::ShellWord(directory.path()));
}

}  // namespace holdfast::ctl
