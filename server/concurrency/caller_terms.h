// What a call that is made for somebody takes over from that caller's own call.
#pragma once

#include "absl/status/status.h"
#include "absl/time/time.h"
#include "base/runtime.h"
#include "wire/grpc/call_context.h"
#include "wire/grpc/local_call.h"

namespace holdfast::server {

struct CallerTerms {
  // What the doorkeeper has found out about the caller (Auth I3), and etcd's keys `token`,
  // `authorization`, `hasleader` and `client-api-version` as they came.
  LocalCallOptions local;
  absl::Duration deadline = absl::InfiniteDuration();  // by Runtime::Now()

  static CallerTerms Of(const CallContext& context, const base::Runtime& runtime);

  bool wants_leader() const;
  // For taking back what was made for the caller, who may have gone or lost his rights: the call is
  // the member's own (Auth I3).
  CallerTerms Detached() const;
};

// Why the call of `context` was cancelled: its deadline has passed, or the caller went.
absl::Status WhyCancelled(const CallContext& context);

}  // namespace holdfast::server
