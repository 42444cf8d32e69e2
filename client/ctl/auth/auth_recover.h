// holdfastctl auth recover: a new password for root, by a majority of the members' machines.
//
// One request is made, and handed to each member through its data directory
// (protocol/recovery_request.h). Whether it is of this cluster, recent and unused, the member
// judges.
#pragma once

#include <string>

#include "client/ctl/commands.h"

namespace holdfast::ctl {

struct RecoverArgs {
  std::string request;        // the file
  bool make = false;          // write it
  std::string password_file;  // for `make`; empty: the password is asked for
  std::string data_dir;       // hand it to the member that runs there
};

// Never logs in. With a `data_dir` it dials nothing, and the process must have no other thread.
ExitCode RecoverRoot(const Common& common, const RecoverArgs& args, Io io);

}  // namespace holdfast::ctl
