// Verifies a server's certificate in the two cases in which gRPC rejects what etcd's clients and
// the members accept (TLS T15).
//
// Threads: any.
#pragma once

#include <string>
#include <string_view>

#include "absl/status/status.h"
#include "client/config/tls_files.h"

namespace holdfast::internal {

// True if two trusted CAs have one name, or if a wildcard such as `*.etcd` could cover `host`.
bool NeedsOwnServerCheck(const TlsMaterial& material, std::string_view host);

// `roots` and `chain` are PEM, with the server's own certificate first in `chain`. The errors have
// gRPC's words, which handshake_errors.cc explains.
absl::Status CheckServer(std::string_view roots, std::string_view chain, const std::string& host);

}  // namespace holdfast::internal
