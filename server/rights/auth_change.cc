#include "server/rights/auth_change.h"

#include <fmt/format.h>

#include <algorithm>
#include <memory>
#include <utility>

#include "server/rights/auth_records.h"
#include "server/rights/recovery_votes.h"
#include "storage/key_span.h"
#include "wire/etcd/etcd_errors.h"

namespace holdfast::server {
namespace {

using auth::v1::Change;

absl::Status TooMany(std::string_view what, size_t limit) {
  return absl::FailedPreconditionError(
      fmt::format("holdfast: the limit of {} {} is reached: remove some", limit, what));
}

absl::Status TooLong(std::string_view what, size_t limit) {
  return absl::InvalidArgumentError(
      fmt::format("holdfast: {} can have at most {} bytes", what, limit));
}

// Prevents an unset variable in a script from locking everyone out.
absl::Status CheckRootCanLogIn(const UserRecord& root) {
  if (root.no_password() || !root.password_hash().empty()) return absl::OkStatus();
  return absl::FailedPreconditionError(
      "holdfast: root cannot log in with an empty password: set a password, or add root with "
      "--no-password if it logs in with a certificate");
}

void AddGrant(std::string_view role, uint64_t revision, UserRecord* user) {
  UserRecord::Grant* const grant = user->add_grants();
  grant->set_role(std::string(role));
  grant->set_granted_at(revision);
  std::sort(user->mutable_grants()->pointer_begin(), user->mutable_grants()->pointer_end(),
            [](const auto* a, const auto* b) { return a->role() < b->role(); });
}

// Applies one change. Each method completes its checks before it modifies anything.
class AuthEditor {
 public:
  AuthEditor(const Change& change, AuthTables* tables)
      : change_(change),
        tables_(*tables),
        user_(tables->FindUser(change.user())),
        role_(tables->FindRole(change.role())),
        next_revision_(tables->state.revision() + 1) {}

  absl::Status Run(uint64_t now_ms);
  std::vector<MetaWrite> TakeWrites() { return std::move(writes_); }

 private:
  absl::Status RaiseClusterVersion();
  absl::Status Enable(uint64_t now_ms);
  absl::Status Disable();
  absl::Status AddUser();
  absl::Status DeleteUser();
  absl::Status ChangePassword();
  absl::Status GrantRole();
  absl::Status RevokeRole();
  absl::Status AddRole();
  absl::Status DeleteRole();
  absl::Status GrantPermission();
  absl::Status RevokePermission();
  absl::Status SetAgeLimit();
  absl::Status RotateKey(uint64_t now_ms);
  absl::Status EndTokens();
  absl::Status EndAllTokens(uint64_t now_ms);
  absl::Status Bootstrap(uint64_t now_ms);
  absl::Status RecoverRoot(uint64_t now_ms);
  absl::Status ChangeRevokedCertificates();

  void InstallNewKey(uint64_t now_ms);
  // Returns a copy of the user without the change's role and without deleted roles.
  UserRecord UserWithoutRole() const;
  // Returns the role's permissions except the one for the change's range, and the index at which
  // that one belongs.
  std::pair<AuthRole::Permissions, ptrdiff_t> OtherPermissions() const;
  // Each change ends with one of these functions.
  absl::Status StoreRoot();
  absl::Status Store(UserRecord user);
  absl::Status Store(auth::v1::Role head, AuthRole::Permissions permissions);
  absl::Status BumpRevision();
  absl::Status StoreState();

