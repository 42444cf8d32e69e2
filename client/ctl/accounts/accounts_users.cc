// The subcommands of `holdfastctl accounts` that change users and their API keys.
#include <algorithm>
#include <utility>

#include <fmt/format.h>

#include "base/strings.h"
#include "base/user_text.h"
#include "client/ctl/accounts/accounts_handler.h"
#include "protocol/account_changes.h"

namespace holdfast::ctl::accounts_handler {
namespace {

using accounts::User;

std::string PathOfSubject(const AccountsHandler& handler) {
  return accounts::UserPath(handler.args.prefix, handler.args.subject);
}

// Returns the user's record, and a compare that holds while the record is unchanged.
absl::StatusOr<std::pair<User, Compare>> FetchUser(AccountsHandler& handler) {
  const auto entry = handler.Fetch(PathOfSubject(handler));
  if (!entry.ok()) return entry.status();
  const auto user = accounts::Parse<User>(ViewOfEntry(*entry));
  if (user.ok()) return std::pair(*user, CompareUnchanged(ViewOfEntry(*entry)));
  return absl::DataLossError(fmt::format(
      "the record is invalid, so the user cannot log in: fix it with `put`, or remove the user: {}",
      base::Message(user.status())));
}

AccountsOutput OutputForUser(const AccountsHandler& handler, std::string_view done) {
  return {fmt::format("User {} {}\n", base::EscapeForMessage(handler.args.subject), done),
          {{"user", handler.args.subject}}};
}

AccountsResult WriteUser(AccountsHandler& handler, const Compare& only_if, const User& user,
                         std::string_view done) {
  const absl::Status status =
      handler.Commit(Txn().If({only_if}).Then({Op::Put(only_if.key(), accounts::ToJson(user))}));
  if (!status.ok()) return status;
  return OutputForUser(handler, done);
}

AccountsResult ChangeUser(AccountsHandler& handler, std::string_view done,
                          absl::FunctionRef<void(User&)> change) {
  auto found = FetchUser(handler);
  if (!found.ok()) return found.status();
  change(found->first);
  return WriteUser(handler, found->second, found->first, done);
}

// Ends the user's login sessions by giving `sessions_after` a value that it never had before, even
// if this is called twice in one second or the clock is behind (Accounts U5).
void InvalidateSessions(const AccountsHandler& handler, User& user) {
  user.sessions_after = std::max(handler.now, user.sessions_after.value_or(0) + 1);
}

}  // namespace

User UserOfArgs(const AccountsArgs& args, std::string_view hash) {
  User user = accounts::NewUser();
  user.hash = hash;
  user.scopes = args.scopes.value_or(user.scopes);
  user.fresh_scopes = args.fresh_scopes.value_or(user.fresh_scopes);
  user.note = args.note;
  return user;
}

AccountsResult AddUser(AccountsHandler& handler) {
  const std::string path = PathOfSubject(handler);
  AccountsResult added = WriteUser(handler, CompareUnchanged({path}),
                                   UserOfArgs(handler.args, handler.args.hash), "added");
  if (!std::exchange(handler.conflicted, false)) return added;
  return absl::AlreadyExistsError(
      fmt::format("user {} already exists: change it with `accounts password` or `accounts scopes`",
                  handler.args.subject));
}

AccountsResult SetPassword(AccountsHandler& handler) {
  return ChangeUser(handler, handler.args.no_password ? "has no password" : "has a new password",
                    [&](User& user) {
                      user.hash = handler.args.hash;
                      InvalidateSessions(handler,
                                         user);  // The new hash may be one that was used before.
                    });
}

AccountsResult SetScopes(AccountsHandler& handler) {
  if (!handler.args.scopes && !handler.args.fresh_scopes) {
    return absl::InvalidArgumentError("give --scopes, --fresh-scopes or both; use '' for none");
  }
  return ChangeUser(handler, "has new scopes", [&](User& user) {
    user.scopes = handler.args.scopes.value_or(user.scopes);
    user.fresh_scopes = handler.args.fresh_scopes.value_or(user.fresh_scopes);
  });
}

AccountsResult DisableUser(AccountsHandler& handler) {
  return ChangeUser(handler, "disabled", [&](User& user) {
    user.disabled = true;
    InvalidateSessions(handler, user);
  });
}

AccountsResult EnableUser(AccountsHandler& handler) {
  return ChangeUser(handler, "enabled", [&](User& user) {
    // The record may have been disabled with a plain put, which did not end its sessions.
    if (std::exchange(user.disabled, false)) InvalidateSessions(handler, user);
  });
}

AccountsResult EndSessions(AccountsHandler& handler) {
  return ChangeUser(handler, "has no sessions now",
                    [&](User& user) { InvalidateSessions(handler, user); });
}

AccountsResult RemoveUser(AccountsHandler& handler) {
  const auto user = handler.Fetch(PathOfSubject(handler));
  if (!user.ok()) return user.status();
  // The user is deleted first, so any API keys that an interruption leaves behind grant no access.
  std::vector<Txn> steps = {
      Txn().If({CompareUnchanged(ViewOfEntry(*user))}).Then(handler.RemovalOps(user->key))};
  int keys = 0;
  absl::Status status = handler.ForEachEntry(
      accounts::ApiKeyPath(handler.args.prefix, ""), [&](const EntryView& entry) {
        const auto key = accounts::Parse<accounts::ApiKey>(entry);
        if (!key.ok() || key->user != handler.args.subject) return;
        if (steps.back().then_ops().size() == kWritesPerTxn) steps.emplace_back();
        steps.back().Then({Op::Delete(entry.key)});
        ++keys;
      });
  for (const Txn& step : steps) {
    if (status.ok()) status = handler.Commit(step);
  }
  if (!status.ok()) return status;
  AccountsOutput report =
      OutputForUser(handler, fmt::format("removed; API keys removed: {}", keys));
  report.json["keys"] = keys;
  return report;
}

AccountsResult AddKey(AccountsHandler& handler) {
  const AccountsArgs& args = handler.args;
  const auto found = FetchUser(handler);
  if (!found.ok()) return found.status();
  const User& user = found->first;
  accounts::MadeApiKey key = accounts::NewApiKey(args.subject, user);
  key.record.scopes = args.scopes.value_or(key.record.scopes);
  key.record.note = args.note;
  if (args.expires_in != absl::InfiniteDuration()) {
    key.record.expires = handler.now + absl::ToInt64Seconds(args.expires_in);
  }
  for (const std::string& scope : key.record.scopes) {
    if (std::ranges::count(user.scopes, scope) + std::ranges::count(user.fresh_scopes, scope) > 0)
      continue;
    return absl::FailedPreconditionError(
        fmt::format("{} does not have the scope {}, so its API keys cannot have it: grant it with "
                    "`accounts scopes`",
                    args.subject, scope));
  }
  const std::string path = accounts::ApiKeyPath(args.prefix, key.id);
  const absl::Status status =
      handler.Commit(Txn()
                         .If({found->second, CompareUnchanged({path})})
                         .Then({Op::Put(path, accounts::ToJson(key.record))}));
  if (!status.ok()) return status;
  handler.io.err << "holdfastctl: keep this key: it cannot be shown again\n";
  return AccountsOutput{key.text + "\n",
                        {{"id", key.id}, {"key", key.text}, {"user", args.subject}}};
}

AccountsResult RemoveKey(AccountsHandler& handler) {
  const std::string& given = handler.args.subject;
  // An operator who finds a leaked key may paste all of it. Its secret part is neither sent nor
  // printed.
  const std::string id = given.substr(0, given.find('.'));
  const auto key = handler.Fetch(accounts::ApiKeyPath(handler.args.prefix, id));
  const absl::Status status =
      key.ok() ? handler.Commit(Txn().Then(handler.RemovalOps(key->key))) : key.status();
  if (!status.ok()) return status;
  return AccountsOutput{fmt::format("API key {} removed\n", id), {{"id", id}}};
}

AccountsResult KeepRestored(AccountsHandler& handler) {
  const std::string& prefix = handler.args.prefix;
  const absl::Status status =
      handler.Commit(Txn().Then({Op::Put(prefix + std::string(protocol::kKeepRestoredKey), "")}));
  if (!status.ok()) return status;
  return AccountsOutput{
      fmt::format("The accounts under {} keep the access that restores have given back\n", prefix),
      {{"prefix", prefix}}};
}

}  // namespace holdfast::ctl::accounts_handler
