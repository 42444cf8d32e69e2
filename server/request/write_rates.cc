#include "server/request/write_rates.h"

#include <fmt/format.h>

#include <algorithm>

#include "absl/container/inlined_vector.h"
#include "absl/strings/cord.h"
#include "absl/strings/escaping.h"
#include "protocol/large_values.h"
#include "protocol/prefix_limits.h"
#include "server/apply/limit_rules.h"
#include "server/apply/state_machine.h"
#include "wire/etcd/call_terms.h"
#include "wire/etcd/etcd_errors.h"

namespace holdfast::server {
namespace {

constexpr int64_t kSecondNs = 1'000'000'000;

// What one request takes from the rates of one prefix.
struct Charge {
  const LimitRules::Rule* rule = nullptr;
  int64_t bytes = 0;
  // False if the request only continues a value in parts, which a rate must let finish.
  bool is_new_write = false;
};
using Charges = absl::InlinedVector<Charge, 4>;

Charge& ChargeOf(const LimitRules::Rule* rule, Charges* charges) {
  auto* const found = std::ranges::find(*charges, rule, &Charge::rule);
  return found != charges->end() ? *found : charges->emplace_back(Charge{.rule = rule});
}

int64_t BytesOfPut(const etcdserverpb::PutRequest& put, const KvStateMachine& machine) {
  const int64_t bytes = protocol::kPutOverheadBytes + std::ssize(put.key()) +
                        std::ssize(put.value()) + std::ssize(put.holdfast_metadata());
  if (!put.ignore_value()) return bytes;
  // The history gets the kept value again. After an error, the write itself will run into it.
  const std::shared_ptr<storage::MvccStore> store = machine.store();
  const auto kept = store->NewView()->Get(put.key()).value_or(std::nullopt);
  return bytes + (kept.has_value() ? std::ssize(kept->value) : 0);
}

bool ContinuesValueInParts(const etcdserverpb::PutRequest& put) {
  if (!put.key().starts_with(protocol::kWorkersKvDataPrefix)) return false;
  const std::optional<protocol::Upload> upload = protocol::Upload::OfPart(put.key());
  return upload.has_value() ? put.key() != upload->PartKey(0)
                            : protocol::Upload::NamedBy(put.key(), put.value()).has_value();
}

void AddCharges(const LimitRules& rules, const KvStateMachine& machine,
                const etcdserverpb::PutRequest& put, Charges* charges) {
  for (const auto* rule = rules.Find(put.key()); rule != nullptr; rule = rule->outer) {
    if (!HasRate(rule->limits)) continue;
    Charge& charge = ChargeOf(rule, charges);
    if (rule->limits.has_max_bytes_per_second()) charge.bytes += BytesOfPut(put, machine);
    charge.is_new_write = charge.is_new_write || !ContinuesValueInParts(put);
  }
}

// Only one branch is executed, so each prefix is charged for the larger one.
// NOLINTNEXTLINE(misc-no-recursion): CheckTxn has limited the depth.
void AddCharges(const LimitRules& rules, const KvStateMachine& machine,
                const etcdserverpb::TxnRequest& txn, Charges* charges) {
  const Charges before = *charges;
  for (const auto* branch : {&txn.success(), &txn.failure()}) {
    Charges with_branch = before;
    for (const etcdserverpb::RequestOp& op : *branch) {
      if (op.has_request_put()) AddCharges(rules, machine, op.request_put(), &with_branch);
      if (op.has_request_txn()) AddCharges(rules, machine, op.request_txn(), &with_branch);
    }
    for (const Charge& one : with_branch) {
      Charge& charge = ChargeOf(one.rule, charges);
      charge.bytes = std::max(charge.bytes, one.bytes);
      charge.is_new_write = charge.is_new_write || one.is_new_write;
    }
  }
}

absl::Status ErrOverRate(const std::string& prefix, int64_t rate, std::string_view unit,
                         absl::Duration wait) {
  absl::Status status = ErrTooManyRequests();
  status.SetPayload(protocol::kRateLimitKey,
                    absl::Cord(fmt::format("the prefix {} is limited to {} {} per second",
                                           absl::CHexEscape(prefix), rate, unit)));
  wait = absl::Ceil(wait, absl::Milliseconds(1));
  status.SetPayload(kRetryAfterKey, absl::Cord(std::to_string(absl::ToInt64Milliseconds(wait))));
  return status;
}

}  // namespace

absl::Status WriteRates::Bucket::Check(const v1::PrefixLimits& limits, int64_t now_ns) const {
  if (const int64_t rate = limits.max_bytes_per_second(); rate > 0) {
    // The last write may overdraw the bucket, so that a value of any size can be written.
    const absl::Duration wait = absl::Seconds(BytesOwed(rate, now_ns) / static_cast<double>(rate) -
                                              protocol::kByteBurstSeconds);
    if (wait > absl::ZeroDuration()) return ErrOverRate(limits.prefix(), rate, "bytes", wait);
  }
  if (const int64_t rate = limits.max_writes_per_second(); rate > 0) {
    const int64_t wait_ns = std::max(full_at_ns, now_ns) + kSecondNs / rate - now_ns - kSecondNs;
    if (wait_ns > 0)
      return ErrOverRate(limits.prefix(), rate, "writes", absl::Nanoseconds(wait_ns));
  }
  return absl::OkStatus();
}

double WriteRates::Bucket::BytesOwed(int64_t rate, int64_t now_ns) const {
  const double seconds = static_cast<double>(now_ns - bytes_at_ns) / kSecondNs;
  return std::max(bytes - seconds * static_cast<double>(rate), 0.0);
}

template <class Request>
absl::Status WriteRates::TakeFor(const LimitRules& rules, const KvStateMachine& machine,
                                 const Request& request, absl::Duration now) {
  Charges charges;
  if (request.holdfast_push().empty()) AddCharges(rules, machine, request, &charges);
  if (charges.empty()) return absl::OkStatus();
  const int64_t now_ns = absl::ToInt64Nanoseconds(now);
  const std::lock_guard lock(mutex_);
  if (buckets_.size() > 2 * rules.rules().size())
    absl::erase_if(buckets_,
                   [&](const auto& one) { return rules.FindExactly(one.first) == nullptr; });
  for (const Charge& charge : charges) {
    if (!charge.is_new_write) continue;
    Bucket& bucket = buckets_[charge.rule->prefix()];
    if (absl::Status status = bucket.Check(charge.rule->limits, now_ns); !status.ok()) {
      ++bucket.rejected;
      return status;
    }
  }
  for (const Charge& charge : charges) {
    const v1::PrefixLimits& limits = charge.rule->limits;
    Bucket& bucket = buckets_[limits.prefix()];
    if (const int64_t rate = limits.max_bytes_per_second(); rate > 0) {
      bucket.bytes = bucket.BytesOwed(rate, now_ns) + static_cast<double>(charge.bytes);
      bucket.bytes_at_ns = now_ns;
    }
    if (!charge.is_new_write) continue;
    if (const int64_t rate = limits.max_writes_per_second(); rate > 0)
      bucket.full_at_ns = std::max(bucket.full_at_ns, now_ns) + kSecondNs / rate;
    ++bucket.admitted;
  }
  return absl::OkStatus();
}

absl::Status WriteRates::Take(const LimitRules& rules, const KvStateMachine& machine,
                              const etcdserverpb::PutRequest& put, absl::Duration now) {
  return TakeFor(rules, machine, put, now);
}

absl::Status WriteRates::Take(const LimitRules& rules, const KvStateMachine& machine,
                              const etcdserverpb::TxnRequest& txn, absl::Duration now) {
  return TakeFor(rules, machine, txn, now);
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
