// The entry point of holdfastctl: parses a command line and runs the selected command.
#pragma once

#include "ctl/common/commands.h"

namespace holdfast::ctl {

// Returns the exit code. `argv[0]` is the name of the program.
int RunCommandLine(int argc, char** argv, Io io);

}  // namespace holdfast::ctl
