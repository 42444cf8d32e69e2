// Decides which calls and TLS handshakes get a line in the audit log, and which of their fields the
// line contains (Audit A1, A2).
#pragma once

#include <memory>
#include <string>

#include "server/auth/auth_host.h"
#include "server/auth/rpc_permissions.h"
#include "wire/grpc/audit_hook.h"
#include "wire/tls/tls_context.h"

namespace holdfast::server {

// Returns the reason that the caller gives for a call that only root may make, or "" if there is
// none. Such a call has no revision, so its reason cannot go into the history.
std::string ReasonOfCall(const RpcPermission& method, const CallContext& context,
                         const google::protobuf::Message* request);

// Returns the audit hook, never null, for a call that the auth interceptor has admitted or denied.
// If `admitted` is true, pass the hook to CallContext::set_audit_hook, and the call reports its end
// to it. Otherwise call the hook's OnEnd yourself, with the denial. The hook writes the line, if
// there is one, when the call ends or when a request on its stream is denied. Logins, calls that
// only root may make, and denials get a line. `method` is the RPC's entry in the permission table.
// `request` is null for a stream. It and `host` must stay valid until the call has ended.
// An admitted call with a reason also gets a line in the ordinary log, even without an audit log.
std::shared_ptr<AuditHook> AuditCall(const AuthHost& host, const RpcPermission& method,
                                     const CallContext& context, const Caller& caller,
                                     const google::protobuf::Message* request, bool admitted);

// Logs every certificate that `tls` rejects. Does nothing if `tls` is null. `port` names the port
// in the log, and must be a string literal. `audit` must not be null, and must stay valid while
// `tls` performs handshakes.
void AuditHandshakes(const char* port, TlsContext* tls, AuditLog* audit);

}  // namespace holdfast::server
