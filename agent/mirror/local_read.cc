#include "agent/mirror/local_read.h"
#include "protocol/reasons.h"

#include <algorithm>
#include <compare>
#include <deque>

#include <fmt/format.h>

namespace holdfast::agent {
namespace {

using etcdserverpb::Compare;
using etcdserverpb::RangeRequest;
using etcdserverpb::RequestOp;
using etcdserverpb::TxnRequest;

// A member's default for --max-txn-ops, counted in the same way. Larger transactions are forwarded,
// so that a member decides on them.
constexpr int kTxnOpsMax = 128;
constexpr int kTxnDepthMax = 8;

bool MirrorCanServe(const RangeRequest& request) {
  return !request.key().empty() && request.sort_target() == RangeRequest::KEY &&
         RangeRequest::SortOrder_IsValid(request.sort_order()) && request.min_mod_revision() == 0 &&
         request.max_mod_revision() == 0 && request.min_create_revision() == 0 &&
         request.max_create_revision() == 0;
}

struct TxnPlanner {
  ReadPlan plan;
  int ranges = 0;
  int serializable = 0;

  bool Add(const RequestOp& op, int ops_left, int depth) {
    if (op.has_request_txn()) return Add(op.request_txn(), ops_left, depth + 1);
    const RangeRequest& range = op.request_range();  // For a write, this is a range without a key.
    if (!MirrorCanServe(range) || range.revision() > 0) return false;
    plan.spans.push_back(KeySpan::Of(range.key(), range.range_end()));
    ++ranges;
    serializable += range.serializable() ? 1 : 0;
    return true;
  }

