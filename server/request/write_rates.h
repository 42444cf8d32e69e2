// Enforces the write rates of limited prefixes at this member (Limits L5, L7). Each prefix has
// one token bucket for the writes of a second, and one for the bytes of a minute. Thread-safe.
#pragma once

#include <cstdint>
#include <mutex>
#include <optional>
#include <string>

#include "absl/container/flat_hash_map.h"
#include "absl/status/status.h"
#include "absl/time/time.h"
#include "etcd/rpc.pb.h"
#include "wire/grpc/call_context.h"

namespace holdfast::v1 {
class PrefixLimits;
}  // namespace holdfast::v1

namespace holdfast::server {

class KvStateMachine;
class LimitRules;

class WriteRates {
 public:
  // Charges the request to each prefix under which it may put a key, or charges nothing and
  // returns ErrTooManyRequests with a RateRejection. `now` is monotonic.
  // A put with `ignore_value` is charged for the value that `machine` has.
  absl::Status Take(const LimitRules& rules, const KvStateMachine& machine,
                    const etcdserverpb::PutRequest& put, absl::Duration now);
  absl::Status Take(const LimitRules& rules, const KvStateMachine& machine,
                    const etcdserverpb::TxnRequest& txn, absl::Duration now);

  struct Totals {
    uint64_t admitted = 0;
    uint64_t rejected = 0;
  };
  Totals TotalsOf(const std::string& prefix) const;

 private:
  struct Bucket : Totals {
    absl::Status Check(const v1::PrefixLimits& limits, int64_t now_ns) const;
    double BytesOwed(int64_t rate, int64_t now_ns) const;

    int64_t full_at_ns = 0;  // For the rate in writes.
    // For the rate in bytes: how many had not been paid off at that time.
    double bytes = 0;
    int64_t bytes_at_ns = 0;
  };

  template <class Request>
  absl::Status TakeFor(const LimitRules& rules, const KvStateMachine& machine,
                       const Request& request, absl::Duration now);

  mutable std::mutex mutex_;
  absl::flat_hash_map<std::string, Bucket> buckets_;
};

// etcd's clients recognize the error by its exact text, so these details travel beside it.
struct RateRejection {
  std::string limit;  // A phrase in ASCII.
  uint64_t retry_after_ms = 0;

  // Returns nullopt for any other error.
  static std::optional<RateRejection> Of(const absl::Status& status);
  // Adds the details to the call's trailers, if `status` has any.
  static void AddTrailers(const absl::Status& status, CallContext* context);
};

}  // namespace holdfast::server
