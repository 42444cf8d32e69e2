// The users of a running etcd as they are now, with their password hashes. Needs role root.
#pragma once

#include <optional>
#include <ostream>
#include <string>
#include <utility>

#include "absl/status/statusor.h"
#include "client/ctl/migrate/etcd_snapshot.h"
#include "client/ctl/remote/remote.h"

namespace holdfast::ctl {

// Of any release of etcd or Holdfast.
absl::StatusOr<bool> AsksForLogins(Remote& remote);

class EtcdUsers {
 public:
  // `file`: a snapshot of that etcd. Empty: one is fetched, into a file without a name.
  EtcdUsers(Remote* etcd, std::string file, std::ostream* err)
      : etcd_(*etcd), file_(std::move(file)), err_(*err) {}

  // FailedPrecondition: the file is of another cluster, or users have changed since.
  absl::StatusOr<UserSet> Read();

 private:
  absl::Status ReadFile(const std::optional<AuthState>& now);

  Remote& etcd_;
  const std::string file_;
  std::ostream& err_;
  std::optional<EtcdSnapshot> last_;
};

}  // namespace holdfast::ctl