  bool Add(const TxnRequest& txn, int ops_left, int depth) {
    ops_left -= std::max({txn.compare_size(), txn.success_size(), txn.failure_size()});
    if (ops_left < 0 || depth > kTxnDepthMax) return false;
    for (const Compare& compare : txn.compare()) {
      if (compare.key().empty() || !Compare::CompareTarget_IsValid(compare.target()) ||
          !Compare::CompareResult_IsValid(compare.result())) {
        return false;
      }
      plan.spans.push_back(KeySpan::Of(compare.key(), compare.range_end()));
    }
    const auto add = [&](const RequestOp& op) { return Add(op, ops_left, depth); };
    return std::ranges::all_of(txn.success(), add) && std::ranges::all_of(txn.failure(), add);
  }
};

std::strong_ordering OrderForCompare(const Compare& compare, const EntryView& record) {
  switch (compare.target()) {
    case Compare::VERSION:
      return static_cast<int64_t>(record.version) <=> compare.version();
    case Compare::CREATE:
      return static_cast<int64_t>(record.create_revision) <=> compare.create_revision();
    case Compare::MOD:
      return static_cast<int64_t>(record.mod_revision) <=> compare.mod_revision();
    case Compare::VALUE:
      return record.value <=> std::string_view(compare.value());
    default:
      return record.lease <=> compare.lease();
  }
}

bool CompareSucceedsOn(const Compare& compare, const EntryView& record) {
  const std::strong_ordering order = OrderForCompare(compare, record);
  switch (compare.result()) {
    case Compare::EQUAL:
      return std::is_eq(order);
    case Compare::GREATER:
      return std::is_gt(order);
    case Compare::LESS:
      return std::is_lt(order);
    default:
      return std::is_neq(order);
  }
}

}  // namespace

std::optional<ReadPlan> PlanRead(const RangeRequest& request) {
  if (!MirrorCanServe(request)) return std::nullopt;
  return ReadPlan{.spans = {KeySpan::Of(request.key(), request.range_end())},
                  .serializable = request.serializable(),
                  .revision = std::max<int64_t>(request.revision(), 0)};
}

std::optional<ReadPlan> PlanRead(const TxnRequest& request) {
  TxnPlanner planner;
  if (!planner.Add(request, kTxnOpsMax, /*depth=*/1) || planner.plan.spans.empty()) {
    return std::nullopt;
  }
  planner.plan.serializable = planner.ranges > 0 && planner.serializable == planner.ranges;
  return std::move(planner.plan);
}

void FillKeyValue(const EntryView& record, mvccpb::KeyValue* out, bool keys_only) {
  out->set_key(record.key.data(), record.key.size());
  if (!keys_only) out->set_value(record.value.data(), record.value.size());
  out->set_create_revision(static_cast<int64_t>(record.create_revision));
  out->set_mod_revision(static_cast<int64_t>(record.mod_revision));
  out->set_version(static_cast<int64_t>(record.version));
  out->set_lease(record.lease);
  out->set_holdfast_expires(record.expires);
  if (!record.metadata.empty()) out->set_holdfast_metadata(std::string(record.metadata));
}

void LocalRead::Walk(const KeySpan& span, absl::FunctionRef<bool(const EntryView&)> visit) {
  const auto on_record = [&](const EntryView& record) {
    if (!span.unbounded() && record.key >= span.end) return false;
    return visit(record);
  };
  if (!span.is_single_key()) return records_.ScanFrom(span.begin, on_record);
  if (const std::optional<EntryView> record = records_.Find(span.begin)) on_record(*record);
}

absl::Status LocalRead::Evaluate(const RangeRequest& request, etcdserverpb::RangeResponse* out) {
  const size_t limit = request.count_only()  ? 0
                       : request.limit() > 0 ? static_cast<size_t>(request.limit())
                                             : SIZE_MAX;
  const bool descending = request.sort_order() == RangeRequest::DESCEND;
  const bool counts_all = !request.holdfast_uncounted() || descending || request.count_only();
  std::deque<EntryView> chosen;
  size_t count = 0;
  Walk(KeySpan::Of(request.key(), request.range_end()), [&](const EntryView& record) {
    ++count;
    if (descending) {
      chosen.push_front(record);
    } else if (count <= limit) {
      chosen.push_back(record);
    }
    if (chosen.size() > limit) chosen.pop_back();
    return counts_all || count <= limit;
  });
  const auto bytes_of = [&request](const EntryView& record) {
    return sizeof(mvccpb::KeyValue) + record.key.size() + record.metadata.size() +
           (request.keys_only() ? 0 : record.value.size());
  };
  for (const EntryView& record : chosen) bytes_ += bytes_of(record);
  // As at a member, a range with a limit is shortened until it fits.
  for (; bytes_ > bytes_max_ && request.limit() > 0 && chosen.size() > 1; chosen.pop_back())
    bytes_ -= bytes_of(chosen.back());
  if (bytes_ > bytes_max_) {
    return absl::ResourceExhaustedError(fmt::format(
        "{}{} bytes: page through the range with limit, or ask for keys_only or count_only",
        protocol::PhraseOf(protocol::Reason::kResponseTooLarge), bytes_max_));
  }
  out->mutable_kvs()->Reserve(static_cast<int>(chosen.size()));
  for (const EntryView& record : chosen) FillKeyValue(record, out->add_kvs(), request.keys_only());
  out->mutable_header()->set_revision(revision_);
  out->set_count(static_cast<int64_t>(count));
  out->set_more(!request.count_only() && count > chosen.size());
  return absl::OkStatus();
}

bool LocalRead::CompareSucceeds(const Compare& compare) {
  std::optional<bool> holds;
  Walk(KeySpan::Of(compare.key(), compare.range_end()),
       [&](const EntryView& record) { return holds.emplace(CompareSucceedsOn(compare, record)); });
  // As in etcd, a missing key has version, revisions and lease 0, but no value to compare.
  return holds.value_or(compare.target() != Compare::VALUE &&
                        CompareSucceedsOn(compare, EntryView()));
}

absl::Status LocalRead::Evaluate(const TxnRequest& request, etcdserverpb::TxnResponse* out) {
  out->set_succeeded(std::ranges::all_of(
      request.compare(), [this](const Compare& one) { return CompareSucceeds(one); }));
  out->mutable_header();
  for (const RequestOp& op : out->succeeded() ? request.success() : request.failure()) {
    etcdserverpb::ResponseOp* const response = out->add_responses();
    absl::Status status = op.has_request_txn()
                              ? Evaluate(op.request_txn(), response->mutable_response_txn())
                              : Evaluate(op.request_range(), response->mutable_response_range());
    if (!status.ok()) return status;
  }
  return absl::OkStatus();
}

}  // namespace holdfast::agent
