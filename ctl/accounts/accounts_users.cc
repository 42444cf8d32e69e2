// The subcommands of `holdfastctl accounts` that change users and their API keys. The library makes
// the changes (client/accounts/user_changes.h).
#include <fmt/format.h>

#include "base/strings.h"
#include "base/user_text.h"
#include "client/accounts/user_changes.h"
#include "ctl/accounts/accounts_handler.h"
#include "protocol/account_changes.h"

namespace holdfast::ctl::accounts_handler {
namespace {

AccountsResult OutputForUser(const AccountsHandler& handler, const absl::Status& status,
                             std::string_view done) {
  if (!status.ok()) return status;
  return AccountsOutput{
      fmt::format("User {} {}\n", base::EscapeForMessage(handler.args.subject), done),
      {{"user", handler.args.subject}}};
}

}  // namespace

UserOptions UserOptionsOf(const AccountsArgs& args) {
  UserOptions options = {.note = args.note};
  options.scopes = args.scopes.value_or(options.scopes);
  options.fresh_scopes = args.fresh_scopes.value_or(options.fresh_scopes);
  for (const auto& [name, value] : args.fields) {
    if (value.has_value()) options.fields.emplace(name, *value);
  }
  return options;
}

AccountsResult AddUser(AccountsHandler& handler) {
  const AccountsArgs& args = handler.args;
  const absl::Status status =
      internal::AddUser(handler.store, args.subject, args.hash, UserOptionsOf(args));
  if (!absl::IsAlreadyExists(status)) return OutputForUser(handler, status, "added");
  return absl::AlreadyExistsError(fmt::format(
      "{}: change it with `accounts password` or `accounts scopes`", base::Message(status)));
}

AccountsResult SetPassword(AccountsHandler& handler) {
  const AccountsArgs& args = handler.args;
  return OutputForUser(handler, internal::SetPassword(handler.store, args.subject, args.hash),
                       args.no_password ? "has no password" : "has a new password");
}

AccountsResult SetScopes(AccountsHandler& handler) {
  const AccountsArgs& args = handler.args;
  if (!args.scopes && !args.fresh_scopes) {
    return absl::InvalidArgumentError("give --scopes, --fresh-scopes or both; use '' for none");
  }
  return OutputForUser(
      handler, internal::SetScopes(handler.store, args.subject, {args.scopes, args.fresh_scopes}),
      "has new scopes");
}

AccountsResult SetFields(AccountsHandler& handler) {
  const AccountsArgs& args = handler.args;
  if (args.fields.empty())
    return absl::InvalidArgumentError("give --field NAME=VALUE or --remove-field NAME");
  return OutputForUser(handler, internal::SetFields(handler.store, args.subject, args.fields),
                       "has new fields");
}

AccountsResult DisableUser(AccountsHandler& handler) {
  return OutputForUser(handler, internal::DisableUser(handler.store, handler.args.subject),
                       "disabled");
}

AccountsResult EnableUser(AccountsHandler& handler) {
  return OutputForUser(handler, internal::EnableUser(handler.store, handler.args.subject),
                       "enabled");
}

AccountsResult EndSessions(AccountsHandler& handler) {
  return OutputForUser(handler, internal::EndSessions(handler.store, handler.args.subject),
                       "has no sessions now");
}

AccountsResult RemoveUser(AccountsHandler& handler) {
  const absl::StatusOr<int> keys = internal::RemoveUser(handler.store, handler.args.subject);
  AccountsResult report = OutputForUser(
      handler, keys.status(), fmt::format("removed; API keys removed: {}", keys.value_or(0)));
  if (report.ok()) report->json["keys"] = *keys;
  return report;
}

AccountsResult AddKey(AccountsHandler& handler) {
  const AccountsArgs& args = handler.args;
  const auto key =
      internal::CreateApiKey(handler.store, args.subject,
                             {.scopes = args.scopes, .life = args.expires_in, .note = args.note});
  if (!key.ok()) return key.status();
  handler.io.err << "holdfastctl: keep this key: it cannot be shown again\n";
  return AccountsOutput{key->text + "\n",
                        {{"id", key->id}, {"key", key->text}, {"user", args.subject}}};
}

// An operator who finds a leaked key may paste all of it.
AccountsResult RemoveKey(AccountsHandler& handler) {
  const auto id = internal::RemoveApiKey(handler.store, handler.args.subject, std::nullopt);
  if (!id.ok()) return id.status();
  return AccountsOutput{fmt::format("API key {} removed\n", *id), {{"id", *id}}};
}

AccountsResult KeepRestored(AccountsHandler& handler) {
  const std::string& prefix = handler.args.prefix;
  const absl::Status status = handler.store.Commit(
      Txn().Then({Op::Put(prefix + std::string(protocol::kKeepRestoredKey), "")}));
  if (!status.ok()) return status;
  return AccountsOutput{
      fmt::format("The accounts under {} keep the access that restores have given back\n", prefix),
      {{"prefix", prefix}}};
}

}  // namespace holdfast::ctl::accounts_handler
