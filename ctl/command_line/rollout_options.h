// Declares holdfastctl rule, rollout and canary, and the options of put, del and txn for prefixes
// whose changes are rolled out in stages.
#pragma once

#include "ctl/command_line/command_line.h"

namespace holdfast::ctl {

// Adds these commands and options to `app`. REQUIRES: put, del and txn are already declared.
void DeclareRollouts(CLI::App& app, CommandLine& line);

// Adds --push REASON, which makes a write take effect at once, without a rollout, to the command
// `write`. Parsing stores the reason in `staging.push`.
CLI::Option* AddPush(CLI::App& write, Common::Staging& staging);

}  // namespace holdfast::ctl
