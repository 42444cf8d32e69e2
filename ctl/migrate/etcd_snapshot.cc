#include "ctl/migrate/etcd_snapshot.h"

#include <functional>
#include <utility>
#include <vector>

#include <google/protobuf/unknown_field_set.h>

#include "base/strings.h"
#include "ctl/common/exit_code.h"
#include "ctl/migrate/bolt_file.h"

namespace holdfast::ctl {
namespace {

using google::protobuf::UnknownField;
using google::protobuf::UnknownFieldSet;

// The field numbers of etcd's authpb.User and authpb.Role, which are not part of its API.
constexpr int kNameField = 1;
constexpr int kHashField = 2;
constexpr int kRolesField = 3;
constexpr int kOptionsField = 4;
constexpr int kPermissionsField = 2;

std::vector<std::string> FieldsOf(const UnknownFieldSet& record, int number) {
  std::vector<std::string> values;
  for (int i = 0; i < record.field_count(); ++i) {
    const UnknownField& field = record.field(i);
    if (field.number() == number && field.type() == UnknownField::TYPE_LENGTH_DELIMITED) {
      values.emplace_back(field.length_delimited());
    }
  }
  return values;
}

bool ParseRecord(const std::string& name, const std::string& value, UnknownFieldSet* record) {
  return record->ParseFromString(value) && FieldsOf(*record, kNameField) == std::vector{name};
}

// The message omits the record's name, because in a corrupt file that may be part of a hash.
absl::Status BadRecord() {
  return absl::DataLossError(
      "it is corrupt (a user or role record cannot be parsed): save a new snapshot");
}

absl::Status ReadEtcdUserRecord(EtcdSnapshot* out, const std::string& name,
                                const std::string& value) {
  UnknownFieldSet record;
  if (!ParseRecord(name, value, &record)) return BadRecord();
  UserSet::User& user = out->set.users[name];
  for (const std::string& hash : FieldsOf(record, kHashField)) user.hash = hash;
  for (const std::string& role : FieldsOf(record, kRolesField)) user.roles.insert(role);
  for (const std::string& bytes : FieldsOf(record, kOptionsField)) {
    etcdserverpb::UserAddOptions options;
    if (!options.ParseFromString(bytes)) return BadRecord();
    user.no_password = options.no_password();
  }
  return absl::OkStatus();
}

absl::Status ReadEtcdRoleRecord(EtcdSnapshot* out, const std::string& name,
                                const std::string& value) {
  UnknownFieldSet record;
  if (!ParseRecord(name, value, &record)) return BadRecord();
  etcdserverpb::AuthRoleGetResponse role;
  for (const std::string& bytes : FieldsOf(record, kPermissionsField)) {
    if (!role.add_perm()->ParseFromString(bytes)) return BadRecord();
  }
  out->set.roles[name] = EtcdRole(name, role);
  return absl::OkStatus();
}

absl::Status ReadEtcdAuthRecord(EtcdSnapshot* out, const std::string& key,
                                const std::string& value) {
  if (key == "authEnabled") out->set.enabled = value == "\x01";
  if (key == "authRevision") {
    if (value.size() != sizeof(uint64_t)) return BadRecord();
    out->auth_revision = base::ReadBigEndian64(value);
  }
  return absl::OkStatus();
}

absl::Status ReadEtcdMemberRecord(EtcdSnapshot* out, const std::string& id, const std::string&) {
  out->members.insert(id);
  return absl::OkStatus();
}

}  // namespace

absl::StatusOr<EtcdSnapshot> ReadEtcdSnapshot(int fd) {
  const auto file = BoltFile::Open(fd);
  if (!file.ok()) return file.status();
  EtcdSnapshot snapshot;
  for (const auto& [bucket, read_record] :
       {std::pair("auth", &ReadEtcdAuthRecord), std::pair("authRoles", &ReadEtcdRoleRecord),
        std::pair("authUsers", &ReadEtcdUserRecord), std::pair("members", &ReadEtcdMemberRecord)}) {
    absl::Status status = file->ForEach(bucket, std::bind_front(read_record, &snapshot));
    if (absl::IsNotFound(status)) return About("it is a bbolt file, but not etcd's", status);
    if (!status.ok()) return status;
  }
  return snapshot;
}

UserSet::Role EtcdRole(const std::string& name, const etcdserverpb::AuthRoleGetResponse& response) {
  using etcdserverpb::Permission;
  UserSet::Role role;
  if (name == kRootName) return role;
  for (const Permission& one : response.perm()) {
    // etcd may hold the same range twice, and then both permissions apply.
    UserSet::Access& access = role.permissions[{one.key(), one.range_end()}];
    access.read |= one.permtype() == Permission::READ || one.permtype() == Permission::READWRITE;
    access.write |= one.permtype() == Permission::WRITE || one.permtype() == Permission::READWRITE;
  }
  return role;
}

}  // namespace holdfast::ctl
