// Generates and renews the member's self-signed certificate for --auto-tls or --peer-auto-tls. As
// in etcd, the files are in DATA-DIR/fixtures/client or DATA-DIR/fixtures/peer (TLS T7, T14).
//
// Not thread-safe.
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

  // `between_members` selects the peer certificate instead of the one for clients. No file is
  // written until Renew.
  AutoTls(const Config& config, bool between_members);

  // Generates a new certificate and key, unless the existing pair covers the member's URLs and
  // stays valid for kRenewBefore. REQUIRES: this process holds the lock on the data directory.
  absl::Status Renew(absl::Time now) const;

  // Return the paths of the files, which may not exist before Renew.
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
