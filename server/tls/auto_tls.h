// --auto-tls and --peer-auto-tls: the member's own certificate, in DATA-DIR/fixtures/client or peer
// as etcd's is (TLS T7, T14).
//
// Threads: one at a time.
#pragma once

#include <string>
#include <vector>

#include "absl/status/status.h"
#include "absl/time/time.h"
#include "server/config/config.h"

namespace holdfast::server {

class AutoTls {
 public:
  static constexpr absl::Duration kRenewBefore = absl::Hours(24 * 30);

  AutoTls(const Config& config, bool between_members);

  // Makes a new pair unless the one that is there is good for the member's URLs and for
  // kRenewBefore. REQUIRES: this process holds the data directory.
  absl::Status Renew(absl::Time now) const;

  std::string cert_file() const;
  std::string key_file() const;

 private:
  std::string flag_;
  std::string fixtures_;
  std::string dir_;
  absl::Duration lifetime_;
  std::vector<std::string> hosts_;
};

}  // namespace holdfast::server
