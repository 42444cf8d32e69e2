// Issues X.509 certificates and revocation lists with OpenSSL. All certificates, keys and lists are
// PEM text.
//
// All functions are thread-safe. They return InvalidArgument for input that cannot be parsed or
// does not belong together, and Internal if OpenSSL fails. Error messages never contain a key.
#pragma once

#include <string>
#include <string_view>
#include <vector>

#include "absl/status/statusor.h"
#include "absl/time/time.h"
#include "base/secret.h"

namespace holdfast::base {

struct CertifiedKey {
  std::string certificate;
  Secret key;
};

struct CertificateRequest {
  std::string common_name;
  std::vector<std::string> hosts = {};  // IP addresses and DNS names.
  std::string usage = {};               // Such as "serverAuth,clientAuth". Empty for a CA.
  // The period in which the certificate is valid (notBefore and notAfter).
  absl::Time begin = {};
  absl::Time end = {};
  int rsa_bits = 0;  // 0 chooses P-256.
};

struct CertificateInfo {
  std::string serial;  // In hexadecimal.
  std::vector<std::string> hosts;
  // When the certificate expires.
  absl::Time end;
};

// Creates a key and a certificate for it. The certificate is self-signed if `issuer` is null.
absl::StatusOr<CertifiedKey> IssueCertificate(const CertificateRequest& request,
                                              const CertifiedKey* issuer);

// Describes the first certificate in the text.
absl::StatusOr<CertificateInfo> DescribeCertificate(std::string_view certificate);

// These return whether the key of `issuer`, a certificate, signed the first argument. They return
// false if either argument cannot be parsed.
bool WasIssuedBy(std::string_view certificate, std::string_view issuer);
bool IsRevocationListOf(std::string_view list, std::string_view issuer);

// Returns a revocation list, signed by `issuer`, with `certificates` and the entries of the list
// `previous`, which may be empty. `since` is the date of the list and of its new entries, and
// `next_update` is its nextUpdate field. With `takes_back`, it lacks `certificates` instead. The
// list has the extensions that RFC 5280 requires, and its number is one more than that of
// `previous`.
absl::StatusOr<std::string> RevokeCertificates(const CertifiedKey& issuer,
                                               std::string_view previous,
                                               const std::vector<std::string>& certificates,
                                               absl::Time since, absl::Time next_update,
                                               bool takes_back = false);

}  // namespace holdfast::base
