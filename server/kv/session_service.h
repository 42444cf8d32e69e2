// holdfast.v1.Sessions: who is to write exactly once opens a session here
// (docs/internals/write-sessions.md); the writes themselves go to the KV service, stamped.
#pragma once

#include "absl/time/time.h"
#include "holdfast/client.pb.h"
#include "replication/raft_node.h"
#include "server/apply/state_machine.h"
#include "server/kv/session_evictor.h"
#include "server/request/admission.h"
#include "server/request/request_pipeline.h"
#include "server/request/response_helpers.h"
#include "wire/grpc/service.h"

namespace holdfast::server {

// Threads: the port's, and the pipeline's responders.
class SessionService : public RpcService {
 public:
  struct Options {
    absl::Duration ttl = absl::Hours(1);  // of the sessions opened here
  };
  SessionService(const MemberContext& member, const Options& options);

  UnaryReactor* Open(CallContext* context, const v1::SessionOpenRequest* request,
                     v1::SessionOpenResponse* response);
  UnaryReactor* Close(CallContext* context, const v1::SessionCloseRequest* request,
                      v1::SessionCloseResponse* response);

  // Finishes the opens that wait for room in the table. Idempotent.
  void Stop() { evictor_.Stop(); }

 private:
  // Finishes the call with the command's result. If the table is full, it makes room and proposes
  // the command again, up to `retries` times.
  template <class Response>
  void Propose(CallContext* context, UnaryReactor* reactor, const command::v1::Command& command,
               Response* response, int retries);

  const MemberContext member_;
  const Options options_;
  SessionEvictor evictor_{member_};
};

}  // namespace holdfast::server
