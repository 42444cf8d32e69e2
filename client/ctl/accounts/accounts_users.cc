// The subcommands of `holdfastctl accounts` that change users and their API keys.
#include <algorithm>
#include <utility>

#include <fmt/format.h>

#include "base/strings.h"
#include "base/user_text.h"
#include "client/ctl/accounts/accounts_handler.h"

namespace holdfast::ctl::accounts_desk {
namespace {

using accounts::User;

std::string PathOfSubject(const Desk& desk) {
  return accounts::UserPath(desk.args.prefix, desk.args.subject);
}

// Returns the user's record, and a compare that holds while the record is unchanged.
absl::StatusOr<std::pair<User, Compare>> FetchUser(Desk& desk) {
  const auto entry = desk.Fetch(PathOfSubject(desk));
  if (!entry.ok()) return entry.status();
  const auto user = accounts::Parse<User>(ViewOfEntry(*entry));
  if (user.ok()) return std::pair(*user, Unchanged(ViewOfEntry(*entry)));
  return absl::DataLossError(fmt::format(
      "the record is invalid, so the user cannot log in: fix it with `put`, or remove the user: {}",
      base::Message(user.status())));
}

Report OfSubject(const Desk& desk, std::string_view done) {
  return {fmt::format("User {} {}\n", base::Legible(desk.args.subject), done),
          {{"user", desk.args.subject}}};
}

Reported WriteUser(Desk& desk, const Compare& only_if, const User& user, std::string_view done) {
  const absl::Status status =
      desk.Commit(Txn().If({only_if}).Then({Op::Put(only_if.key(), accounts::ToJson(user))}));
  if (!status.ok()) return status;
  return OfSubject(desk, done);
}

Reported ChangeUser(Desk& desk, std::string_view done, absl::FunctionRef<void(User&)> change) {
  auto found = FetchUser(desk);
  if (!found.ok()) return found.status();
  change(found->first);
  return WriteUser(desk, found->second, found->first, done);
}

// Ends the user's login sessions by giving `sessions_after` a value that it never had before, even
// if this is called twice in one second or the clock is behind (Accounts U5).
void VoidSessions(const Desk& desk, User& user) {
  user.sessions_after = std::max(desk.now, user.sessions_after.value_or(0) + 1);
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

Reported AddUser(Desk& desk) {
  const std::string path = PathOfSubject(desk);
  Reported added =
      WriteUser(desk, Unchanged({path}), UserOfArgs(desk.args, desk.args.hash), "added");
  if (!std::exchange(desk.overtaken, false)) return added;
  return absl::AlreadyExistsError(
      fmt::format("user {} already exists: change it with `accounts password` or `accounts scopes`",
                  desk.args.subject));
}

Reported SetPassword(Desk& desk) {
  return ChangeUser(desk, desk.args.no_password ? "has no password" : "has a new password",
                    [&](User& user) {
                      user.hash = desk.args.hash;
                      VoidSessions(desk, user);  // The new hash may be one that was used before.
                    });
}

Reported SetScopes(Desk& desk) {
  if (!desk.args.scopes && !desk.args.fresh_scopes) {
    return absl::InvalidArgumentError("give --scopes, --fresh-scopes or both; use '' for none");
  }
  return ChangeUser(desk, "has new scopes", [&](User& user) {
    user.scopes = desk.args.scopes.value_or(user.scopes);
    user.fresh_scopes = desk.args.fresh_scopes.value_or(user.fresh_scopes);
  });
}

Reported DisableUser(Desk& desk) {
  return ChangeUser(desk, "disabled", [&](User& user) {
    user.disabled = true;
    VoidSessions(desk, user);
  });
}

Reported EnableUser(Desk& desk) {
  return ChangeUser(desk, "enabled", [&](User& user) {
    // The record may have been disabled with a plain put, which did not end its sessions.
    if (std::exchange(user.disabled, false)) VoidSessions(desk, user);
  });
}

Reported EndSessions(Desk& desk) {
  return ChangeUser(desk, "has no sessions now", [&](User& user) { VoidSessions(desk, user); });
}

Reported RemoveUser(Desk& desk) {
  const auto user = desk.Fetch(PathOfSubject(desk));
  if (!user.ok()) return user.status();
  // The user is deleted first, so any API keys that an interruption leaves behind grant no access.
  std::vector<Txn> steps = {
      Txn().If({Unchanged(ViewOfEntry(*user))}).Then(desk.Removal(user->key))};
  int keys = 0;
  absl::Status status =
      desk.Each(accounts::ApiKeyPath(desk.args.prefix, ""), [&](const EntryView& entry) {
        const auto key = accounts::Parse<accounts::ApiKey>(entry);
        if (!key.ok() || key->user != desk.args.subject) return;
        if (steps.back().then_ops().size() == kWritesPerTxn) steps.emplace_back();
        steps.back().Then({Op::Delete(entry.key)});
        ++keys;
      });
  for (const Txn& step : steps) {
    if (status.ok()) status = desk.Commit(step);
  }
  if (!status.ok()) return status;
  Report report = OfSubject(desk, fmt::format("removed; API keys removed: {}", keys));
  report.json["keys"] = keys;
  return report;
}

Reported AddKey(Desk& desk) {
  const AccountsArgs& args = desk.args;
  const auto found = FetchUser(desk);
  if (!found.ok()) return found.status();
  const User& user = found->first;
  accounts::MadeApiKey key = accounts::NewApiKey(args.subject, user);
  key.record.scopes = args.scopes.value_or(key.record.scopes);
  key.record.note = args.note;
  if (args.expires_in != absl::InfiniteDuration()) {
    key.record.expires = desk.now + absl::ToInt64Seconds(args.expires_in);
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
  const absl::Status status = desk.Commit(Txn()
                                              .If({found->second, Unchanged({path})})
                                              .Then({Op::Put(path, accounts::ToJson(key.record))}));
  if (!status.ok()) return status;
  desk.io.err << "holdfastctl: keep this key: it cannot be shown again\n";
  return Report{key.text + "\n", {{"id", key.id}, {"key", key.text}, {"user", args.subject}}};
}

Reported RemoveKey(Desk& desk) {
  const std::string& given = desk.args.subject;
  // An operator who finds a leaked key may paste all of it. Its secret part is neither sent nor
  // printed.
  const std::string id = given.substr(0, given.find('.'));
  const auto key = desk.Fetch(accounts::ApiKeyPath(desk.args.prefix, id));
  const absl::Status status =
      key.ok() ? desk.Commit(Txn().Then(desk.Removal(key->key))) : key.status();
  if (!status.ok()) return status;
  return Report{fmt::format("API key {} removed\n", id), {{"id", id}}};
}

}  // namespace holdfast::ctl::accounts_desk
