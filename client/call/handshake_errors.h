// Why a connection that was made did not come into use, in words that say what to do.
//
// gRPC tells little: not why a certificate was not trusted, and nothing of the alert by which a
// server refuses ours. So the cause is the likely one, by its text and what is known of our own
// files. Whether a request was sent is never judged by it (RpcReply::sent).
// Threads: any; no file is read.
#pragma once

#include <optional>
#include <string>
#include <string_view>

#include "client/config/endpoint.h"

namespace holdfast::internal {

// `said`: the text of a call that failed. nullopt: it is of something else.
std::optional<std::string> ExplainHandshake(const Endpoint& endpoint, std::string_view said);

// Whether that is an explanation of a TLS handshake on which a server has spent work.
bool IsFailedHandshake(std::string_view explained);

}  // namespace holdfast::internal
