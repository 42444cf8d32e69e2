// Verifies a server's TLS certificate with OpenSSL. It replaces gRPC's verification in the two
// cases in which gRPC rejects a certificate that etcd's clients and the members accept (TLS T15).
//
// The functions are thread-safe.
#pragma once

#include <string>
#include <string_view>

#include "absl/status/status.h"
#include "client/config/tls_files.h"

namespace holdfast::internal {

// Returns true in those two cases: two trusted CAs in `material` have the same name, or a wildcard
// such as `*.etcd` could cover `host`.
bool NeedsOwnServerCheck(const TlsMaterial& material, std::string_view host);

// Checks that `chain` leads to one of `roots` and is valid for `host`. Both are PEM, with the
// server's own certificate first in `chain`. The errors use gRPC's messages, so that
// handshake_errors.cc can explain them.
absl::Status CheckServer(std::string_view roots, std::string_view chain, const std::string& host);

}  // namespace holdfast::internal
