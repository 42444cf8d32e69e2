// What the commands of holdfastctl accounts work with, and the commands themselves.
#pragma once

#include <cstddef>
#include <cstdint>
#include <nlohmann/json.hpp>
#include <string>
#include <vector>

#include "absl/functional/function_ref.h"
#include "client/ctl/accounts/accounts_command.h"

namespace holdfast::ctl::accounts_desk {

inline constexpr size_t kWritesPerTxn = 100;  // a server takes 128

struct Report {
  std::string text = {};
  nlohmann::json json = nlohmann::json::object();
  ExitCode code = kOk;
};
using Reported = absl::StatusOr<Report>;

struct Desk {
  Client& client;
  const AccountsArgs& args;
  Io io;
  ReadOptions read;
  int64_t now = 0;  // Unix seconds
  // Somebody else wrote between a read and the write that rested on it: the command is run again.
  bool overtaken = false;
  bool stale = false;  // some answer was

  // NOT_FOUND if there is none; with --lost, an entry with nothing but the key.
  absl::StatusOr<Entry> Fetch(const std::string& key);
  // The record at `key` goes, with the word that this is meant (Accounts U4).
  std::vector<Op> Removal(const std::string& key) const;
  // At one revision, page by page.
  absl::Status Each(const std::string& prefix, absl::FunctionRef<void(const EntryView&)> visit);
  // Writes no record that a service would call bad.
  absl::Status Commit(const Txn& txn);
};

std::string UtcText(int64_t unix_seconds);
EntryView ViewOfEntry(const Entry& entry);
// Of an entry with nothing but a key: that there is none.
Compare Unchanged(const EntryView& entry);

// accounts_users.cc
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
// accounts_import.cc
Reported ImportUsers(Desk& desk);
// accounts_signers.cc
Reported AddSigner(Desk& desk);
Reported RemoveSigner(Desk& desk);
Reported PrintJwks(Desk& desk);
// accounts_survey.cc
Reported ListAll(Desk& desk);
Reported ShowUser(Desk& desk);
Reported CheckAll(Desk& desk);
Reported Approve(Desk& desk);

}  // namespace holdfast::ctl::accounts_desk
