// The command line of holdfastctl: its commands and options, and what they gave.
#pragma once

#include <cstdint>
#include <limits>
#include <optional>
#include <string>
#include <vector>

#include <CLI/CLI.hpp>

#include "client/ctl/accounts/accounts_command.h"
#include "client/ctl/auth/auth_commands.h"
#include "client/ctl/auth/auth_recover.h"
#include "client/ctl/backup/backup_directory.h"
#include "client/ctl/backup/snapshot_commands.h"
#include "client/ctl/certs/certs_command.h"
#include "client/ctl/changes/changes_command.h"
#include "client/ctl/clients/cache_command.h"
#include "client/ctl/commands.h"
#include "client/ctl/files/file_commands.h"
#include "client/ctl/keys/watch_command.h"
#include "client/ctl/maintenance/maintenance_commands.h"
#include "client/ctl/migrate/migrate.h"
#include "client/ctl/passwords.h"
#include "client/ctl/rollouts/rollout_commands.h"

namespace holdfast::ctl {

struct CommandLine {
  Common common;
  std::string output = "simple";
  std::string timeout = "5s";
  std::string consistency = "linearizable";
  GetArgs get;
  std::string key;
  std::optional<std::string> value;
  KeyAttributes attributes;
  bool prefix = false;
  std::string member_id;
  std::string member_name;
  std::vector<std::string> peer_urls;
  bool learner = false;
  std::string path;
  RestoreArgs restore;
  BackupArgs backup;
  std::string every;
  MaintenanceArgs maintenance;
  MigrateArgs migrate;
  WatchArgs watch;
  CacheArgs cache;
  CertsArgs certs;
  LoginArgs login;
  LoginArgs from_login;
  AccountsArgs accounts;
  AuthArgs auth;
  RecoverArgs recover;
  ChangesArgs changes;
  RolloutArgs rollouts;
  FilesArgs files;
};

// A whole number from `min` to `max`. CLI11's own checks print their limits as fractions, of which
// the greatest has 309 digits.
CLI::Validator Whole(int64_t min, int64_t max = std::numeric_limits<int64_t>::max());

// Every command and option; what is parsed goes into `line`, which must outlive `app`.
void Declare(CLI::App& app, CommandLine& line);
// Before the parse, and throws like it: CLI11 would take the word behind `--password=` for the
// password, and that behind `--why=` for the reason.
void RefuseEmptyLogins(int argc, char** argv);
// What is left to do after the parse. A bad value is thrown, like CLI11's own.
void FinishCommandLine(const CLI::App& app, CommandLine& line);
// What to say of a line that was refused: what is wrong with it, and what was probably meant.
std::string UsageText(const CLI::App& app, const CLI::ParseError& error);

}  // namespace holdfast::ctl
