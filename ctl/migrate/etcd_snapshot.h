// Reads the users and roles from an etcd snapshot, which is the only way to get etcd's password
// hashes.
#pragma once

#include <cstdint>
#include <set>
#include <string>

#include "absl/status/statusor.h"
#include "ctl/migrate/user_set.h"
#include "etcd/auth.pb.h"

namespace holdfast::ctl {

struct EtcdSnapshot {
  UserSet set;
  uint64_t auth_revision = 0;     // etcd's counter of changes to users and roles.
  std::set<std::string> members;  // The member ids, in hexadecimal.
};

// Reads the snapshot file `fd`. Returns the same errors as BoltFile.
absl::StatusOr<EtcdSnapshot> ReadEtcdSnapshot(int fd);

// Converts the permissions of an etcd role. The role root gets none, because it may do everything.
UserSet::Role EtcdRole(const std::string& name, const etcdserverpb::AuthRoleGetResponse& response);

}  // namespace holdfast::ctl
