// Explains why OpenSSL rejects a certificate, for cases in which its own message does not say what
// to change.
#pragma once

#include <string>

#include "wire/tls/openssl_objects.h"

namespace holdfast::server {

// The side of a connection that presents the certificate.
enum class TlsRole { kServer, kClient };

// Returns which usage a certificate lacks for `role`, as in "it needs the usage clientAuth".
// Returns an empty string if it lacks none.
std::string MissingUsage(X509* certificate, TlsRole role);

// Returns OpenSSL's message for a failed verification, followed by the cause if more is known.
// `role` is the side whose certificate was verified.
std::string DescribeVerifyFailure(X509_STORE_CTX* verification, TlsRole role);

}  // namespace holdfast::server
