// Declares the commands `holdfastctl apply` and `holdfastctl export`, and their options.
#pragma once

#include "ctl/command_line/command_line.h"

namespace holdfast::ctl {

// Adds both commands to `app`. Parsing stores the values in `line`, which must stay valid until
// then.
void DeclareFiles(CLI::App& app, CommandLine& line);

}  // namespace holdfast::ctl
