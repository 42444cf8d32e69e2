#include "server/auth/auth_host.h"

#include <utility>

#include "server/auth/audit_log.h"
#include "wire/etcd/etcd_errors.h"

namespace holdfast::server {

absl::Status AuthHost::CheckBootstrapped(const AuthTables& tables) const {
  if (bootstraps_auth && tables.never_modified()) {
    return ErrRightsTooOld(
        "this member serves no clients until the cluster has enabled authentication");
  }
  return absl::OkStatus();
}

absl::Status AuthHost::CheckSetUp(const AuthTables& tables) const {
  if (tables.lacks_token_key()) {
    return ErrRightsTooOld(
        "this cluster was restored from a backup, and needs a leader to create its token signing "
        "key");
  }
  return CheckBootstrapped(tables);
}

void AuthHost::ProposeAsMember(const auth::v1::Change& change, Done done) const {
  command::v1::Command command;
  command.set_auth(change.SerializeAsString());
  command.set_by_member(true);
  pipeline->Propose(std::move(command), [done = std::move(done)](ApplyResult result) mutable {
    std::move(done)(std::move(result.status));
  });
}

void AuthHost::Audit(std::string_view event, const AuditFields& fields) const {
  if (audit != nullptr) audit->Add(AuditLog::Priority::kAdministration, event, fields);
}

}  // namespace holdfast::server
