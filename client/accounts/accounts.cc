// Implements Accounts, whose checks are those of AccountChecker, and whose writes are those of
// user_changes.h.
#include "holdfast/accounts.h"

#include <algorithm>
#include <utility>

#include <fmt/format.h>

#include "client/accounts/account_checker.h"
#include "client/accounts/names.h"
#include "client/accounts/user_changes.h"
#include "client/mirror/mirror_impl.h"
#include "holdfast/client.h"

namespace holdfast {
namespace {

using internal::AccountStore;
using internal::CredentialKind;
using internal::MirrorImpl;

absl::StatusOr<MirrorImpl*> OwnMirrorOf(const Client& client, std::string_view prefix) {
  Mirror* const mirror = client.mirror(prefix);
  if (mirror == nullptr || mirror->prefix() != prefix) {
    return absl::FailedPreconditionError(fmt::format(
        "\"{}\" has no mirror of its own: add exactly this prefix to the client's prefixes, with "
        "the policy fail-closed or latest (never-stale has no mirror)",
        prefix));
  }
  MirrorImpl* const impl = MirrorImpl::Behind(mirror);
  if (impl->policy().rule() != Policy::Rule::kFailOpen) return impl;
  return absl::FailedPreconditionError(
      fmt::format("\"{}\": with the policy fail-open, an outage would admit default users that "
                  "cannot be disabled: use fail-closed",
                  prefix));
}

}  // namespace

class Accounts::Impl {
 public:
  Impl(Client* client, MirrorImpl* records, absl::StatusOr<MirrorImpl*> keys)
      : client_(client), mirror_(records->handle()), checker_(records, std::move(keys)) {}

  internal::AccountChecker& checker() { return checker_; }

  absl::StatusOr<Identity> Check(const internal::Credential& credential) {
    internal::CheckProgress progress;
    return checker_.Check(credential, progress);
  }

  // Calls a function of user_changes.h.
  template <class Change, class... Arguments>
  auto Write(const AccountWriteOptions& options, Change change, const Arguments&... arguments) {
    AccountStore store(client_, {.prefix = mirror_->prefix(),
                                 .now = absl::ToUnixSeconds(checker_.Now()),
                                 .read = ReadOptions::Linearizable().Deadline(options.deadline),
                                 .why = options.why,
                                 .mirror = mirror_});
    return change(store, arguments...);
  }

