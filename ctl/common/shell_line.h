// Formats shell commands that holdfastctl prints for the user to copy and run.
#pragma once

#include "base/shell_line.h"

namespace holdfast::ctl {

using base::ShellLine;
using base::ShellWord;

}  // namespace holdfast::ctl
