#include "server/rights/auth_records.h"

#include <algorithm>
#include <memory>
#include <utility>
#include <vector>

#include "base/strings.h"
#include "storage/damage.h"

namespace holdfast::server {
namespace {

std::string PermissionPrefix(uint64_t role_id) {
  std::string prefix = "auth/permission/";
  base::AppendBigEndian64(prefix, role_id);
  return prefix;
}

template <class Record, class Take>
absl::Status ReadEach(const storage::MvccStore::View& view, std::string_view prefix, Take take) {
  bool intact = true;
  absl::Status status = view.ScanMeta(prefix, [&](std::string_view, std::string_view bytes) {
    Record record;
    intact = record.ParseFromArray(bytes.data(), static_cast<int>(bytes.size()));
    if (intact) take(std::move(record));
    return intact;
  });
  if (intact) return status;
  return storage::DamageError({.part = storage::Damage::Part::kData,
                               .what = "a user or role is not in a form this program ever wrote"});
}

}  // namespace

std::string PermissionMetaKey(uint64_t role_id, const auth::v1::Permission& permission) {
  std::string key = PermissionPrefix(role_id);
  base::AppendBigEndian64(key, permission.key().size());
  return key + permission.key() + permission.range_end();
}

absl::StatusOr<AuthTables> ReadAuthTables(const storage::MvccStore::View& view) {
  AuthTables tables;
  tables.valid_from = view.applied().index;
  absl::Status status = ReadEach<auth::v1::State>(
      view, kMetaAuthState, [&](auth::v1::State state) { tables.state = std::move(state); });
  status.Update(ReadEach<UserRecord>(view, kMetaUserPrefix,
                                     [&](UserRecord user) { tables.Put(std::move(user)); }));
  status.Update(ReadEach<auth::v1::Role>(view, kMetaRolePrefix, [&](auth::v1::Role head) {
    AuthRole::Permissions permissions;
    status.Update(ReadEach<auth::v1::Permission>(
        view, PermissionPrefix(head.id()), [&](auth::v1::Permission permission) {
          permissions.push_back(std::make_shared<KeyPermission>(std::move(permission)));
        }));
    std::sort(permissions.begin(), permissions.end(),
              [](const auto& a, const auto& b) { return a->range() < b->range(); });
    tables.Put(std::move(head), std::move(permissions));
  }));
  const auto revoked = std::make_shared<base::CertificateSet>();
  status.Update(view.ScanMeta(kMetaRevokedPrefix, [&](std::string_view key, std::string_view) {
    const std::string_view id = key.substr(kMetaRevokedPrefix.size());
    revoked->emplace(base::NumberOfCertificate(id), id);
    return true;
  }));
  tables.revoked = revoked;
  if (!status.ok()) return status;
  return tables;
}

absl::Status WriteAuthTables(
    const AuthTables& tables,
    absl::FunctionRef<absl::Status(const std::string& key, const std::string& value)> put) {
  absl::Status status;
  const auto write = [&](const std::string& key, const auto& record) {
    if (status.ok()) status = put(key, record.SerializeAsString());
  };
  write(kMetaAuthState, tables.state);
  tables.users().ForEach(
      [&](const UserRecord& user) { write(kMetaUserPrefix + user.name(), user); });
  tables.roles().ForEach([&](const AuthRole& role) {
    write(kMetaRolePrefix + role.record.name(), role.record);
    for (const auto& one : role.permissions)
      write(PermissionMetaKey(role.record.id(), one->record), one->record);
  });
  for (const auto& [number, id] : *tables.revoked) {
    if (status.ok()) status = put(std::string(kMetaRevokedPrefix) + id, "");
  }
  return status;
}

}  // namespace holdfast::server
