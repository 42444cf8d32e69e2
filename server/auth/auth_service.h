// The gRPC services for logins, users and roles: etcd's Auth service and Holdfast's own Access
// service (docs/internals/auth.md). They translate requests into changes and queries for
// AuthHandler. The auth interceptor has already admitted each call that reaches them.
#pragma once

#include <memory>

#include "server/auth/auth_handler.h"
#include "server/auth/certificate_revocations.h"
#include "server/auth/ended_tokens.h"
#include "server/auth/logins.h"
#include "server/auth/reader_listing.h"
#include "wire/grpc/service.h"

namespace holdfast::server {

// The arguments of both functions must outlive the returned service.
std::unique_ptr<RpcService> NewAuthService(AuthHandler* handler, Logins* logins);
// The Access service tells callers who they are, limits how stale a member's copy of permissions
// may be, revokes tokens, and rotates the token signing key.
std::unique_ptr<RpcService> NewAccessService(AuthHandler* handler, EndedTokens* ended_tokens,
                                             CertificateRevocations* revocations,
                                             ReaderListing* readers);

}  // namespace holdfast::server
