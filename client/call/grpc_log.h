// Keeps gRPC's own log from blocking. gRPC reports each failed TLS handshake on standard error,
// from the threads that run all its timers and sockets. If that is a full pipe, no mirror would get
// another update.
#pragma once

namespace holdfast::internal {

// Makes gRPC drop a line that standard error does not accept at once. Only the first call has an
// effect, and none does if the program has set gRPC's log up for itself, as far as that can be
// known. From release 1.65 on, gRPC writes to Abseil's log, which belongs to the program.
// REQUIRES: no other code is using gRPC.
void KeepGrpcLogFromBlocking();

}  // namespace holdfast::internal
