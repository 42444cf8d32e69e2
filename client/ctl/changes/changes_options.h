// The command line of holdfastctl history, diff, rollback, undo and accept.
#pragma once

#include "client/ctl/command_line.h"

namespace holdfast::ctl {

// Those commands, and --why for all that write. REQUIRES: put, del and txn are declared.
void DeclareChanges(CLI::App& app, CommandLine& line);

CLI::Option* AddWhy(CLI::App& command, Common& common);
// What is wrong with it as a reason for the history; empty: nothing.
std::string FlawOfReason(const std::string& text);

}  // namespace holdfast::ctl
