// Implements `holdfastctl accounts`, which manages the records with which a service authenticates
// its own customers: users, API keys, and the keys that sign login sessions (docs/use/accounts.md).
#pragma once

#include <optional>
#include <string>
#include <vector>

#include "absl/time/time.h"
#include "ctl/common/commands.h"
#include "holdfast/account_records.h"
#include "holdfast/accounts.h"

namespace CLI {  // NOLINT(readability-identifier-naming): CLI11's
class App;
}  // namespace CLI

namespace holdfast::ctl {

// The options of all `accounts` subcommands. Each subcommand uses only some of the fields.
struct AccountsArgs {
  // The key prefix of the account records.
  std::string prefix = "/accounts/";
  // The key prefix of the private signing keys. If it is empty, it is derived from `prefix`, as in
  // "/accounts-signing/".
  std::string signing_prefix;
  std::string subject;  // A user name, an id or a file, depending on the subcommand.

  // The new password comes from this file or from the bcrypt hash `hash`. If both are empty and
  // `no_password` is not set, it is prompted for.
  std::string password_file;
  std::string hash;
  bool no_password = false;
  // The bcrypt cost with which a new password is hashed.
  int cost = accounts::kCostDefault;

  // Scopes are named permissions. Fresh scopes are granted only while a service's copy of the
  // records is recent. nullopt means that the option was not given.
  std::optional<std::vector<std::string>> scopes;
  std::optional<std::vector<std::string>> fresh_scopes;
  // A free-form comment that is stored with the record.
  std::string note;
  FieldChanges fields;  // The service's own fields of the user.

  // The lifetime of a new API key.
  absl::Duration expires_in = absl::InfiniteDuration();
  // For `signer`: the delay before the new key starts signing, and how long the login sessions of
  // the previous keys stay valid after that.
  absl::Duration after = absl::Minutes(5);
  absl::Duration keep = Accounts::kSessionLifeMax;
};

// Adds the subcommands and their options to `group`. Parsing stores the options in `args`, which
// must stay alive until then.
void DeclareAccounts(CLI::App& group, AccountsArgs& args);
// Runs a subcommand, and prints its result or error to `io`. `common` holds holdfastctl's global
// options, such as the endpoints.
// REQUIRES: `command` is one that DeclareAccounts has added.
ExitCode RunAccounts(const std::string& command, const Common& common, AccountsArgs args, Io io);

}  // namespace holdfast::ctl
