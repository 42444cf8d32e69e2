#include "server/rights/auth_backup.h"

#include <utility>

#include "server/rights/auth_change.h"

namespace holdfast::server {
namespace {

using SavedAuth = backup::v1::Auth;

template <class From, class To>
void CopyPermission(const From& from, To* to) {
  to->set_key(from.key());
  to->set_range_end(from.range_end());
  to->set_read(from.read());
  to->set_write(from.write());
}

template <class From, class To>
void CopyRole(const From& from, To* to) {
  to->set_name(from.name());
  to->set_max_age_ms(from.max_age_ms());
}

template <class From, class To>
void CopyUser(const From& from, To* to) {
  to->set_name(from.name());
  to->set_password_hash(from.password_hash());
  to->set_no_password(from.no_password());
  to->set_max_age_ms(from.max_age_ms());
}

}  // namespace

AuthExport::AuthExport(std::shared_ptr<const AuthTables> tables)
    : tables_(std::move(tables)), roles_(tables_->SortedRoles()), users_(tables_->SortedUsers()) {}

std::optional<SavedAuth::Item> AuthExport::Next() {
  SavedAuth::Item item;
  const AuthRole* const role = roles_done_ > 0 ? roles_[roles_done_ - 1] : nullptr;
  if (!std::exchange(begun_, true)) {
    item.mutable_state()->set_enabled(tables_->enabled());
    item.mutable_state()->set_revision(tables_->state.revision());
    for (const auto& [number, id] : *tables_->revoked)
      item.mutable_state()->add_revoked_certificates(id);
  } else if (role != nullptr && permissions_done_ < role->permissions.size()) {
    CopyPermission(role->permissions[permissions_done_++]->record, item.mutable_permission());
  } else if (roles_done_ < roles_.size()) {
    CopyRole(roles_[roles_done_++]->record, item.mutable_role());
    permissions_done_ = 0;
  } else if (users_done_ < users_.size()) {
    const UserRecord& user = *users_[users_done_++];
    CopyUser(user, item.mutable_user());
    for (const std::string& held : tables_->RolesOf(user)) item.mutable_user()->add_roles(held);
  } else {
    return std::nullopt;
  }
  return item;
}

absl::Status AuthImport::Add(const SavedAuth::Item& item) {
  if (item.has_permission()) {
    auth::v1::Permission permission;
    CopyPermission(item.permission(), &permission);
    if (!CheckPermission(permission).ok())
      return absl::DataLossError("it contains an invalid permission");
    permissions_.push_back(std::make_shared<KeyPermission>(std::move(permission)));
    return absl::OkStatus();
  }
  FinishRole();
  if (item.has_state()) {
    *this = AuthImport();
    tables_.state.set_enabled(item.state().enabled());
    revision_ += item.state().revision();
    // A store that has only revoked certificates has still never had a user.
    if (item.state().enabled() || item.state().revision() != 1)
      tables_.state.set_revision(revision_);
    const auto revoked = std::make_shared<base::CertificateSet>();
    for (const std::string& id : item.state().revoked_certificates())
      revoked->emplace(base::NumberOfCertificate(id), id);
    tables_.revoked = revoked;
  } else if (item.has_role()) {
    CopyRole(item.role(), &role_);
    role_.set_id(++last_id_);
  } else {
    AddUser(item.user());
  }
  return absl::OkStatus();
}

void AuthImport::AddUser(const SavedAuth::User& saved) {
  UserRecord user;
  CopyUser(saved, &user);
  user.set_id(++last_id_);
  user.set_password_id(revision_);
  for (const std::string& role : saved.roles()) {
    UserRecord::Grant* const grant = user.add_grants();
    grant->set_role(role);
    grant->set_granted_at(revision_);
  }
  tables_.Put(std::move(user));
}

void AuthImport::FinishRole() {
  if (role_.id() != 0) tables_.Put(std::exchange(role_, {}), std::exchange(permissions_, {}));
}

void AuthImport::DropUsers() {
  FinishRole();
  const AuthTables before = std::exchange(tables_, AuthTables());
  tables_.revoked = before.revoked;
}

absl::StatusOr<AuthTables> AuthImport::Finish(const std::string& root_hash) && {
  FinishRole();
  if (!root_hash.empty()) {
    tables_.state.set_revision(revision_);
    InstallRoot(root_hash, &tables_);
  }
  const UserRecord* const root = tables_.FindUser(kRoot);
  if (tables_.enabled() && (root == nullptr || !tables_.HasRole(*root, kRoot))) {
    return absl::DataLossError(
        "the backup has authentication enabled but no root user: restore it with "
        "--root-password-file");
  }
  return std::move(tables_);
}

}  // namespace holdfast::server
