// Explains failed TLS and HTTP/2 handshakes, in messages that say what to do.
//
// gRPC reports little: it does not say why it distrusted a certificate, or with which alert a
// server rejected the client's. These functions therefore infer the likely cause from gRPC's
// message and from the client's own certificate files. The result never decides whether a request
// was sent (see RpcReply::sent).
//
// The functions are thread-safe. They read no file, but use what the endpoint's TlsFiles last read.
#pragma once

#include <optional>
#include <string>
#include <string_view>

#include "client/config/endpoint.h"

namespace holdfast::internal {

// `message` is the error message of a failed call. Returns nullopt if it is neither about a
// handshake nor about a name without an address.
std::optional<std::string> ExplainHandshake(const Endpoint& endpoint, std::string_view message);

// Returns true if `explained`, a result of ExplainHandshake, describes a TLS handshake on which a
// server has spent work. Mirrors use this to back off before they reconnect.
bool IsFailedHandshake(std::string_view explained);

}  // namespace holdfast::internal
