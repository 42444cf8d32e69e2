#include "ctl/files/apply_plan.h"

#include <algorithm>
#include <tuple>

#include "base/prefix_end.h"

#include <fmt/format.h>

#include "base/user_text.h"
#include "holdfast/policy.h"

namespace holdfast::ctl {
namespace {

// A transaction may have 128 operations, minus those of the transactions that enclose it. Three
// nested levels of this width stay below that limit.
constexpr int kOperationsPerLevel = 40;
static_assert(kAppliedKeysMax <= kOperationsPerLevel * kOperationsPerLevel * kOperationsPerLevel);

void FillStoredSide(const Entry& entry, v1::Difference::Side* side) {
  side->set_value(entry.value);
  side->set_size(std::ssize(entry.value));
  side->set_mod_revision(static_cast<int64_t>(entry.mod_revision));
  side->set_metadata(entry.metadata);
}

// Returns the innermost transaction to which operation `number` of `total` belongs, and creates it
// if necessary.
etcdserverpb::TxnRequest* TxnForOperation(int number, int total, etcdserverpb::TxnRequest* txn) {
  for (int span = kOperationsPerLevel * kOperationsPerLevel; span > 1;
       span /= kOperationsPerLevel) {
    if (total <= span) continue;
    if (number % span == 0) txn->add_success();
    txn = txn->mutable_success()->rbegin()->mutable_request_txn();
  }
  return txn;
}

void FillOperation(const v1::Difference& difference, etcdserverpb::RequestOp* operation) {
  if (difference.has_after()) {
    operation->mutable_request_put()->set_key(difference.key());
    operation->mutable_request_put()->set_value(difference.after().value());
  } else {
    operation->mutable_request_delete_range()->set_key(difference.key());
  }
}

// Returns the end of the batch that starts at `begin`. A key that exceeds the size limit gets a
// batch of its own.
int EndOfBatch(const ApplyPlan& plan, int begin) {
  const int last = std::min(plan.differences.size(), begin + kApplyBatchKeysMax);
  size_t bytes = 0;
  for (int end = begin; end < last; ++end) {
    bytes += plan.differences[end].key().size() + plan.differences[end].after().value().size();
    if (bytes > kApplyBatchBytesMax && end > begin) return end;
  }
  return last;
}

}  // namespace

ApplyPlan PlanApply(const std::string& prefix, const std::vector<Entry>& stored,
                    const FileValues& source, bool prune) {
  ApplyPlan plan;
  auto entry = stored.begin();
  const auto skip_stored_until = [&](const std::string* key) {
    for (; entry != stored.end() && (key == nullptr || entry->key < *key); ++entry) {
      if (!prune) {
        ++plan.not_in_source;
        continue;
      }
      v1::Difference* const removal = plan.differences.Add();
      removal->set_key(entry->key);
      FillStoredSide(*entry, removal->mutable_before());
      plan.tally.set_removed(plan.tally.removed() + 1);
    }
  };
  for (const auto& [name, value] : source) {
    const std::string key = prefix + name;
    skip_stored_until(&key);
    const Entry* const old = entry != stored.end() && entry->key == key ? &*entry++ : nullptr;
    if (old != nullptr && old->value == value) {
      ++plan.unchanged;
      continue;
    }
    v1::Difference* const change = plan.differences.Add();
    change->set_key(key);
    change->mutable_after()->set_value(value);
    change->mutable_after()->set_size(std::ssize(value));
    if (old != nullptr) FillStoredSide(*old, change->mutable_before());
    old != nullptr ? plan.tally.set_changed(plan.tally.changed() + 1)
                   : plan.tally.set_added(plan.tally.added() + 1);
  }
  skip_stored_until(nullptr);
  for (const Entry& one : stored) plan.bytes_before += one.key.size() + one.value.size();
  plan.bytes_after = plan.bytes_before;
  for (const v1::Difference& one : plan.differences) {
    if (one.has_after()) plan.bytes_after += one.key().size() + one.after().value().size();
    if (one.has_before())
      plan.bytes_after -= one.key().size() + static_cast<size_t>(one.before().size());
  }
  return plan;
}

std::string DescribeLimitViolation(const ApplyPlan& plan,
                                   const std::vector<etcdserverpb::TxnRequest>& batches,
                                   const v1::LimitedPrefix& limited, bool is_accepted) {
  const v1::PrefixLimits& limits = limited.limits();
  const std::string prefix = base::EscapeForMessage(limits.prefix());
  int64_t keys = limited.keys();
  int64_t bytes = limited.bytes();
  int64_t deleted_keys = 0;
  const bool is_split = batches.size() > 1;
  for (const etcdserverpb::TxnRequest& batch : batches) {
    const int64_t had_keys = keys;
    const int64_t had_bytes = bytes;
    int64_t largest_value = 0;
    const etcdserverpb::Compare& range = batch.compare(0);
    for (auto one =
             std::partition_point(plan.differences.begin(), plan.differences.end(),
                                  [&](const auto& each) { return each.key() < range.key(); });
         one != plan.differences.end() && one->key() < range.range_end(); ++one) {
      if (!one->key().starts_with(limits.prefix())) continue;
      const int added = (one->has_after() ? 1 : 0) - (one->has_before() ? 1 : 0);
      const int64_t growth = one->after().size() - one->before().size();
      keys += added;
      bytes += growth + added * std::ssize(one->key()) - std::ssize(one->before().metadata());
      if (added < 0) ++deleted_keys;
      if (growth > 0) largest_value = std::max(largest_value, one->after().size());
    }
    using Need = std::tuple<const char*, int64_t, int64_t, int64_t>;
    for (const auto& [unit, needed, used, limit] :
         {Need("keys", keys, had_keys, limits.max_keys()),
          Need("bytes", bytes, had_bytes, limits.max_bytes()),
          Need("bytes in one value", largest_value, 0, limits.max_value_bytes())}) {
      if (limit == 0 || needed <= std::max(used, limit)) continue;
      return fmt::format("{} {} {} under {}{}, and the limit is {}; nothing was changed",
                         is_split ? "the batches need" : "the change needs", needed, unit, prefix,
                         is_split ? " at some point" : "", limit);
    }
  }
  // The members' guards spare a small prefix, as those of mirrors do.
  const bool guards_keys =
      is_split || keys <= 0 || std::cmp_greater_equal(limited.keys(), Policy::kDeleteGuardFloor);
  const bool guards_bytes = is_split || std::cmp_greater(bytes, Policy::kGrowthGuardFloor);
  const bool deletes = guards_keys && limits.has_max_delete_percent() &&
                       static_cast<double>(100 * deleted_keys) >
                           limits.max_delete_percent() * static_cast<double>(limited.keys());
  const bool grows =
      guards_bytes && limits.max_growth() > 0 && limited.keys() > 0 &&
      static_cast<double>(bytes) > limits.max_growth() * static_cast<double>(limited.bytes());
  if (is_accepted || (!deletes && !grows)) return "";
  return fmt::format(
      "{} {} of {} keys and {} {} from {} to {} bytes, which its guards do not "
      "allow; nothing was changed: add --accept if it is intended",
      is_split ? "the batches delete" : "the change deletes", deleted_keys, limited.keys(),
      is_split ? "take" : "takes", prefix, limited.bytes(), bytes);
}

bool IsMassDeletion(const ApplyPlan& plan) {
  const int64_t removed = plan.tally.removed();
  const int64_t stored = removed + plan.tally.changed() + plan.unchanged + plan.not_in_source;
  return (std::cmp_greater_equal(stored, Policy::kDeleteGuardFloor) || plan.bytes_after == 0) &&
         static_cast<double>(removed) >
             Policy::FailStatic().hold_if_deletes() * static_cast<double>(stored);
}

std::string DescribeGuardViolation(const ApplyPlan& plan) {
  const bool grows =
      plan.bytes_before > 0 && plan.bytes_after > Policy::kGrowthGuardFloor &&
      static_cast<double>(plan.bytes_after) >
          Policy::FailStatic().hold_if_grows() * static_cast<double>(plan.bytes_before);
  std::string part = IsMassDeletion(plan) ? "the removal of so many keys" : "";
  if (!grows) return part;
  return fmt::format("{}{}the growth from {} to {} bytes", part, part.empty() ? "" : " and ",
                     plan.bytes_before, plan.bytes_after);
}

std::vector<etcdserverpb::TxnRequest> TxnsOfPlan(const std::string& prefix, const ApplyPlan& plan,
                                                 int64_t revision, bool in_batches) {
  std::vector<etcdserverpb::TxnRequest> txns;
  const int total = plan.differences.size();
  for (int begin = 0, end = 0; begin < total; begin = end) {
    end = in_batches ? EndOfBatch(plan, begin) : total;
    etcdserverpb::TxnRequest& txn = txns.emplace_back();
    etcdserverpb::Compare* const unchanged = txn.add_compare();
    unchanged->set_key(begin == 0 ? prefix : plan.differences[begin].key());
    unchanged->set_range_end(end == total ? base::PrefixEnd(prefix) : plan.differences[end].key());
    unchanged->set_target(etcdserverpb::Compare::MOD);
    unchanged->set_result(etcdserverpb::Compare::LESS);
    unchanged->set_mod_revision(revision + 1);
    for (int i = begin; i < end; ++i) {
      FillOperation(plan.differences[i],
                    TxnForOperation(i - begin, end - begin, &txn)->add_success());
    }
  }
  const auto largest = std::ranges::max_element(txns, {}, &etcdserverpb::TxnRequest::ByteSizeLong);
  if (largest != txns.end()) std::rotate(txns.begin(), largest, largest + 1);
  return txns;
}

}  // namespace holdfast::ctl
