// The C interface of the writes of Accounts. It only converts arguments and results.
#include <functional>
#include <optional>
#include <string>
#include <vector>

#include "client/c/c_accounts.h"

namespace {

using holdfast::Accounts;
using holdfast::AccountWriteOptions;
using holdfast::c_bridge::ListOf;
using holdfast::c_bridge::View;

std::string TextOrEmpty(const char* text) { return text != nullptr ? text : ""; }

holdfast::FieldChanges ChangesOf(const hf_field* fields) {
  holdfast::FieldChanges changes;
  for (; fields != nullptr && fields->name != nullptr; ++fields) {
    changes[fields->name] =
        fields->value != nullptr ? std::optional<std::string>(fields->value) : std::nullopt;
  }
  return changes;
}

holdfast::UserOptions UserOptionsOf(const hf_user_options* user) {
  if (user == nullptr) return {};
  holdfast::UserOptions options = {
      .scopes = ListOf(user->scopes).value_or(std::vector<std::string>()),
      .fresh_scopes = ListOf(user->fresh_scopes).value_or(std::vector<std::string>()),
      .note = TextOrEmpty(user->note),
      .no_password = user->no_password != 0};
  for (const auto& [name, value] : ChangesOf(user->fields)) {
    if (value.has_value()) options.fields.emplace(name, *value);
  }
  return options;
}

holdfast::ApiKeyOptions KeyOptionsOf(const hf_api_key_options* key) {
  if (key == nullptr) return {};
  holdfast::ApiKeyOptions options = {.scopes = ListOf(key->scopes), .note = TextOrEmpty(key->note)};
  if (key->life_ms != 0) options.life = holdfast::c_bridge::FromMs(key->life_ms);
  return options;
}

// `write` takes the accounts, the arguments and the options, and returns a Status.
template <class Write, class... Arguments>
hf_code CallWrite(const hf_accounts* accounts, const hf_account_write_options* given,
                  hf_error** error, Write write, const Arguments&... arguments) {
  AccountWriteOptions options;
  if (given != nullptr) {
    options.deadline = holdfast::c_bridge::WriteOptionsOf(given->deadline_ms).deadline;
    options.why = TextOrEmpty(given->why);
    if (given->cost != 0) options.cost = given->cost;
  }
  const absl::Status status =
      accounts->client->client == nullptr
          ? absl::FailedPreconditionError("the client is retired; nothing was written")
          : std::invoke(write, *accounts->accounts, arguments..., options);
  return status.ok() ? HF_OK : holdfast::c_bridge::Fail(status, error);
}

}  // namespace

extern "C" {

hf_code hf_accounts_add_user(const hf_accounts* accounts, hf_bytes name, hf_bytes password,
                             const hf_user_options* user, const hf_account_write_options* options,
                             hf_error** error) {
  return CallWrite(accounts, options, error, &Accounts::AddUser, View(name), View(password),
                   UserOptionsOf(user));
}

hf_code hf_accounts_change_password(const hf_accounts* accounts, hf_bytes name,
                                    hf_bytes old_password, hf_bytes new_password,
                                    const hf_account_write_options* options, hf_error** error) {
  return CallWrite(accounts, options, error, &Accounts::ChangePassword, View(name),
                   View(old_password), View(new_password));
}

hf_code hf_accounts_reset_password(const hf_accounts* accounts, hf_bytes name,
                                   hf_bytes new_password, const hf_account_write_options* options,
                                   hf_error** error) {
  return CallWrite(accounts, options, error, &Accounts::ResetPassword, View(name),
                   View(new_password));
}

hf_code hf_accounts_set_scopes(const hf_accounts* accounts, hf_bytes name,
                               const char* const* scopes, const char* const* fresh_scopes,
                               const hf_account_write_options* options, hf_error** error) {
  return CallWrite(accounts, options, error, &Accounts::SetScopes, View(name),
                   holdfast::ScopeChanges{ListOf(scopes), ListOf(fresh_scopes)});
}

hf_code hf_accounts_set_fields(const hf_accounts* accounts, hf_bytes name, const hf_field* fields,
                               const hf_account_write_options* options, hf_error** error) {
  return CallWrite(accounts, options, error, &Accounts::SetFields, View(name), ChangesOf(fields));
}

hf_code hf_accounts_disable_user(const hf_accounts* accounts, hf_bytes name,
                                 const hf_account_write_options* options, hf_error** error) {
  return CallWrite(accounts, options, error, &Accounts::DisableUser, View(name));
}

hf_code hf_accounts_enable_user(const hf_accounts* accounts, hf_bytes name,
                                const hf_account_write_options* options, hf_error** error) {
  return CallWrite(accounts, options, error, &Accounts::EnableUser, View(name));
}

hf_code hf_accounts_end_sessions(const hf_accounts* accounts, hf_bytes name,
                                 const hf_account_write_options* options, hf_error** error) {
  return CallWrite(accounts, options, error, &Accounts::EndSessions, View(name));
}

hf_code hf_accounts_remove_user(const hf_accounts* accounts, hf_bytes name,
                                const hf_account_write_options* options, hf_error** error) {
  return CallWrite(accounts, options, error, &Accounts::RemoveUser, View(name));
}

hf_code hf_accounts_create_api_key(const hf_accounts* accounts, hf_bytes name,
                                   const hf_api_key_options* key,
                                   const hf_account_write_options* options, char** text,
                                   hf_error** error) {
  const auto create = [&](const Accounts& opened, const AccountWriteOptions& converted) {
    const auto created = opened.CreateApiKey(View(name), KeyOptionsOf(key), converted);
    if (created.ok()) *text = holdfast::c_bridge::Copy(created->text);
    return created.status();
  };
  return CallWrite(accounts, options, error, create);
}

hf_code hf_accounts_remove_api_key(const hf_accounts* accounts, hf_bytes name, hf_bytes id,
                                   const hf_account_write_options* options, hf_error** error) {
  return CallWrite(accounts, options, error, &Accounts::RemoveApiKey, View(name), View(id));
}

}  // extern "C"
