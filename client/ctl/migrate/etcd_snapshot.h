// The users and roles in a snapshot of etcd: the one place where it gives out password hashes.
#pragma once

#include <cstdint>
#include <set>
#include <string>

#include "absl/status/statusor.h"
#include "client/ctl/migrate/user_set.h"
#include "etcd/auth.pb.h"

namespace holdfast::ctl {

struct EtcdSnapshot {
  UserSet set;
  uint64_t auth_revision = 0;
  std::set<std::string> members;  // their ids, in hexadecimal
};

// Errors: those of BoltFile.
absl::StatusOr<EtcdSnapshot> ReadEtcdSnapshot(int fd);

UserSet::Role EtcdRole(const std::string& name, const etcdserverpb::AuthRoleGetResponse& told);

}  // namespace holdfast::ctl
