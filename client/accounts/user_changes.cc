#include "client/accounts/user_changes.h"

#include <algorithm>
#include <utility>
#include <vector>

#include <fmt/format.h>

#include "base/strings.h"
#include "base/user_text.h"
#include "client/accounts/account_snapshot.h"
#include "client/accounts/names.h"

namespace holdfast::internal {
namespace {

using accounts::User;

struct StoredUser {
  User record;
  uint64_t created = 0;
  Compare is_unchanged;
};

absl::StatusOr<StoredUser> FetchUser(AccountStore& store, std::string_view name) {
  const auto entry = store.Fetch(accounts::UserPath(store.prefix(), name));
  if (!entry.ok()) return entry.status();
  const EntryView view = ViewOfEntry(*entry);
  auto user = accounts::Parse<User>(view);
  if (user.ok()) return StoredUser{*std::move(user), view.create_revision, CompareUnchanged(view)};
  return absl::DataLossError(fmt::format(
      "the record is invalid, so the user cannot log in: fix it with `put`, or remove the user: {}",
      base::Message(user.status())));
}

absl::Status ChangeUser(AccountStore& store, std::string_view name,
                        absl::FunctionRef<absl::Status(User&)> change) {
  return store.RepeatOnConflict([&] {
    absl::StatusOr<StoredUser> user = FetchUser(store, name);
    if (!user.ok()) return user.status();
    if (absl::Status status = change(user->record); !status.ok()) return status;
    const Op put = Op::Put(user->is_unchanged.key(), accounts::ToJson(user->record));
    return store.Commit(Txn().If({user->is_unchanged}).Then({put}));
  });
}

// Ends the user's login sessions by giving `sessions_after` a value that it never had before, even
// if this is called twice in one second or the clock is behind (Accounts U5).
void InvalidateSessions(const AccountStore& store, User& user) {
  user.sessions_after = std::max(store.now(), user.sessions_after.value_or(0) + 1);
}

// The encoding of a record would replace the bytes that these two reject.
absl::Status CheckNote(std::string_view note) {
  return base::IsUtf8(note) ? absl::OkStatus()
                            : absl::InvalidArgumentError("the note is not UTF-8");
}

absl::Status CheckFields(const AccountFields& fields) {
  const std::string error = AccountFieldsError(fields);
  return error.empty() ? absl::OkStatus() : absl::InvalidArgumentError("\"fields\" " + error);
}

// Returns false if the API key is certainly another user's. A parse takes far longer than this.
bool MayBelongTo(std::string_view record, std::string_view name) {
  // Only an escape or UTF-16 can spell the field or the name differently.
  if (record.contains('\\') || record.contains('\0')) return true;
  constexpr std::string_view kField = "\"user\"";
  for (size_t at = record.find(kField); at != record.npos; at = record.find(kField, at + 1)) {
    const size_t quote = record.find('"', at + kField.size());
    if (quote == record.npos) return false;
    const std::string_view value = record.substr(quote + 1);
    if (value.substr(0, value.find('"')) == name) return true;
  }
  return false;
}

absl::StatusOr<std::vector<Op>> DeletionsOfApiKeys(AccountStore& store, std::string_view name) {
  std::vector<Op> deletions;
  const absl::Status status =
      store.ForEachEntry(accounts::ApiKeyPath(store.prefix(), ""), [&](const EntryView& entry) {
        if (!MayBelongTo(entry.value, name)) return;
        const auto key = accounts::Parse<accounts::ApiKey>(entry);
        if (key.ok() && key->user == name) deletions.push_back(Op::Delete(entry.key));
      });
  if (!status.ok()) return status;
  return deletions;
}

}  // namespace

User MakeUser(std::string_view hash, const UserOptions& options) {
  User user = accounts::NewUser();
  user.hash = hash;
  user.scopes = options.scopes;
  user.fresh_scopes = options.fresh_scopes;
  user.note = options.note;
  return user;
}

absl::Status AddUser(AccountStore& store, std::string_view name, std::string_view hash,
                     const UserOptions& options) {
  absl::Status status = CheckNote(options.note);
  status.Update(CheckFields(options.fields));
  if (!status.ok()) return status;
  const User user = MakeUser(hash, options);
  const std::string path = accounts::UserPath(store.prefix(), name);
  Txn txn;
  txn.If({CompareUnchanged({path})}).Then({Op::Put(path, accounts::ToJson(user))});
  if (!options.fields.empty()) {
    txn.Then({Op::Put(accounts::FieldsPath(store.prefix(), name),
                      accounts::ToJson(accounts::UserFields{user.id, options.fields}))});
  }
  status = store.Commit(txn, AccountStore::Effect::kAdds);
  if (!store.TakeConflict()) return status;
  return absl::AlreadyExistsError(fmt::format("user {} already exists", name));
}

absl::Status SetPassword(AccountStore& store, std::string_view name, std::string_view hash,
                         const std::optional<std::string>& old_hash) {
  return ChangeUser(store, name, [&](User& user) {
    if (old_hash.has_value() && (user.disabled || user.hash != *old_hash)) {
      return absl::UnauthenticatedError(user.disabled ? "the user is disabled"
                                                      : "the password has just been changed");
    }
    user.hash = hash;
    InvalidateSessions(store, user);  // The new hash may be one that was used before.
    return absl::OkStatus();
  });
}

absl::Status SetScopes(AccountStore& store, std::string_view name, const ScopeChanges& changes) {
  if (!changes.scopes.has_value() && !changes.fresh_scopes.has_value())
    return absl::InvalidArgumentError("give the scopes, the fresh scopes, or both");
  return ChangeUser(store, name, [&](User& user) {
    user.scopes = changes.scopes.value_or(user.scopes);
    user.fresh_scopes = changes.fresh_scopes.value_or(user.fresh_scopes);
    return absl::OkStatus();
  });
}

absl::Status SetFields(AccountStore& store, std::string_view name, const FieldChanges& changes) {
  if (changes.empty()) return absl::InvalidArgumentError("give at least one field");
  const std::string path = accounts::FieldsPath(store.prefix(), name);
  return store.RepeatOnConflict([&] {
    const absl::StatusOr<StoredUser> user = FetchUser(store, name);
    if (!user.ok()) return user.status();
    const auto found = store.Find(path);
    if (!found.ok()) return found.status();
    const Entry entry = found->value_or(Entry{.key = path, .value = ""});
    accounts::UserFields record = {.user_id = user->record.id};
    Txn txn;
    if (found->has_value()) {
      const auto old = accounts::Parse<accounts::UserFields>(ViewOfEntry(entry));
      if (!old.ok()) {
        return absl::DataLossError(fmt::format("the record is invalid: fix it, or delete it: {}",
                                               base::Message(old.status())));
      }
      if (BelongsToUser(*old, entry.create_revision, user->record, user->created)) {
        record.fields = old->fields;
      } else if (record.user_id.empty()) {
        // Without ids, a record counts only if it was created after its user (Accounts U13).
        return absl::FailedPreconditionError(
            fmt::format("\"{}\" has the fields of an earlier user: delete it first",
                        base::EscapeForMessage(path)));
      }
    }
    for (const auto& [field, value] : changes) {
      record.fields.erase(field);
      if (value.has_value()) record.fields.emplace(field, *value);
    }
    if (absl::Status status = CheckFields(record.fields); !status.ok()) return status;
    txn.If({user->is_unchanged, CompareUnchanged(ViewOfEntry(entry))})
        .Then({Op::Put(path, accounts::ToJson(record))});
    return store.Commit(txn, AccountStore::Effect::kAdds);
  });
}

absl::Status DisableUser(AccountStore& store, std::string_view name) {
  return ChangeUser(store, name, [&](User& user) {
    user.disabled = true;
    InvalidateSessions(store, user);
    return absl::OkStatus();
  });
}

absl::Status EnableUser(AccountStore& store, std::string_view name) {
  return ChangeUser(store, name, [&](User& user) {
    // The record may have been disabled with a plain put, which did not end its sessions.
    if (std::exchange(user.disabled, false)) InvalidateSessions(store, user);
    return absl::OkStatus();
  });
}

absl::Status EndSessions(AccountStore& store, std::string_view name) {
  return ChangeUser(store, name, [&](User& user) {
    InvalidateSessions(store, user);
    return absl::OkStatus();
  });
}

absl::StatusOr<int> RemoveUser(AccountStore& store, std::string_view name) {
  std::vector<Op> keys;
  size_t deleted = 0;
  const auto commit_with_more_keys = [&](Txn txn) {
    size_t end = deleted;
    while (end < keys.size() && txn.then_ops().size() < kWritesPerTxn) txn.Then({keys[end++]});
    const absl::Status status = store.Commit(txn);
    if (status.ok()) deleted = end;
    return status;
  };
  const absl::Status removed = store.RepeatOnConflict([&] {
    const auto user = store.Fetch(accounts::UserPath(store.prefix(), name));
    if (!user.ok()) return user.status();
    auto deletions = DeletionsOfApiKeys(store, name);
    if (!deletions.ok()) return deletions.status();
    keys = *std::move(deletions);
    return commit_with_more_keys(
        Txn()
            .If({CompareUnchanged(ViewOfEntry(*user))})
            .Then(store.RemovalOps(user->key))
            .Then({Op::Delete(accounts::FieldsPath(store.prefix(), name))}));
  });
  if (!removed.ok()) return removed;
  // Without their user, the remaining keys grant nothing. `accounts check` lists any that stay.
  while (deleted < keys.size() && commit_with_more_keys(Txn()).ok()) {
  }
  return static_cast<int>(deleted);
}

absl::StatusOr<CreatedApiKey> CreateApiKey(AccountStore& store, std::string_view name,
                                           const ApiKeyOptions& options) {
  if (absl::Status status = CheckNote(options.note); !status.ok()) return status;
  const bool expires = options.life != absl::InfiniteDuration();
  if (expires && (options.life < absl::Seconds(1) || options.life > Accounts::kKeyLifeMax)) {
    return absl::InvalidArgumentError(
        fmt::format("an API key's lifetime must be from a second to 100 years, not {}",
                    absl::FormatDuration(options.life)));
  }
  return store.RepeatOnConflict([&]() -> absl::StatusOr<CreatedApiKey> {
    const absl::StatusOr<StoredUser> user = FetchUser(store, name);
    if (!user.ok()) return user.status();
    accounts::MadeApiKey key = accounts::NewApiKey(name, user->record);
    key.record.scopes = options.scopes.value_or(key.record.scopes);
    key.record.note = options.note;
    if (expires) key.record.expires = store.now() + absl::ToInt64Seconds(options.life);
    for (const std::string& scope : key.record.scopes) {
      if (std::ranges::contains(user->record.scopes, scope) ||
          std::ranges::contains(user->record.fresh_scopes, scope)) {
        continue;
      }
      return absl::FailedPreconditionError(
          fmt::format("{} does not have the scope {}, so its API keys cannot have it: grant it to "
                      "the user first",
                      name, base::EscapeForMessage(scope)));
    }
    const std::string path = accounts::ApiKeyPath(store.prefix(), key.id);
    const absl::Status status =
        store.Commit(Txn()
                         .If({user->is_unchanged, CompareUnchanged({path})})
                         .Then({Op::Put(path, accounts::ToJson(key.record))}),
                     AccountStore::Effect::kAdds);
    if (!status.ok()) return status;
    return CreatedApiKey{.id = std::move(key.id), .text = std::move(key.text)};
  });
}

absl::StatusOr<std::string> RemoveApiKey(AccountStore& store, std::string_view key,
                                         std::optional<std::string_view> name) {
  std::string id(key.substr(0, key.find('.')));
  const absl::Status status = store.RepeatOnConflict([&] {
    const auto entry = store.Fetch(accounts::ApiKeyPath(store.prefix(), id));
    if (!entry.ok()) return entry.status();
    const EntryView view = ViewOfEntry(*entry);
    const auto record = accounts::Parse<accounts::ApiKey>(view);
    if (name.has_value() && (!record.ok() || record->user != *name)) {
      return absl::NotFoundError(fmt::format("{} has no API key {}", base::EscapeForMessage(*name),
                                             base::EscapeForMessage(id)));
    }
    return store.Commit(Txn().If({CompareUnchanged(view)}).Then(store.RemovalOps(entry->key)));
  });
  if (!status.ok()) return status;
  return id;
}

}  // namespace holdfast::internal