 private:
  Client* const client_;
  const Mirror* const mirror_;
  internal::AccountChecker checker_;
};

bool Identity::Has(std::string_view scope) const {
  return std::ranges::find(scopes, scope) != scopes.end();
}

Accounts::Accounts(std::unique_ptr<Impl> impl) : impl_(std::move(impl)) {}
Accounts::~Accounts() = default;

absl::StatusOr<std::unique_ptr<Accounts>> Accounts::Open(Client* client, std::string_view prefix,
                                                         const AccountsOptions& options) {
  if (client == nullptr) return absl::InvalidArgumentError("Accounts need an open client");
  const bool named = !options.signing_prefix.empty();
  const std::string signing_prefix =
      named ? options.signing_prefix : accounts::SigningPrefixOf(prefix);
  if (const std::string error = internal::AccountPrefixesError(prefix, signing_prefix);
      !error.empty()) {
    return absl::InvalidArgumentError(error);
  }
  const absl::StatusOr<MirrorImpl*> mirror = OwnMirrorOf(*client, prefix);
  if (!mirror.ok()) return mirror.status();
  const absl::StatusOr<MirrorImpl*> signing = OwnMirrorOf(*client, signing_prefix);
  if (named && !signing.ok()) return signing.status();
  (*mirror)->Adopt();
  if (signing.ok()) (*signing)->Adopt();
  return std::unique_ptr<Accounts>(new Accounts(std::make_unique<Impl>(client, *mirror, signing)));
}

internal::AccountChecker& internal::CheckerOf(const Accounts& accounts) {
  return accounts.impl_->checker();
}

absl::StatusOr<Identity> Accounts::CheckPassword(std::string_view name,
                                                 std::string_view password) const {
  return impl_->Check({.kind = CredentialKind::kPassword, .secret = password, .name = name});
}

absl::StatusOr<Identity> Accounts::CheckApiKey(std::string_view key) const {
  return impl_->Check({.kind = CredentialKind::kApiKey, .secret = key});
}

absl::StatusOr<Identity> Accounts::CheckSession(std::string_view token) const {
  return impl_->Check({.kind = CredentialKind::kSession, .secret = token});
}

absl::StatusOr<std::string> Accounts::IssueSession(const Identity& who, absl::Duration life) const {
  return impl_->checker().IssueSession(who, life);
}

absl::Status Accounts::AddUser(std::string_view name, std::string_view password,
                               const UserOptions& user, const AccountWriteOptions& options) const {
  // This error does not quote the name, which may be a password in the wrong place.
  if (const std::string error = internal::UserNameError(name); !error.empty())
    return absl::InvalidArgumentError("a user's name " + error);
  if (user.no_password && !password.empty())
    return absl::InvalidArgumentError("give either a password or no_password");
  const absl::StatusOr<std::string> hash =
      user.no_password ? std::string() : accounts::HashPassword(password, options.cost);
  if (!hash.ok()) return hash.status();
  return impl_->Write(options, internal::AddUser, name, *hash, user);
}

// The mirror checks the old password, so that wrong guesses do not reach the members.
absl::Status Accounts::ChangePassword(std::string_view name, std::string_view old_password,
                                      std::string_view new_password,
                                      const AccountWriteOptions& options) const {
  internal::CheckProgress progress;
  const absl::StatusOr<Identity> who = impl_->checker().Check(
      {.kind = CredentialKind::kPassword, .secret = old_password, .name = name}, progress);
  if (!who.ok()) return who.status();
  const absl::StatusOr<std::string> hash = accounts::HashPassword(new_password, options.cost);
  if (!hash.ok()) return hash.status();
  return impl_->Write(options, internal::SetPassword, name, *hash, progress.hash);
}

absl::Status Accounts::ResetPassword(std::string_view name, std::string_view new_password,
                                     const AccountWriteOptions& options) const {
  const absl::StatusOr<std::string> hash = accounts::HashPassword(new_password, options.cost);
  if (!hash.ok()) return hash.status();
  return impl_->Write(options, internal::SetPassword, name, *hash, std::nullopt);
}

absl::Status Accounts::SetScopes(std::string_view name, const ScopeChanges& changes,
                                 const AccountWriteOptions& options) const {
  return impl_->Write(options, internal::SetScopes, name, changes);
}

absl::Status Accounts::SetFields(std::string_view name, const FieldChanges& changes,
                                 const AccountWriteOptions& options) const {
  return impl_->Write(options, internal::SetFields, name, changes);
}

absl::Status Accounts::DisableUser(std::string_view name,
                                   const AccountWriteOptions& options) const {
  return impl_->Write(options, internal::DisableUser, name);
}

absl::Status Accounts::EnableUser(std::string_view name, const AccountWriteOptions& options) const {
  return impl_->Write(options, internal::EnableUser, name);
}

absl::Status Accounts::EndSessions(std::string_view name,
                                   const AccountWriteOptions& options) const {
  return impl_->Write(options, internal::EndSessions, name);
}

absl::Status Accounts::RemoveUser(std::string_view name, const AccountWriteOptions& options) const {
  return impl_->Write(options, internal::RemoveUser, name).status();
}

absl::StatusOr<CreatedApiKey> Accounts::CreateApiKey(std::string_view name,
                                                     const ApiKeyOptions& key,
                                                     const AccountWriteOptions& options) const {
  return impl_->Write(options, internal::CreateApiKey, name, key);
}

absl::Status Accounts::RemoveApiKey(std::string_view name, std::string_view id,
                                    const AccountWriteOptions& options) const {
  return impl_->Write(options, internal::RemoveApiKey, id, name).status();
}

}  // namespace holdfast
