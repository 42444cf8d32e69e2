// Certificates, keys and revocation lists for tests and measurements, made when they are needed.
//
//   const test::Authority ca(dir);
//   const test::Credentials server = ca.Server("server"), alice = ca.Client("alice");
//
// Everything is a PEM file in the authority's folder, which is made if need be and is the caller's
// to remove. A name that is used again replaces its files, each at once: that is a rotation.
// Whatever fails stops the process.
#pragma once

#include <string>
#include <vector>

#include "absl/time/time.h"

namespace holdfast::test {

struct Credentials {
  std::string cert_file;  // DIR/NAME.crt; behind it the intermediates, if there are any
  std::string key_file;   // DIR/NAME.key, mode 0600
};

struct CertificateSpec {
  std::vector<std::string> hosts = {"localhost", "127.0.0.1", "::1"};
  std::string usage = "serverAuth,clientAuth";  // empty: it is a CA's
  absl::Duration begins = -absl::Hours(48);     // from now
  absl::Duration ends = absl::Hours(24 * 365);
  int rsa_bits = 0;  // 0: P-256
};

class Authority {
 public:
  // A new root. Another one, of whatever name, issues what this one does not trust.
  explicit Authority(std::string dir, const std::string& name = "ca");
  // One below `parent`, in the same folder.
  Authority(const Authority& parent, const std::string& name);

  const std::string& ca_file() const { return own_.cert_file; }
  const Credentials& credentials() const { return own_; }

  // `name` is the common name too.
  Credentials Issue(const std::string& name, const CertificateSpec& spec = {}) const;
  // For localhost, 127.0.0.1 and ::1. As in most set-ups of etcd, a client may show it too.
  Credentials Server(const std::string& name = "server") const;
  // For the host `name`, and good for a client only.
  Credentials Client(const std::string& name = "client") const;
  // As Server(), and it ended a day ago.
  Credentials Ended(const std::string& name = "ended") const;

  // Writes DIR/NAME.crl, a list of exactly these, and returns its path.
  std::string Revoke(const std::vector<Credentials>& revoked, const std::string& name = "revoked",
                     absl::Duration next_update = absl::Hours(24 * 365)) const;

 private:
  std::string dir_;
  Credentials own_;
  // As PEM, so that it goes on issuing when its files have been replaced.
  std::string cert_;
  std::string key_;
  bool intermediate_ = false;
};

// For bundles, and for files that are wrong on purpose.
std::string ContentOf(const std::string& path);
// By a rename, with mode 0600.
void ReplaceContent(const std::string& path, const std::string& content);

}  // namespace holdfast::test
