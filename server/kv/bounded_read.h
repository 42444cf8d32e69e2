// A serializable read whose caller says how old its data may be: what is older is not read, or not
// answered; one attempt is made at a younger claim; then it is refused (TooStale).
//
// Threads: all.
#pragma once

#include <algorithm>
#include <optional>
#include <utility>

#include "absl/functional/any_invocable.h"
#include "absl/status/status.h"
#include "absl/time/time.h"
#include "base/clock.h"
#include "replication/raft_node.h"
#include "server/kv/kv_service.h"
#include "server/request/request_pipeline.h"
#include "wire/etcd/call_terms.h"

namespace holdfast::server {

// A function that tells how old the state is at most, if it is read after this call
// (RaftNode::claim). nullopt: unknown.
inline auto AgeByClaim(const raft::RaftNode& node, base::Clock* clock) {
  return [clock, claim = node.claim()] {
    return claim.has_value() ? std::optional(claim->AgeAt(clock->Sample())) : std::nullopt;
  };
}

// `read` evaluates the request, and sets *past if the answer is of a past revision. `*age`: of the
// answer. nullopt: too old for the caller.
template <class AgeOf, class Read>
std::optional<absl::Status> ReadWithin(const ReadTerms& terms, const AgeOf& age_of, Read read,
                                       std::optional<absl::Duration>* age) {
  if (terms.max_age.has_value()) *age = age_of();
  if (terms.TooOld(*age)) return std::nullopt;
  bool past = false;
  absl::Status status = read(&past);
  *age = age_of();
  if (!status.ok()) return status;
  if (past) {
    age->reset();
    return terms.max_age.has_value() ? PastHasNoAge() : status;
  }
  if (terms.TooOld(*age)) return std::nullopt;
  return status;
}

// Calls `then` when the claim is young enough, or can not be had in time. `left`: how long the
// caller still waits. False: no longer, and `then` is not called.
inline bool RefreshClaim(RequestPipeline* pipeline, absl::Duration max_age, absl::Duration left,
                         absl::AnyInvocable<void() &&> then) {
  const absl::Duration wait = std::min(left, KvService::kFreshClaimWait);
  if (wait <= absl::ZeroDuration()) return false;
  pipeline->FreshClaim(max_age, wait, std::move(then));
  return true;
}

}  // namespace holdfast::server
