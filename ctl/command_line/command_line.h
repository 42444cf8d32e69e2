// Declares the commands and options of holdfastctl with CLI11, and holds their parsed values.
#pragma once

#include <cstdint>
#include <limits>
#include <optional>
#include <string>
#include <vector>

#include <CLI/CLI.hpp>

#include "ctl/accounts/accounts_command.h"
#include "ctl/auth/auth_commands.h"
#include "ctl/auth/auth_recover.h"
#include "ctl/backup/backup_job.h"
#include "ctl/backup/snapshot_commands.h"
#include "ctl/certs/certs_command.h"
#include "ctl/certs/service_command.h"
#include "ctl/changes/changes_command.h"
#include "ctl/clients/cache_command.h"
#include "ctl/cluster/cluster_command.h"
#include "ctl/common/commands.h"
#include "ctl/common/passwords.h"
#include "ctl/files/file_commands.h"
#include "ctl/keys/key_commands.h"
#include "ctl/keys/watch_command.h"
#include "ctl/maintenance/maintenance_commands.h"
#include "ctl/members/store_commands.h"
#include "ctl/migrate/migrate.h"
#include "ctl/rollouts/rollout_commands.h"

namespace holdfast::ctl {

// The values of all options and arguments. Each command reads only the fields that belong to it.
struct CommandLine {
  Common common;
  std::string output = "simple";
  std::string timeout = "5s";
  std::string consistency = "linearizable";
  GetArgs get;
  // These four are the arguments of put and del. `prefix` is del's --prefix.
  std::string key;
  std::optional<std::string> value;
  KeyAttributes attributes;
  bool prefix = false;
  // These four are for the commands that manage members.
  std::string member_id;
  std::string member_name;
  std::vector<std::string> peer_urls;
  bool learner = false;
  std::string path;  // The file of `snapshot save` and `snapshot status`.
  StoreArgs store;
  RestoreArgs restore;
  DrillArgs drill;
  BackupArgs backup;
  MaintenanceArgs maintenance;
  MigrateArgs migrate;
  WatchArgs watch;
  CacheArgs cache;
  CertsArgs certs;
  ClusterArgs cluster;
  ServiceArgs service;
  LoginArgs login;
  LoginArgs from_login;  // The login at the source cluster of `migrate`.
  AccountsArgs accounts;
  AuthArgs auth;
  RecoverArgs recover;
  ChangesArgs changes;
  RolloutArgs rollouts;
  FilesArgs files;
};

// Returns a validator that accepts an integer from `min` to `max`. CLI11's own range checks print
// their limits as floating-point numbers, of which the largest has 309 digits.
CLI::Validator IntegerInRange(int64_t min, int64_t max = std::numeric_limits<int64_t>::max());

// Adds every command and option to `app`. The parsed values go into `line`, which must outlive
// `app`.
void DeclareCommandLine(CLI::App& app, CommandLine& line);
// Throws a CLI11 error if an option such as `--password=` or `--why=` has an empty value. Call it
// before parsing, because CLI11 would take the next argument as the password or the reason.
void RejectEmptyOptionValues(int argc, char** argv);
// Validates and converts the values in `line` after parsing. Throws a CLI11 error for a bad value.
void FinishCommandLine(const CLI::App& app, CommandLine& line);

}  // namespace holdfast::ctl
