#include "agent/accounts/account_writes.h"

#include <algorithm>
#include <array>
#include <climits>
#include <ranges>
#include <utility>
#include <vector>

#include <fmt/format.h>
#include <fmt/ranges.h>

#include "base/strings.h"

namespace holdfast::agent {
namespace {

using internal::Fields;

std::string RequiredText(Fields& fields, const char* name) {
  fields.Require(name);
  return fields.Text(name);
}

std::optional<std::vector<std::string>> OptionalList(Fields& fields, const char* name) {
  std::vector<std::string> list = fields.Texts(name);
  return fields.Has(name) ? std::optional(std::move(list)) : std::nullopt;
}

void ReadCost(Fields& fields, AccountWrite& write) {
  write.options.cost = static_cast<int>(
      std::min<int64_t>(fields.Number("cost").value_or(write.options.cost), INT_MAX));
}

// Lets `write` call a method of Accounts that takes the name first, and returns only a status.
template <class Method, class... Arguments>
void BindMethod(AccountWrite& write, Method method, Arguments... arguments) {
  write.run = [method, name = write.name, ... arguments = std::move(arguments)](
                  const Accounts& accounts,
                  const AccountWriteOptions& options) -> absl::StatusOr<nlohmann::json> {
    const absl::Status status = (accounts.*method)(name, arguments..., options);
    if (!status.ok()) return status;
    return nlohmann::json{{"user", name}};
  };
}

void ReadAddUser(Fields& fields, AccountWrite& write) {
  const UserOptions user = {.scopes = fields.Texts("scopes"),
                            .fresh_scopes = fields.Texts("fresh_scopes"),
                            .fields = fields.TextsByName("fields"),
                            .note = fields.Text("note"),
                            .no_password = fields.Flag("no_password")};
  if (!user.no_password) fields.Require("password");
  ReadCost(fields, write);
  BindMethod(write, &Accounts::AddUser, fields.Text("password"), user);
}

void ReadChangePassword(Fields& fields, AccountWrite& write) {
  const std::string& old = write.old_password.emplace(RequiredText(fields, "old_password"));
  ReadCost(fields, write);
  BindMethod(write, &Accounts::ChangePassword, old, RequiredText(fields, "new_password"));
}

void ReadResetPassword(Fields& fields, AccountWrite& write) {
  write.is_revocation = true;
  ReadCost(fields, write);
  BindMethod(write, &Accounts::ResetPassword, RequiredText(fields, "new_password"));
}

void ReadSetScopes(Fields& fields, AccountWrite& write) {
  write.is_revocation = true;
  BindMethod(write, &Accounts::SetScopes,
             ScopeChanges{OptionalList(fields, "scopes"), OptionalList(fields, "fresh_scopes")});
}

void ReadSetFields(Fields& fields, AccountWrite& write) {
  fields.Require("fields");
  BindMethod(write, &Accounts::SetFields, fields.OptionalTextsByName("fields"));
}

template <auto kMethod>
void ReadNameOnly(Fields& /*fields*/, AccountWrite& write) {
  write.is_revocation = true;
  BindMethod(write, kMethod);
}

void ReadCreateApiKey(Fields& fields, AccountWrite& write) {
  const ApiKeyOptions key = {.scopes = OptionalList(fields, "scopes"),
                             .life = DurationIn(fields, "life", absl::InfiniteDuration()),
                             .note = fields.Text("note")};
  write.run = [name = write.name, key](
                  const Accounts& accounts,
                  const AccountWriteOptions& options) -> absl::StatusOr<nlohmann::json> {
    const auto created = accounts.CreateApiKey(name, key, options);
    if (!created.ok()) return created.status();
    return nlohmann::json{{"user", name}, {"id", created->id}, {"key", created->text}};
  };
}

void ReadRemoveApiKey(Fields& fields, AccountWrite& write) {
  write.is_revocation = true;
  BindMethod(write, &Accounts::RemoveApiKey, RequiredText(fields, "id"));
}

struct WriteCall {
  std::string_view name;
  void (*read)(Fields&, AccountWrite&);
};
constexpr auto kWriteCalls = std::to_array<WriteCall>({
    {"add-user", ReadAddUser},
    {"change-password", ReadChangePassword},
    {"reset-password", ReadResetPassword},
    {"set-scopes", ReadSetScopes},
    {"set-fields", ReadSetFields},
    {"disable-user", ReadNameOnly<&Accounts::DisableUser>},
    {"enable-user", ReadNameOnly<&Accounts::EnableUser>},
    {"end-sessions", ReadNameOnly<&Accounts::EndSessions>},
    {"remove-user", ReadNameOnly<&Accounts::RemoveUser>},
    {"create-api-key", ReadCreateApiKey},
    {"remove-api-key", ReadRemoveApiKey},
});

}  // namespace

absl::Duration DurationIn(Fields& fields, const char* name, absl::Duration absent) {
  const std::string text = fields.Text(name);
  absl::Duration duration = absent;
  if (fields.Has(name) && !base::ParseDuration(text, &duration))
    fields.Fail(name, R"(must be a duration, such as "15m", "12h" or "30d")");
  return duration;
}

absl::Status BodyStatus(Fields& fields) {
  fields.RejectUnknownFields();
  if (fields.error().empty()) return absl::OkStatus();
  return absl::InvalidArgumentError("the request's body: " + fields.error());
}

absl::StatusOr<AccountWrite> ParseAccountWrite(std::string_view call, std::string_view body) {
  const auto* const found = std::ranges::find(kWriteCalls, call, &WriteCall::name);
  if (found == kWriteCalls.end()) {
    return absl::NotFoundError(
        fmt::format("there is no such call; those under /accounts/ are {}",
                    fmt::join(kWriteCalls | std::views::transform(&WriteCall::name), ", ")));
  }
  Fields fields(body);
  AccountWrite write = {.name = RequiredText(fields, "name")};
  write.options.why = fields.Text("why");
  found->read(fields, write);
  if (absl::Status status = BodyStatus(fields); !status.ok()) return status;
  return write;
}

}  // namespace holdfast::agent
