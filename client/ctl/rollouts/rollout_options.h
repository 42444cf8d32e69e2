// The options of rule, rollout and canary, and those of put, del and txn for staged prefixes.
#pragma once

#include "client/ctl/command_line.h"

namespace holdfast::ctl {

// REQUIRES: `app` has the commands that write.
void DeclareRollouts(CLI::App& app, CommandLine& line);

CLI::Option* AddPush(CLI::App& write, Common::Staging& staging);

}  // namespace holdfast::ctl
