#include "server/request/write_rates.h"

#include <fmt/format.h>

#include <algorithm>

#include "absl/container/inlined_vector.h"
#include "absl/strings/cord.h"
#include "absl/strings/escaping.h"
#include "protocol/large_values.h"
#include "protocol/prefix_limits.h"
#include "server/apply/limit_rules.h"
#include "wire/etcd/call_terms.h"
#include "wire/etcd/etcd_errors.h"

namespace holdfast::server {
namespace {

using RatedRules = absl::InlinedVector<const LimitRules::Rule*, 4>;

void FindRatedRules(const LimitRules& rules, const etcdserverpb::PutRequest& put,
                    RatedRules* found) {
  // A value in parts is charged for its first part, or a low rate would never let it complete.
  if (put.key().starts_with(protocol::kWorkersKvDataPrefix)) {
    const std::optional<protocol::Upload> upload = protocol::Upload::OfPart(put.key());
    if (upload.has_value() ? put.key() != upload->PartKey(0)
                           : protocol::Upload::NamedBy(put.key(), put.value()).has_value())
      return;
  }
  for (const auto* rule = rules.Find(put.key()); rule != nullptr; rule = rule->outer) {
    if (rule->limits.max_writes_per_second() > 0 && std::ranges::count(*found, rule) == 0)
      found->push_back(rule);
  }
}

// NOLINTNEXTLINE(misc-no-recursion): CheckTxn has limited the depth.
void FindRatedRules(const LimitRules& rules, const etcdserverpb::TxnRequest& txn,
                    RatedRules* found) {
  for (const auto* branch : {&txn.success(), &txn.failure()}) {
    for (const etcdserverpb::RequestOp& op : *branch) {
      if (op.has_request_put()) FindRatedRules(rules, op.request_put(), found);
      if (op.has_request_txn()) FindRatedRules(rules, op.request_txn(), found);
    }
  }
}

absl::Status ErrOverRate(const v1::PrefixLimits& limits, absl::Duration wait) {
  absl::Status status = ErrTooManyRequests();
  status.SetPayload(
      protocol::kRateLimitKey,
      absl::Cord(fmt::format("the prefix {} is limited to {} writes per second",
                             absl::CHexEscape(limits.prefix()), limits.max_writes_per_second())));
  status.SetPayload(kRetryAfterKey, absl::Cord(std::to_string(absl::ToInt64Milliseconds(
                                        absl::Ceil(wait, absl::Milliseconds(1))))));
  return status;
}

}  // namespace

template <class Request>
absl::Status WriteRates::TakeFor(const LimitRules& rules, const Request& request,
                                 absl::Duration now) {
  RatedRules rated;
  if (request.holdfast_push().empty()) FindRatedRules(rules, request, &rated);
  if (rated.empty()) return absl::OkStatus();
  constexpr int64_t kSecondNs = 1'000'000'000;
  const int64_t now_ns = absl::ToInt64Nanoseconds(now);
  const auto full_after_write = [now_ns](const Bucket& bucket, const LimitRules::Rule* rule) {
    return std::max(bucket.full_at_ns, now_ns) + kSecondNs / rule->limits.max_writes_per_second();
  };
  const std::lock_guard lock(mutex_);
  if (buckets_.size() > 2 * rules.rules().size())
    absl::erase_if(buckets_,
                   [&](const auto& one) { return rules.FindExactly(one.first) == nullptr; });
  for (const LimitRules::Rule* rule : rated) {
    Bucket& bucket = buckets_[rule->prefix()];
    const int64_t wait_ns = full_after_write(bucket, rule) - now_ns - kSecondNs;
    if (wait_ns <= 0) continue;
    ++bucket.rejected;
    return ErrOverRate(rule->limits, absl::Nanoseconds(wait_ns));
  }
  for (const LimitRules::Rule* rule : rated) {
    Bucket& bucket = buckets_[rule->prefix()];
    bucket.full_at_ns = full_after_write(bucket, rule);
    ++bucket.admitted;
  }
  return absl::OkStatus();
}

absl::Status WriteRates::Take(const LimitRules& rules, const etcdserverpb::PutRequest& put,
                              absl::Duration now) {
  return TakeFor(rules, put, now);
}

absl::Status WriteRates::Take(const LimitRules& rules, const etcdserverpb::TxnRequest& txn,
                              absl::Duration now) {
  return TakeFor(rules, txn, now);
}

WriteRates::Totals WriteRates::TotalsOf(const std::string& prefix) const {
  const std::lock_guard lock(mutex_);
  const auto found = buckets_.find(prefix);
  return found == buckets_.end() ? Totals()
                                 : Totals{found->second.admitted, found->second.rejected};
}

std::optional<RateRejection> RateRejection::Of(const absl::Status& status) {
  const auto limit = status.GetPayload(protocol::kRateLimitKey);
  const auto wait = status.GetPayload(kRetryAfterKey);
  if (!limit.has_value() || !wait.has_value()) return std::nullopt;
  return RateRejection{std::string(*limit), std::stoull(std::string(*wait))};
}

void RateRejection::AddTrailers(const absl::Status& status, CallContext* context) {
  if (const std::optional<RateRejection> rate = Of(status)) {
    context->AddTrailingMetadata(protocol::kRateLimitKey, rate->limit);
    context->AddTrailingMetadata(kRetryAfterKey, std::to_string(rate->retry_after_ms));
  }
}

}  // namespace holdfast::server
