// Lets passwords, tokens and keys come from pipes, as in `--password-file <(vault read ...)`.
//
// The library reads such a file again at each login or connection, but a pipe can be read only
// once. So each pipe is copied to a file that exists only in this process's memory.
#pragma once

#include <string>
#include <vector>

#include "absl/status/status.h"

namespace holdfast::ctl {

// Replaces each of `paths` that names a pipe with the path of an in-memory copy. `input_is_data`
// means that the command reads its data from standard input, which then cannot supply a secret.
// Errors are InvalidArgument, and name the pipe and the cause.
absl::Status CopyPipedSecrets(const std::vector<std::string*>& paths, bool input_is_data);

}  // namespace holdfast::ctl
