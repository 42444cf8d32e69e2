// Explains why OpenSSL rejects a certificate, where its own words do not say what to change.
#pragma once

#include <string>

#include "wire/tls/openssl_objects.h"

namespace holdfast::server {

enum class TlsRole { kServer, kClient };

// Which usage a certificate lacks for that role, as in "it needs the usage clientAuth". Empty if it
// lacks none.
std::string MissingUsage(X509* certificate, TlsRole role);

// OpenSSL's text for a verification that has failed, followed by the cause if more is known.
std::string ReasonOfRefusal(X509_STORE_CTX* verification, TlsRole role);

}  // namespace holdfast::server
