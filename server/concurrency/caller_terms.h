// What a call that is made for somebody takes over from that caller's own call.
#pragma once

#include <chrono>
#include <memory>
#include <string>
#include <utility>
#include <vector>

#include <grpc/support/time.h>
#include <grpcpp/client_context.h>

#include "absl/status/status.h"
#include "wire/grpc/call_context.h"

namespace holdfast::server {

struct CallerTerms {
  // Who the caller is, and whether he wants a leader: etcd's keys `token`, `authorization`,
  // `hasleader` and `client-api-version`, as they came; and what the door has found out (Auth I3).
  std::vector<std::pair<std::string, std::string>> metadata;
  gpr_timespec deadline = gpr_inf_future(GPR_CLOCK_MONOTONIC);

  static CallerTerms Of(const CallContext& context);

  bool wants_leader() const;
  // For taking back what was made for the caller, who may have gone or lost his rights: the call is
  // the member's own (Auth I3).
  CallerTerms Detached() const;
  // A context for one inner call, which ends by the caller's deadline and after `max` at most;
  // max <= 0: by the deadline alone.
  std::shared_ptr<grpc::ClientContext> NewContext(std::chrono::milliseconds max) const;
};

// Why the call of `context` was cancelled: its deadline has passed, or the caller went.
absl::Status WhyCancelled(const CallContext& context);

}  // namespace holdfast::server
