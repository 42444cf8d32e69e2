// Generates certificates, keys and revocation lists on demand, for tests and benchmarks.
//
//   const test::Authority ca(dir);
//   const test::Credentials server = ca.Server("server"), alice = ca.Client("alice");
//
// Everything is stored as a PEM file in the authority's directory. The directory is created if
// necessary, and the caller must remove it. Using a name again replaces each of its files
// atomically, which is how a test rotates a certificate. Any failure aborts the process.
#pragma once

#include <string>
#include <vector>

#include "absl/time/time.h"

namespace holdfast::test {

// The paths of a certificate and its private key.
struct Credentials {
  std::string cert_file;  // DIR/NAME.crt, followed by any intermediate certificates.
  std::string key_file;   // DIR/NAME.key, with mode 0600.
};

// What Authority::Issue() puts into a certificate. The defaults give a valid one for this machine.
struct CertificateSpec {
  std::vector<std::string> hosts = {"localhost", "127.0.0.1", "::1"};
  std::string usage = "serverAuth,clientAuth";   // Empty for a CA certificate.
  absl::Duration not_before = -absl::Hours(48);  // Both times are relative to now.
  absl::Duration not_after = absl::Hours(24 * 365);
  int rsa_bits = 0;  // 0 selects a P-256 key instead of RSA.
};

// A certificate authority (CA) that writes its own files and those that it issues to one directory.
class Authority {
 public:
  // Creates a new root CA. Two roots never trust each other's certificates, even with the same
  // name.
  explicit Authority(std::string dir, const std::string& name = "ca");
  // Creates an intermediate CA that `parent` signs, in the same directory.
  Authority(const Authority& parent, const std::string& name);

  const std::string& ca_file() const { return credentials_.cert_file; }
  const Credentials& credentials() const { return credentials_; }

  // Issues a certificate. `name` is both the file name and the common name.
  Credentials Issue(const std::string& name, const CertificateSpec& spec = {}) const;
  // Issues a certificate for localhost, 127.0.0.1 and ::1. As in most etcd deployments, a client
  // may present it too.
  Credentials Server(const std::string& name = "server") const;
  // Issues a certificate for the host `name` that is valid only for client authentication.
  Credentials Client(const std::string& name = "client") const;
  // Like Server(), but the certificate expired a day ago.
  Credentials Expired(const std::string& name = "ended") const;

  // Writes the revocation list DIR/NAME.crl with exactly these certificates, and returns its path.
  // `next_update` is the list's nextUpdate time, relative to now.
  std::string Revoke(const std::vector<Credentials>& revoked, const std::string& name = "revoked",
                     absl::Duration next_update = absl::Hours(24 * 365)) const;

 private:
  std::string dir_;
  Credentials credentials_;
  // The CA's PEM data is kept in memory, so that it can still issue after its files are replaced.
  std::string cert_;
  std::string key_;
  bool intermediate_ = false;
};

// Returns a file's content. Tests use it to build bundles and deliberately invalid files.
std::string ContentOf(const std::string& path);
// Replaces a file atomically, by a rename. The new file has mode 0600.
void ReplaceContent(const std::string& path, const std::string& content);

}  // namespace holdfast::test
