#include "server/rights/auth_tables.h"

#include <algorithm>
#include <utility>

#include "storage/key_span.h"

namespace holdfast::server {
namespace {

std::string EndOfPermission(const auth::v1::Permission& permission) {
  using Kind = storage::KeySpan::Kind;
  const auto span = storage::KeySpan::Of(permission.key(), permission.range_end());
  if (span.kind == Kind::kSingle) return permission.key() + '\0';
  return std::string(span.kind == Kind::kBounded ? span.end : KeyIntervals::kUnbounded);
}

template <class Value, class Name>
std::vector<const Value*> SortedBy(Name name, const SharedMap<std::string_view, Value>& map) {
  std::vector<const Value*> values;
  map.ForEach([&](const Value& value) { values.push_back(&value); });
  std::ranges::sort(values, {}, name);
  return values;
}

}  // namespace

KeyPermission::KeyPermission(auth::v1::Permission given)
    : record(std::move(given)), end(EndOfPermission(record)) {}

AuthRole::AuthRole(auth::v1::Role head, Permissions sorted)
    : record(std::move(head)), permissions(std::move(sorted)) {
  for (const auto& permission : permissions) {
    if (permission->record.read()) readable.Append(permission->record.key(), permission->end);
    if (permission->record.write()) writable.Append(permission->record.key(), permission->end);
  }
}

std::vector<const UserRecord*> AuthTables::SortedUsers() const {
  return SortedBy(&UserRecord::name, users_);
}

std::vector<const AuthRole*> AuthTables::SortedRoles() const {
  return SortedBy([](const AuthRole* role) { return std::string_view(role->record.name()); },
                  roles_);
}

bool AuthTables::IsGrantValid(const UserRecord::Grant& grant, const AuthRole* role) const {
  // As a special case, the root role can be granted without having been created.
  if (grant.role() == kRoot) return grant.granted_at() > state.root_role_deleted_at();
  return role != nullptr && grant.granted_at() > role->record.id();
}

std::vector<std::string> AuthTables::RolesOf(const UserRecord& user) const {
  std::vector<std::string> names;
  for (const UserRecord::Grant& grant : user.grants()) {
    if (IsGrantValid(grant, FindRole(grant.role()))) names.push_back(grant.role());
  }
  return names;
}

bool AuthTables::HasRole(const UserRecord& user, std::string_view role) const {
  return std::any_of(user.grants().begin(), user.grants().end(), [&](const auto& grant) {
    return grant.role() == role && IsGrantValid(grant, FindRole(role));
  });
}

void AuthTables::Put(UserRecord user) {
  const auto shared = std::make_shared<const UserRecord>(std::move(user));
  users_.Put(shared->name(), shared);
  users_by_id_.Put(shared->id(), shared);
}

void AuthTables::Put(auth::v1::Role head, AuthRole::Permissions sorted) {
  const auto shared = std::make_shared<const AuthRole>(std::move(head), std::move(sorted));
  roles_.Put(shared->record.name(), shared);
}

void AuthTables::EraseUser(std::string_view name) {
  users_by_id_.Erase(FindUser(name)->id());
  users_.Erase(name);
}

}  // namespace holdfast::server
