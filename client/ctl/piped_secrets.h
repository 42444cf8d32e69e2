// Lets passwords, tokens and keys come from pipes, as in `--password-file <(vault read ...)`.
//
// The library reads such a file again at each login or connection, but a pipe can be read only
// once. So each pipe is copied to a file that exists only in this process's memory.
#pragma once

#include <string>
#include <vector>

#include "absl/status/status.h"

namespace holdfast::ctl {

// Replaces each of `paths` that names a pipe with the path of a copy. `input_is_data`: the command
// reads standard input itself. InvalidArgument names the pipe and the cause.
absl::Status CopyPipedSecrets(const std::vector<std::string*>& paths, bool input_is_data);

}  // namespace holdfast::ctl
