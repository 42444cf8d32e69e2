// What a call asks for in its metadata, and what its answer says there.
//
// Threads: one at a time.
#pragma once

#include <cstdint>
#include <optional>

#include "absl/functional/function_ref.h"
#include "absl/status/status.h"
#include "absl/status/statusor.h"
#include "absl/time/time.h"
#include "protocol/store_id.h"
#include "wire/grpc/call_context.h"

namespace holdfast::server {

// What they mean: server/kv/kv_service.h.
inline constexpr char kRetryAfterKey[] = "holdfast-retry-after-ms";
inline constexpr char kAgeKey[] = "holdfast-age-ms";
inline constexpr char kProofKey[] = "holdfast-proof";
inline constexpr char kSourceKey[] = "holdfast-source";
inline constexpr char kIncarnationKey[] = "holdfast-incarnation";
// Of Maintenance.Status: the cluster's time in Unix milliseconds, once keys have attributes.
inline constexpr char kTimeKey[] = "holdfast-time-ms";
// In its place, while the clocks of the members that respond disagree.
inline constexpr char kEarliestTimeKey[] = "holdfast-earliest-time-ms";
inline constexpr char kLatestTimeKey[] = "holdfast-latest-time-ms";
inline constexpr char kMaxAgeKey[] = "holdfast-max-age-ms";
inline constexpr char kMinRevisionKey[] = "holdfast-min-revision";
inline constexpr char kHasLeaderKey[] = "hasleader";
inline constexpr char kSessionKey[] = "holdfast-session";
inline constexpr char kDeduplicatedKey[] = "holdfast-deduplicated";

struct ReadTerms {
  std::optional<absl::Duration> max_age;
  int64_t min_revision = 0;

  // `age`: nullopt if unknown.
  bool TooOld(std::optional<absl::Duration> age) const {
    return max_age.has_value() && !(age.has_value() && *age <= *max_age);
  }
};

// InvalidArgument: a value that is no such number.
absl::StatusOr<ReadTerms> ParseReadTerms(const CallContext& context);

// True if the caller sent `hasleader: true`.
bool WantsLeader(const CallContext& context);

// `age`: nullopt if unknown. Before Finish.
void AddFreshness(CallContext* context, std::optional<absl::Duration> age, bool is_leader);

// Which store responds. Nothing is added while that is not known. Before Finish.
void AddStore(CallContext* context, const protocol::StoreId& store);

// Unavailable if the caller has seen a store that replaced the one that `own` returns, or names
// an unrelated one as its own.
absl::Status CheckCallersStore(const CallContext& context,
                               absl::FunctionRef<protocol::StoreId()> own);

// Whole milliseconds, never less than the age.
int64_t RoundUpToMs(absl::Duration age);

// FailedPrecondition, with what the caller can do.
absl::Status TooStale(std::optional<absl::Duration> age, absl::Duration max_age);
absl::Status Behind(int64_t revision, int64_t min_revision);
// Of a read that names a past revision and a greatest age.
absl::Status PastHasNoAge();

}  // namespace holdfast::server
