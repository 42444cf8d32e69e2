// holdfastctl user, role and auth: etcdctl's commands with its texts, and those of service Access.
#pragma once

#include <string>

#include "absl/time/time.h"
#include "client/ctl/commands.h"

namespace holdfast::ctl {

// Which fields count depends on the command. An empty text: not given.
struct AuthArgs {
  std::string user;  // of `user add` also NAME:PASSWORD
  std::string role;
  bool all = false;  // users

  std::string password;
  std::string password_file;
  std::string password_hash;
  bool no_password = false;
  bool interactive = true;  // a password that is typed is asked for twice

  std::string permission;  // read, write or readwrite
  std::string key;
  std::string range_end;
  bool prefix = false;
  bool from_key = false;

  absl::Duration max_age;

  bool detail = false;
  bool freshness = false;
  ReadOptions consistency = ReadOptions::Linearizable().OrStale(absl::InfiniteDuration());
};

// REQUIRES: `command` is one of the command line's, such as "user add".
ExitCode RunAuthCommand(const std::string& command, const Common& common, const AuthArgs& args,
                        Io io);

}  // namespace holdfast::ctl
