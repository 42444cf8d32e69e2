// Selects the cipher suites that a port offers (TLS T6). AES-128-GCM comes first, because it is the
// cheapest.
#pragma once

#include <string>

#include "absl/status/statusor.h"
#include "wire/tls/tls_options.h"

namespace holdfast::server {

inline constexpr char kTls13Suites[] =
    "TLS_AES_128_GCM_SHA256:TLS_AES_256_GCM_SHA384:TLS_CHACHA20_POLY1305_SHA256";

// Returns the OpenSSL cipher list for TLS 1.2, or an empty string if that version is disabled.
// Returns InvalidArgument for an unknown name, or if the versions and the suites contradict each
// other.
absl::StatusOr<std::string> Tls12Suites(const TlsOptions& options);

}  // namespace holdfast::server
