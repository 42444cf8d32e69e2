// Which calls and handshakes get a line in the audit log, and what it shows of them (Audit A1, A2).
#pragma once

#include <memory>

#include "server/auth/auth_host.h"
#include "server/auth/rpc_rights.h"
#include "wire/grpc/witness.h"
#include "wire/tls/tls_context.h"

namespace holdfast::server {

// For a call that the door has judged. `request`: null for a stream. REQUIRES: host.audit.
std::shared_ptr<Witness> AuditCall(const AuthHost& host, const RpcRight& method,
                                   const CallContext& context, const Caller& caller,
                                   const google::protobuf::Message* request, bool let_in);

// Each certificate that `tls` refuses, unless that is null. `port`: a literal.
void AuditHandshakes(const char* port, TlsContext* tls, AuditLog* audit);

}  // namespace holdfast::server
