// Turns a failed file operation of holdfastd into an error that tells the operator what to do.
#pragma once

#include <string_view>

#include "absl/status/status.h"

namespace holdfast::base {

// Returns the status for the errno value `error`. The message begins with `what`, such as "cannot
// open PATH", and ends with a hint if one is known. The code is PermissionDenied (also for a
// read-only disk), NotFound, ResourceExhausted (disk space or descriptors), or else Internal.
absl::Status ExplainFileError(int error, std::string_view what);

}  // namespace holdfast::base
