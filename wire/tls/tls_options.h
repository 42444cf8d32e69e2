// The TLS settings of a port (docs/internals/tls.md). This is a plain value type.
#pragma once

#include <string>
#include <vector>

namespace holdfast::server {

enum class TlsVersion { kTls12, kTls13 };

struct TlsOptions {
  std::string cert_file;  // The port's certificate, followed by the chain to its CA.
  std::string key_file;
  // If this is set, every client must present a certificate that chains to one in this file.
  std::string trusted_ca_file;
  // These three require trusted_ca_file. `client_cert_auth` only asserts that it is set.
  bool client_cert_auth = false;
  std::string crl_file;  // Certificate revocation lists.
  // If it is not empty, a client's certificate must match one of these.
  std::vector<std::string> allowed_hostnames;

  TlsVersion min_version = TlsVersion::kTls12;
  TlsVersion max_version = TlsVersion::kTls13;
  // The TLS 1.2 suites, by their Go names. If it is empty, the defaults apply.
  std::vector<std::string> cipher_suites;

  // True for the peer port (TLS T10). Messages then name the --peer-* flags, a trusted CA is
  // required, and the checks above also apply to the members that this one connects to. The
  // remaining fields are only for the peer port.
  bool between_members = false;
  // The certificate and key for outgoing connections. If both are empty, the port's pair is used.
  std::string client_cert_file;
  std::string client_key_file;
  // If it is not empty, the common name in another member's certificate must be one of these.
  std::vector<std::string> allowed_common_names;
  // The hosts that other members use to reach this one. They are used only for warnings.
  std::vector<std::string> own_hosts;
  // Accepts any certificate instead of requiring a CA (--peer-auto-tls).
  bool skip_verify = false;
};

}  // namespace holdfast::server
