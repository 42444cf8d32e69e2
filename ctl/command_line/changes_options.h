// Declares the options of holdfastctl history, diff, rollback, undo and accept.
#pragma once

#include <string>
#include <string_view>
#include <vector>

#include "ctl/command_line/command_line.h"

namespace holdfast::ctl {

// Adds these commands to `app`, and adds --why to every command that writes. Parsing stores the
// values in `line`, which must stay valid until then. REQUIRES: put, del and txn are already
// declared.
void DeclareChanges(CLI::App& app, CommandLine& line);

// Adds the option --why, which gives the reason that the cluster's change history records for a
// write. Its value is stored in `common.why`.
CLI::Option* AddWhy(CLI::App& command, Common& common);
// Adds the option --wait-served, whose time limit is stored in `common.wait_served`. `condition`
// says in the help what it waits for.
CLI::Option* AddWaitServedFlag(
    CLI::App& command, Common& common,
    std::string_view condition = "all connected mirrors serve the write");
// Adds --why and --wait-served to the commands that revoke access. REQUIRES: they are declared.
void DeclareRevocationOptions(CLI::App& app, Common& common);
// Returns why `text` is not a valid reason for the history, or "" if it is valid.
std::string CheckReasonOption(const std::string& text);

// If `command` is `diff` or `rollback`, and its arguments with the unexpected `extras` are in the
// form of the other, returns a message with the right command line. Otherwise returns "".
std::string RightOrderOf(const CLI::App& command, const std::vector<std::string>& extras);

}  // namespace holdfast::ctl
