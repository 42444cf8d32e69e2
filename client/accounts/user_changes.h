// The writes of users and their API keys, which Accounts and `holdfastctl accounts` share. Each
// reads the records from the cluster, and commits only if they are unchanged (Accounts U12). The
// errors are those of holdfast/accounts.h.
#pragma once

#include <optional>
#include <string>
#include <string_view>

#include "absl/status/statusor.h"
#include "client/accounts/account_store.h"
#include "holdfast/accounts.h"

namespace holdfast::internal {

// In these three, `hash` is a bcrypt hash, or empty for no password.
accounts::User MakeUser(std::string_view hash, const UserOptions& options);
absl::Status AddUser(AccountStore& store, std::string_view name, std::string_view hash,
                     const UserOptions& options);
// With `old_hash`, it returns UNAUTHENTICATED if the user has another hash or is disabled.
absl::Status SetPassword(AccountStore& store, std::string_view name, std::string_view hash,
                         const std::optional<std::string>& old_hash = std::nullopt);

absl::Status SetScopes(AccountStore& store, std::string_view name, const ScopeChanges& changes);
absl::Status SetFields(AccountStore& store, std::string_view name, const FieldChanges& changes);
absl::Status DisableUser(AccountStore& store, std::string_view name);
absl::Status EnableUser(AccountStore& store, std::string_view name);
absl::Status EndSessions(AccountStore& store, std::string_view name);
// Returns the number of API keys that were removed with the user.
absl::StatusOr<int> RemoveUser(AccountStore& store, std::string_view name);

absl::StatusOr<CreatedApiKey> CreateApiKey(AccountStore& store, std::string_view name,
                                           const ApiKeyOptions& options);
// `key` is an id or the whole text of a key, whose secret part is neither sent nor reported. With
// `name`, only a key of that user is removed. Returns the id.
absl::StatusOr<std::string> RemoveApiKey(AccountStore& store, std::string_view key,
                                         std::optional<std::string_view> name);

}  // namespace holdfast::internal
