// The subcommands of `holdfastctl accounts`, and the handler through which they read and write
// account records: a service's users, their API keys, and the keys that sign login sessions.
#pragma once

#include <cstddef>
#include <cstdint>
#include <nlohmann/json.hpp>
#include <string>
#include <vector>

#include "absl/functional/function_ref.h"
#include "client/ctl/accounts/accounts_command.h"
#include "client/ctl/clients/served.h"

namespace holdfast::ctl::accounts_handler {

// A subcommand that writes many records splits them into transactions of about this many
// operations. A server allows 128 operations.
inline constexpr size_t kWritesPerTxn = 100;

// The output of a subcommand as text and as JSON, and its exit code.
struct AccountsOutput {
  std::string text = {};
  nlohmann::json json = nlohmann::json::object();
  ExitCode code = kOk;
};
using AccountsResult = absl::StatusOr<AccountsOutput>;

// Holds the state of one attempt to run a subcommand, and reads and writes the store for it.
struct AccountsHandler {
  Client& client;
  const AccountsArgs& args;
  Io io;
  // The consistency of every read, and the deadline of every read and write.
  ReadOptions read;
  int64_t now = 0;           // In Unix seconds.
  std::string why = {};      // The reason that the history records for every write.
  StoredWrite written = {};  // What has been committed so far.
  // Set if another client wrote between a read and the write that depended on it. The subcommand is
  // then run again.
  bool conflicted = false;
  bool stale = false;  // Set if a read returned data that may be stale.

  // Reads `key`. Returns NOT_FOUND if it does not exist.
  absl::StatusOr<Entry> Fetch(const std::string& key);
  // Returns the operations that delete the record at `key` and write its tombstone (Accounts U4).
  std::vector<Op> RemovalOps(const std::string& key) const;
  // Calls `visit` for each key under `prefix`. Reads page by page, all at one revision.
  absl::Status ForEachEntry(const std::string& prefix,
                            absl::FunctionRef<void(const EntryView&)> visit);
  // Commits `txn`, unless it would write a record that services consider invalid. If a compare
  // fails, sets `conflicted` and returns ABORTED. With `accept`, it passes the guards of the
  // prefix, as a revocation always does (Limits L4).
  absl::Status Commit(const Txn& txn, bool accept = false);
};

// Returns a time such as "2025-11-18T11:20:00Z".
std::string UtcText(int64_t unix_seconds);
// The result points into `entry`.
EntryView ViewOfEntry(const Entry& entry);
// Returns a compare that holds while `entry` is unchanged. If only its key is set, the compare
// requires the key to be absent.
Compare CompareUnchanged(const EntryView& entry);

// Users and API keys, defined in accounts_users.cc. Each function below that takes a handler runs
// one subcommand. Its user, id or file, if it has one, is in handler.args.subject.
//
// Returns a new user record with the password hash `hash`, and the scopes and note of `args`.
accounts::User UserOfArgs(const AccountsArgs& args, std::string_view hash);
AccountsResult AddUser(AccountsHandler& handler);
AccountsResult SetPassword(AccountsHandler& handler);
AccountsResult SetScopes(AccountsHandler& handler);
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
