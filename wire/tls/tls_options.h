// What a port that speaks TLS is told (docs/internals/tls.md). A plain value.
#pragma once

#include <string>
#include <vector>

namespace holdfast::server {

enum class TlsVersion { kTls12, kTls13 };

struct TlsOptions {
  std::string cert_file;  // the port's certificate, then those that lead to its CA
  std::string key_file;
  // Not empty: every client must show a certificate that leads to one in this file.
  std::string trusted_ca_file;
  // These three need a trusted CA; the first only says that there must be one.
  bool client_cert_auth = false;
  std::string crl_file;
  std::vector<std::string> allowed_hostnames;  // a client's certificate must be for one of them

  TlsVersion min_version = TlsVersion::kTls12;
  TlsVersion max_version = TlsVersion::kTls13;
  std::vector<std::string> cipher_suites;  // of TLS 1.2, by Go's names; empty: our choice

  // Between members (TLS T10): messages name the peer- flags, a trusted CA is compulsory, and what
  // is asked of a client above is asked of a dialed member too. The rest is for members only.
  bool between_members = false;
  std::string dialing_cert_file;  // both empty: the port's pair serves
  std::string dialing_key_file;
  std::vector<std::string> allowed_common_names;
  std::vector<std::string> own_hosts;  // by which others dial; only to warn
  bool trusts_anybody = false;         // --peer-auto-tls, in place of a CA
};

}  // namespace holdfast::server
