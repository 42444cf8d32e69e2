// Implements `holdfastctl auth recover`, which replaces a lost root password. It requires access to
// the machines of a majority of the members.
//
// The operator creates one request file, and submits it to each member through that member's data
// directory (protocol/recovery_request.h). The member checks that the request is for its cluster,
// is recent, and has not been used.
#pragma once

#include <string>

#include "ctl/common/commands.h"

namespace holdfast::ctl {

struct RecoverArgs {
  std::string request;        // The path of the request file.
  bool create = false;        // --new: create the request file.
  std::string password_file;  // For --new. If empty, the password is prompted for.
  std::string data_dir;       // Submit the request to the member that runs there.
};

// Creates or submits the request, and prints the result or error to `io`. `common` holds
// holdfastctl's global options, such as the endpoints. The function never logs in. If `data_dir` is
// set, it opens no connection, and the process must have no other thread, because the function
// waits for signals.
ExitCode RecoverRoot(const Common& common, const RecoverArgs& args, Io io);

}  // namespace holdfast::ctl
