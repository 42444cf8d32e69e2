// Implements `holdfastctl user`, `role` and `auth`. These are etcdctl's commands, with the same
// output, plus the commands for Holdfast's own Access service, such as `auth limit`.
#pragma once

#include <string>

#include "absl/time/time.h"
#include "ctl/common/commands.h"

namespace holdfast::ctl {

// The options of all these commands. Each command uses only some of the fields. An empty string
// means that the option was not given.
struct AuthArgs {
  std::string user;  // For `user add`, this may also be NAME:PASSWORD.
  std::string role;
  bool all = false;  // For `auth end-tokens`: all users.

  std::string password;
  std::string password_file;
  // A bcrypt hash that is sent instead of a password.
  std::string password_hash;
  bool no_password = false;
  bool interactive = true;  // Whether a password from the terminal must be typed twice.

  std::string permission;  // "read", "write" or "readwrite".
  // The keys of a permission: `key` alone, [key, range_end), all keys that begin with `key`
  // (`prefix`), or all keys from `key` on (`from_key`).
  std::string key;
  std::string range_end;
  bool prefix = false;
  bool from_key = false;

  // For `auth limit`: how stale a member's data may be for it to honour the permissions of the user
  // or role. Zero removes the limit.
  absl::Duration max_age;

  bool detail = false;     // For `user get`: also print the permissions of each role.
  bool freshness = false;  // Print how stale the result may be, on standard error.
  // For commands that read. By default, they accept stale data if there is no quorum.
  ReadOptions consistency = ReadOptions::Linearizable().OrStale(absl::InfiniteDuration());
};

// Runs a command, and prints its result or error to `io`. `common` holds holdfastctl's global
// options, such as the endpoints.
// REQUIRES: `command` is one that the command line declares, such as "user add".
ExitCode RunAuthCommand(const std::string& command, const Common& common, const AuthArgs& args,
                        Io io);

}  // namespace holdfast::ctl
