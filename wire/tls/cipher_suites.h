// Which ciphers a port offers (TLS T6). AES-128-GCM comes first: it costs least.
#pragma once

#include <string>

#include "absl/status/statusor.h"
#include "wire/tls/tls_options.h"

namespace holdfast::server {

inline constexpr char kTls13Suites[] =
    "TLS_AES_128_GCM_SHA256:TLS_AES_256_GCM_SHA384:TLS_CHACHA20_POLY1305_SHA256";

// OpenSSL's list for TLS 1.2; empty: that version is not spoken.
// InvalidArgument: an unknown name, or versions and suites that contradict each other.
absl::StatusOr<std::string> Tls12Suites(const TlsOptions& options);

}  // namespace holdfast::server
