// Declares the commands `holdfastctl apply` and `holdfastctl export`, and their options.
#pragma once

#include "client/ctl/command_line.h"

namespace holdfast::ctl {

void DeclareFiles(CLI::App& app, CommandLine& line);

}  // namespace holdfast::ctl
