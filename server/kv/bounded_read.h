// Helpers for a bounded read: a serializable read whose caller limits how old the data may be. Data
// that is too old is not read, or is not returned if it became too old during the read. The member
// then tries once to get a newer freshness proof from the leader, and otherwise rejects the read
// (TooStale). A freshness proof gives an upper bound on how stale this member's data is.
//
// All functions are thread-safe.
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

// Returns a function that computes an upper bound on the age of any state that is read after this
// call, or nullopt if the age is unknown. It uses the node's current freshness proof
// (RaftNode::claim).
inline auto AgeFromProof(const raft::RaftNode& node, base::Clock* clock) {
  return [clock, claim = node.claim()] {
    return claim.has_value() ? std::optional(claim->AgeAt(clock->Sample())) : std::nullopt;
  };
}

// Runs `read` if the data is within the caller's age limit. `read` evaluates the request, and sets
// its bool argument if the response is for a past revision. Sets `*age` to the age of the response.
// Returns nullopt if the data is too old for the caller. Otherwise returns the status of `read`, or
// an error if a past revision was read with an age limit. `age_of` is a result of AgeFromProof.
// `*age` is nullopt if the age is unknown or the revision is a past one. The age limit is
// `options.max_age`, and an unknown age exceeds any limit. `read` is an absl::Status(bool*).
template <class AgeOf, class Read>
std::optional<absl::Status> ReadWithinMaxAge(const ReadTerms& options, const AgeOf& age_of,
                                             Read read, std::optional<absl::Duration>* age) {
  if (options.max_age.has_value()) *age = age_of();
  if (options.TooOld(*age)) return std::nullopt;
  bool past = false;
  absl::Status status = read(&past);
  *age = age_of();
  if (!status.ok()) return status;
  if (past) {
    age->reset();
    return options.max_age.has_value() ? PastHasNoAge() : status;
  }
  if (options.TooOld(*age)) return std::nullopt;
  return status;
}

// Calls `then` once the freshness proof is at most `max_age` old, or when such a proof cannot be
// obtained in time. `time_left` is how much longer the caller will wait, and the wait is also
// limited to KvService::kFreshClaimWait (500 ms). If no time is left, returns false and does not
// call `then`.
inline bool RefreshProof(RequestPipeline* pipeline, absl::Duration max_age,
                         absl::Duration time_left, absl::AnyInvocable<void() &&> then) {
  const absl::Duration wait = std::min(time_left, KvService::kFreshClaimWait);
  if (wait <= absl::ZeroDuration()) return false;
  pipeline->FreshClaim(max_age, wait, std::move(then));
  return true;
}

}  // namespace holdfast::server
