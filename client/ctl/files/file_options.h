// The command line of holdfastctl apply and export.
#pragma once

#include "client/ctl/command_line.h"

namespace holdfast::ctl {

void DeclareFiles(CLI::App& app, CommandLine& line);

}  // namespace holdfast::ctl
