// Reads the current users and roles of a running etcd, with their password hashes, for `holdfastctl
// migrate --users`. Requires the role root.
#pragma once

#include <optional>
#include <ostream>
#include <string>
#include <utility>

#include "absl/status/statusor.h"
#include "ctl/migrate/etcd_snapshot.h"
#include "ctl/remote/remote.h"

namespace holdfast::ctl {

// Returns whether auth is on. Works with any release of etcd or Holdfast.
absl::StatusOr<bool> RequiresLogin(Remote& remote);

class EtcdUsers {
 public:
  // `file` is the path of a snapshot of `etcd`. If it is empty, a snapshot is downloaded into an
  // unnamed temporary file. Warnings go to `err`. `etcd` and `err` must not be null, and must
  // outlive this object.
  EtcdUsers(Remote* etcd, std::string file, std::ostream* err)
      : etcd_(*etcd), file_(std::move(file)), err_(*err) {}

  // Returns FailedPrecondition if `file` is from another cluster, or if the users have changed
  // since it was saved.
  absl::StatusOr<UserSet> Read();

 private:
  absl::Status ReadFile(const std::optional<AuthState>& now);

  Remote& etcd_;
  const std::string file_;
  std::ostream& err_;
  std::optional<EtcdSnapshot> last_;
};

}  // namespace holdfast::ctl
