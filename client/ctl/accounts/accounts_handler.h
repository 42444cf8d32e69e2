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

namespace holdfast::ctl::accounts_desk {

inline constexpr size_t kWritesPerTxn = 100;  // A server allows 128 operations.

// The output of a subcommand in both formats, and its exit code.
struct Report {
  std::string text = {};
  nlohmann::json json = nlohmann::json::object();
  ExitCode code = kOk;
};
using Reported = absl::StatusOr<Report>;

// Holds the state of one attempt to run a subcommand, and reads and writes the store for it.
struct Desk {
  Client& client;
  const AccountsArgs& args;
  Io io;
  ReadOptions read;
  int64_t now = 0;  // In Unix seconds.
  // Set if another client wrote between a read and the write that depended on it. The subcommand is
  // then run again.
  bool overtaken = false;
  bool stale = false;  // Set if a read returned data that may be stale.

  // Reads `key`. If it does not exist, returns NOT_FOUND, or with --lost an entry in which only the
  // key is set.
  absl::StatusOr<Entry> Fetch(const std::string& key);
  // Returns the operations that delete the record at `key` and write a marker key, which tells
  // services that the deletion is intended (Accounts U4).
  std::vector<Op> Removal(const std::string& key) const;
  // Calls `visit` for each key under `prefix`. Reads page by page, all at one revision.
  absl::Status Each(const std::string& prefix, absl::FunctionRef<void(const EntryView&)> visit);
  // Commits `txn`, unless it would write a record that services consider invalid. If a compare
  // fails, sets `conflicted` and returns ABORTED.
  absl::Status Commit(const Txn& txn);
};

std::string UtcText(int64_t unix_seconds);
EntryView ViewOfEntry(const Entry& entry);
// Returns a compare that holds while `entry` is unchanged. If only its key is set, the compare
// requires the key to be absent.
Compare Unchanged(const EntryView& entry);

// Users and API keys, defined in accounts_users.cc.
accounts::User UserOfArgs(const AccountsArgs& args, std::string_view hash);
Reported AddUser(Desk& desk);
Reported SetPassword(Desk& desk);
Reported SetScopes(Desk& desk);
Reported DisableUser(Desk& desk);
Reported EnableUser(Desk& desk);
Reported EndSessions(Desk& desk);
Reported RemoveUser(Desk& desk);
Reported AddKey(Desk& desk);
Reported RemoveKey(Desk& desk);
// The bulk import of users, defined in accounts_import.cc.
Reported ImportUsers(Desk& desk);
// The keys that sign login sessions, defined in accounts_signers.cc.
Reported AddSigner(Desk& desk);
Reported RemoveSigner(Desk& desk);
Reported PrintJwks(Desk& desk);
// The subcommands that scan many records, defined in accounts_scan.cc.
Reported ListAll(Desk& desk);
Reported ShowUser(Desk& desk);
Reported CheckAll(Desk& desk);
Reported Approve(Desk& desk);

}  // namespace holdfast::ctl::accounts_desk
