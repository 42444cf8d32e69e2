// The subcommands of `holdfastctl accounts`, which read and write account records: a service's
// users, their API keys, and the keys that sign login sessions.
#pragma once

#include <cstdint>
#include <nlohmann/json.hpp>
#include <string>

#include "absl/time/time.h"
#include "client/accounts/account_store.h"
#include "ctl/accounts/accounts_command.h"

namespace holdfast::ctl::accounts_handler {

using internal::CompareUnchanged;
using internal::kWritesPerTxn;
using internal::ViewOfEntry;

// The output of a subcommand as text and as JSON, and its exit code.
struct AccountsOutput {
  std::string text = {};
  nlohmann::json json = nlohmann::json::object();
  ExitCode code = kOk;
};
using AccountsResult = absl::StatusOr<AccountsOutput>;

// What a subcommand works with. It is run again if it returns after a conflict in `store`.
struct AccountsHandler {
  internal::AccountStore& store;
  const AccountsArgs& args;
  Io io;
};

// Returns a time such as "2025-11-18T11:20:00Z".
inline std::string UtcText(int64_t unix_seconds) {
  return absl::FormatTime("%Y-%m-%dT%H:%M:%SZ", absl::FromUnixSeconds(unix_seconds),
                          absl::UTCTimeZone());
}

// Users and API keys, defined in accounts_users.cc. Each function below that takes a handler runs
// one subcommand. Its user, id or file, if it has one, is in handler.args.subject.
//
// Returns the scopes, the fields and the note that `args` give to a new user.
UserOptions UserOptionsOf(const AccountsArgs& args);
AccountsResult AddUser(AccountsHandler& handler);
AccountsResult SetPassword(AccountsHandler& handler);
AccountsResult SetScopes(AccountsHandler& handler);
AccountsResult SetFields(AccountsHandler& handler);
AccountsResult DisableUser(AccountsHandler& handler);
AccountsResult EnableUser(AccountsHandler& handler);
AccountsResult EndSessions(AccountsHandler& handler);
AccountsResult RemoveUser(AccountsHandler& handler);
AccountsResult AddKey(AccountsHandler& handler);
AccountsResult RemoveKey(AccountsHandler& handler);
// Ends the lost revocations that mirrors report (Accounts U10).
AccountsResult KeepRestored(AccountsHandler& handler);
// The bulk import of users, defined in accounts_import.cc.
AccountsResult ImportUsers(AccountsHandler& handler);
// The keys that sign login sessions, defined in accounts_signers.cc.
AccountsResult AddSigner(AccountsHandler& handler);
AccountsResult RemoveSigner(AccountsHandler& handler);
// Outputs the public keys of the signers that are not retired, as a JSON Web Key Set.
AccountsResult PrintJwks(AccountsHandler& handler);
// The subcommands that scan many records, defined in accounts_scan.cc.
AccountsResult ListAccounts(AccountsHandler& handler);
AccountsResult ShowUser(AccountsHandler& handler);
// Lists the records that are invalid or unusable.
AccountsResult CheckAccounts(AccountsHandler& handler);

}  // namespace holdfast::ctl::accounts_handler