  const Change& change_;
  AuthTables& tables_;
  const UserRecord* const user_;  // The user that the change names, or null.
  const AuthRole* const role_;
  const uint64_t next_revision_;
  std::vector<MetaWrite> writes_;
};

absl::Status AuthEditor::Run(uint64_t now_ms) {
  switch (change_.kind()) {
    case Change::RAISE_LEVEL:
      return RaiseClusterVersion();
    case Change::ENABLE:
      return Enable(now_ms);
    case Change::DISABLE:
      return Disable();
    case Change::ADD_USER:
      return AddUser();
    case Change::DELETE_USER:
      return DeleteUser();
    case Change::CHANGE_PASSWORD:
      return ChangePassword();
    case Change::GRANT_ROLE:
      return GrantRole();
    case Change::REVOKE_ROLE:
      return RevokeRole();
    case Change::ADD_ROLE:
      return AddRole();
    case Change::DELETE_ROLE:
      return DeleteRole();
    case Change::GRANT_PERMISSION:
      return GrantPermission();
    case Change::REVOKE_PERMISSION:
      return RevokePermission();
    case Change::LIMIT_USER:
    case Change::LIMIT_ROLE:
      return SetAgeLimit();
    case Change::ROTATE_KEY:
      return RotateKey(now_ms);
    case Change::END_TOKENS:
      return EndTokens();
    case Change::END_ALL_TOKENS:
      return EndAllTokens(now_ms);
    case Change::FOUND:
      return Bootstrap(now_ms);
    case Change::RECOVER_ROOT:
      return RecoverRoot(now_ms);
    case Change::REVOKE_CERTIFICATES:
    case Change::UNREVOKE_CERTIFICATES:
      return ChangeRevokedCertificates();
    default:
      return ErrInvalidAuthManagement();
  }
}

absl::Status AuthEditor::RaiseClusterVersion() {
  if (change_.level() <= tables_.state.level()) return absl::OkStatus();
  tables_.state.set_level(change_.level());
  return StoreState();
}

absl::Status AuthEditor::Enable(uint64_t now_ms) {
  if (tables_.enabled()) return absl::OkStatus();
  const UserRecord* const root = tables_.FindUser(kRoot);
  if (root == nullptr) return ErrRootUserNotExist();
  if (!tables_.HasRole(*root, kRoot)) return ErrRootRoleNotExist();
  if (absl::Status status = CheckRootCanLogIn(*root); !status.ok()) return status;
  tables_.state.set_enabled(true);
  InstallNewKey(now_ms);
  return StoreState();  // As in etcd, this does not raise the auth revision.
}

absl::Status AuthEditor::Disable() {
  if (!tables_.enabled()) return absl::OkStatus();
  tables_.state.set_enabled(false);
  tables_.state.clear_token_key();
  tables_.state.clear_previous_token_key();
  // The time in the Raft log may stop advancing, so the votes might never expire.
  tables_.state.clear_recovery_votes();
  return BumpRevision();
}

absl::Status AuthEditor::AddUser() {
  if (change_.user().empty()) return ErrUserEmpty();
  if (change_.user().size() > kAuthNameBytesMax) return TooLong("a name", kAuthNameBytesMax);
  if (user_ != nullptr) return ErrUserAlreadyExist();
  if (tables_.users().size() >= kUsersMax) return TooMany("users", kUsersMax);
  UserRecord user;
  user.set_name(change_.user());
  user.set_id(next_revision_);
  user.set_password_id(next_revision_);
  user.set_no_password(change_.no_password());
  if (!user.no_password()) user.set_password_hash(change_.password_hash());
  return Store(std::move(user));
}

absl::Status AuthEditor::DeleteUser() {
  if (tables_.enabled() && change_.user() == kRoot) return ErrInvalidAuthManagement();
  if (user_ == nullptr) return ErrUserNotFound();
  writes_.push_back({kMetaUserPrefix + change_.user(), std::nullopt});
  tables_.EraseUser(change_.user());
  return BumpRevision();
}

absl::Status AuthEditor::ChangePassword() {
  if (user_ == nullptr) return ErrUserNotFound();
  UserRecord user = *user_;
  user.set_password_id(next_revision_);
  if (!user.no_password()) user.set_password_hash(change_.password_hash());
  if (tables_.enabled() && user.name() == kRoot) {
    if (absl::Status status = CheckRootCanLogIn(user); !status.ok()) return status;
  }
  return Store(std::move(user));
}

UserRecord AuthEditor::UserWithoutRole() const {
  UserRecord user = *user_;
  user.clear_grants();
  for (const UserRecord::Grant& grant : user_->grants()) {
    if (grant.role() != change_.role() &&
        tables_.IsGrantValid(grant, tables_.FindRole(grant.role()))) {
      *user.add_grants() = grant;
    }
  }
  return user;
}

absl::Status AuthEditor::GrantRole() {
  if (user_ == nullptr) return ErrUserNotFound();
  if (role_ == nullptr && change_.role() != kRoot) return ErrRoleNotFound();
  if (tables_.HasRole(*user_, change_.role())) return absl::OkStatus();
  UserRecord user = UserWithoutRole();
  if (static_cast<size_t>(user.grants_size()) >= kRolesOfUserMax) {
    return TooMany("roles per user", kRolesOfUserMax);
  }
  AddGrant(change_.role(), next_revision_, &user);
  return Store(std::move(user));
}

absl::Status AuthEditor::RevokeRole() {
  if (tables_.enabled() && change_.user() == kRoot && change_.role() == kRoot) {
    return ErrInvalidAuthManagement();
  }
  if (user_ == nullptr) return ErrUserNotFound();
  if (!tables_.HasRole(*user_, change_.role())) return ErrRoleNotGranted();
  return Store(UserWithoutRole());
}

absl::Status AuthEditor::AddRole() {
  if (change_.role().empty()) return ErrRoleEmpty();
  if (change_.role().size() > kAuthNameBytesMax) return TooLong("a name", kAuthNameBytesMax);
  if (role_ != nullptr) return ErrRoleAlreadyExist();
  if (tables_.roles().size() >= kRolesMax) return TooMany("roles", kRolesMax);
  auth::v1::Role head;
  head.set_name(change_.role());
  head.set_id(next_revision_);
  return Store(std::move(head), {});
}

absl::Status AuthEditor::DeleteRole() {
  if (tables_.enabled() && change_.role() == kRoot) return ErrInvalidAuthManagement();
  if (role_ == nullptr) return ErrRoleNotFound();
  for (const auto& permission : role_->permissions) {
    writes_.push_back({PermissionMetaKey(role_->record.id(), permission->record), std::nullopt});
  }
  writes_.push_back({kMetaRolePrefix + change_.role(), std::nullopt});
  tables_.EraseRole(change_.role());
  if (change_.role() == kRoot) tables_.state.set_root_role_deleted_at(next_revision_);
  return BumpRevision();
}

std::pair<AuthRole::Permissions, ptrdiff_t> AuthEditor::OtherPermissions() const {
  const KeyPermission named(change_.permission());
  AuthRole::Permissions others = role_->permissions;
  const auto it = std::partition_point(
      others.begin(), others.end(), [&](const auto& one) { return one->range() < named.range(); });
  const ptrdiff_t place = it - others.begin();
  if (it != others.end() && (*it)->range() == named.range()) others.erase(it);
  return {std::move(others), place};
}

absl::Status AuthEditor::GrantPermission() {
  if (!change_.has_permission()) return ErrPermissionNotGiven();
  if (absl::Status status = CheckPermission(change_.permission()); !status.ok()) return status;
  if (role_ == nullptr) return ErrRoleNotFound();
  auto [permissions, place] = OtherPermissions();
  if (permissions.size() >= kPermissionsOfRoleMax) {
    return TooMany("permissions per role", kPermissionsOfRoleMax);
  }
  const auth::v1::Permission& given = change_.permission();
  permissions.insert(permissions.begin() + place, std::make_shared<KeyPermission>(given));
  writes_.push_back({PermissionMetaKey(role_->record.id(), given), given.SerializeAsString()});
  return Store(role_->record, std::move(permissions));
}

absl::Status AuthEditor::RevokePermission() {
  if (role_ == nullptr) return ErrRoleNotFound();
  AuthRole::Permissions others = OtherPermissions().first;
  if (others.size() == role_->permissions.size()) return ErrPermissionNotGranted();
  writes_.push_back({PermissionMetaKey(role_->record.id(), change_.permission()), std::nullopt});
  return Store(role_->record, std::move(others));
}

absl::Status AuthEditor::SetAgeLimit() {
  if (change_.max_age_ms() != 0 && change_.max_age_ms() < kAgeLimitMsMin) {
    return absl::InvalidArgumentError(fmt::format(
        "holdfast: the maximum age of permissions must be at least {} ms, or 0 for no limit",
        kAgeLimitMsMin));
  }
  if (change_.kind() == Change::LIMIT_USER) {
    if (user_ == nullptr) return ErrUserNotFound();
    UserRecord user = *user_;
    user.set_max_age_ms(change_.max_age_ms());
    return Store(std::move(user));
  }
  if (role_ == nullptr) return ErrRoleNotFound();
  auth::v1::Role head = role_->record;
  head.set_max_age_ms(change_.max_age_ms());
  return Store(std::move(head), role_->permissions);
}

void AuthEditor::InstallNewKey(uint64_t now_ms) {
  ReplaceTokenKey(change_.token_key(), &tables_.state);
  tables_.state.set_token_key_born_ms(now_ms);
}

absl::Status AuthEditor::RotateKey(uint64_t now_ms) {
  if (!tables_.enabled()) return ErrAuthNotEnabled();
  const auth::v1::State before = tables_.state;
  const uint32_t number = change_.token_key_number();
  if (number != 0 && number != before.token_key_number() + 1) return absl::OkStatus();
  InstallNewKey(now_ms);
  tables_.state.set_previous_token_key(before.token_key());
  tables_.state.set_rotations(before.rotations() + 1);
  return StoreState();
}

absl::Status AuthEditor::EndTokens() {
  if (user_ == nullptr) return ErrUserNotFound();
  UserRecord ended = *user_;
  ended.set_password_id(next_revision_);
  return Store(std::move(ended));
}

absl::Status AuthEditor::EndAllTokens(uint64_t now_ms) {
  if (!tables_.enabled()) return ErrAuthNotEnabled();
  InstallNewKey(now_ms);
  tables_.state.set_tokens_ended_at(next_revision_);
  return BumpRevision();
}

absl::Status AuthEditor::Bootstrap(uint64_t now_ms) {
  if (!tables_.never_modified()) return absl::OkStatus();
  InstallNewKey(now_ms);
  return StoreRoot();
}

absl::Status AuthEditor::RecoverRoot(uint64_t now_ms) {
  if (absl::Status status = RecordVote(change_, now_ms, &tables_); !status.ok()) return status;
  const RecoveryTally tally = CountVotes(change_, tables_.state);
  if (tally.votes < tally.needed) return StoreState();
  tables_.state.set_recoveries(tables_.state.recoveries() + 1);
  return StoreRoot();
}

absl::Status AuthEditor::ChangeRevokedCertificates() {
  const bool revokes = change_.kind() == Change::REVOKE_CERTIFICATES;
  // A list is sent whole for each new entry, so most of its batches change nothing.
  const auto is_done = [&](const std::string& id) {
    return tables_.revoked->contains(base::NumberOfCertificate(id)) == revokes;
  };
  if (std::ranges::all_of(change_.certificates(), is_done)) return absl::OkStatus();
  const auto revoked = std::make_shared<base::CertificateSet>(*tables_.revoked);
  for (const std::string& id : change_.certificates()) {
    const uint64_t number = base::NumberOfCertificate(id);
    if (revokes ? !revoked->emplace(number, id).second : revoked->erase(number) == 0) continue;
    writes_.push_back({std::string(kMetaRevokedPrefix) + id,
                       revokes ? std::optional<std::string>("") : std::nullopt});
  }
  if (revoked->size() > kRevokedCertificatesMax)
    return TooMany("revoked certificates", kRevokedCertificatesMax);
  tables_.revoked = revoked;
  tables_.state.set_certificate_changes(tables_.state.certificate_changes() + 1);
  return StoreState();
}

absl::Status AuthEditor::StoreRoot() {
  InstallRoot(change_.password_hash(), &tables_);
  const auth::v1::Role& role = tables_.FindRole(kRoot)->record;
  writes_.push_back({kMetaRolePrefix + role.name(), role.SerializeAsString()});
  return Store(*tables_.FindUser(kRoot));
}

absl::Status AuthEditor::Store(UserRecord user) {
  // A new password id for root invalidates all recovery requests (Auth R3).
  if (user.name() == kRoot && user.password_id() == next_revision_)
    tables_.state.clear_recovery_votes();
  writes_.push_back({kMetaUserPrefix + user.name(), user.SerializeAsString()});
  tables_.Put(std::move(user));
  return BumpRevision();
}

absl::Status AuthEditor::Store(auth::v1::Role head, AuthRole::Permissions permissions) {
  writes_.push_back({kMetaRolePrefix + head.name(), head.SerializeAsString()});
  tables_.Put(std::move(head), std::move(permissions));
  return BumpRevision();
}

absl::Status AuthEditor::BumpRevision() {
  tables_.state.set_revision(next_revision_);
  return StoreState();
}

absl::Status AuthEditor::StoreState() {
  writes_.push_back({kMetaAuthState, tables_.state.SerializeAsString()});
  return absl::OkStatus();
}

}  // namespace

absl::StatusOr<std::vector<MetaWrite>> ChangeAuth(const Change& change, uint64_t now_ms,
                                                  AuthTables* tables) {
  AuthEditor editor(change, tables);
  if (absl::Status status = editor.Run(now_ms); !status.ok()) return status;
  return editor.TakeWrites();
}

absl::Status CheckPermission(const auth::v1::Permission& given) {
  if (given.key().empty() || storage::KeySpan::Of(given.key(), given.range_end()).empty() ||
      !(given.read() || given.write())) {
    return ErrInvalidAuthManagement();
  }
  if (std::max(given.key().size(), given.range_end().size()) > kPermissionKeyBytesMax) {
    return TooLong("the key or range end of a permission", kPermissionKeyBytesMax);
  }
  return absl::OkStatus();
}

void InstallRoot(const std::string& password_hash, AuthTables* tables) {
  const uint64_t revision = tables->state.revision() + 1;
  const auto named_root = [revision](auto record) {
    record.set_name(std::string(kRoot));
    record.set_id(revision);
    return record;
  };
  if (tables->FindRole(kRoot) == nullptr) tables->Put(named_root(auth::v1::Role()), {});
  const UserRecord* const before = tables->FindUser(kRoot);
  UserRecord root = before != nullptr ? *before : named_root(UserRecord());
  root.set_password_id(revision);
  root.set_password_hash(password_hash);
  root.set_no_password(false);
  if (!tables->HasRole(root, kRoot)) AddGrant(kRoot, revision, &root);
  tables->Put(std::move(root));
  tables->state.set_enabled(true);
  tables->state.set_revision(revision);
}

void ReplaceTokenKey(std::string key, auth::v1::State* state) {
  state->set_token_key_number(state->token_key_number() + 1);
  state->set_token_key(std::move(key));
  state->clear_previous_token_key();
  state->clear_rotations();
}

}  // namespace holdfast::server
