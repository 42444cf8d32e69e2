// What a port that speaks TLS is told (docs/tls.md). A plain value.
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
};

}  // namespace holdfast::server
