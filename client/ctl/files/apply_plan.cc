#include "client/ctl/files/apply_plan.h"

#include "base/prefix_end.h"

namespace holdfast::ctl {
namespace {

// A transaction may have 128 operations, less those of the transactions around it. Three levels of
// this width stay below that.
constexpr int kOperationsPerLevel = 40;
static_assert(kAppliedKeysMax <= kOperationsPerLevel * kOperationsPerLevel * kOperationsPerLevel);

void FillStoredSide(const Entry& entry, v1::Difference::Side* side) {
  side->set_value(entry.value);
  side->set_size(std::ssize(entry.value));
  side->set_mod_revision(static_cast<int64_t>(entry.mod_revision));
  side->set_lease(entry.lease);
  side->set_expires(entry.expires);
  side->set_metadata(entry.metadata);
}

// The innermost transaction that takes the operation with this number.
etcdserverpb::TxnRequest* TxnForOperation(int number, int total, etcdserverpb::TxnRequest* txn) {
  for (int span = kOperationsPerLevel * kOperationsPerLevel; span > 1;
       span /= kOperationsPerLevel) {
    if (total <= span) continue;
    if (number % span == 0) txn->add_success();
    txn = txn->mutable_success()->rbegin()->mutable_request_txn();
  }
  return txn;
}

}  // namespace

ApplyPlan PlanApply(const std::string& prefix, const std::vector<Entry>& stored,
                    const FileValues& source, bool prune) {
  ApplyPlan plan;
  auto entry = stored.begin();
  const auto pass_over_until = [&](const std::string* key) {
    for (; entry != stored.end() && (key == nullptr || entry->key < *key); ++entry) {
      if (!prune) {
        ++plan.left;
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
    pass_over_until(&key);
    const Entry* const old = entry != stored.end() && entry->key == key ? &*entry++ : nullptr;
    // A key that would vanish by itself is not what the source says.
    if (old != nullptr && old->value == value && old->lease == 0 && old->expires == 0) {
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
  pass_over_until(nullptr);
  return plan;
}

etcdserverpb::TxnRequest TxnOfPlan(const std::string& prefix, const ApplyPlan& plan,
                                   int64_t revision) {
  etcdserverpb::TxnRequest txn;
  etcdserverpb::Compare* const unchanged = txn.add_compare();
  unchanged->set_key(prefix);
  unchanged->set_range_end(base::PrefixEnd(prefix));
  unchanged->set_target(etcdserverpb::Compare::MOD);
  unchanged->set_result(etcdserverpb::Compare::LESS);
  unchanged->set_mod_revision(revision + 1);
  int number = 0;
  for (const v1::Difference& difference : plan.differences) {
    etcdserverpb::RequestOp* const operation =
        TxnForOperation(number++, plan.differences.size(), &txn)->add_success();
    if (difference.has_after()) {
      operation->mutable_request_put()->set_key(difference.key());
      operation->mutable_request_put()->set_value(difference.after().value());
    } else {
      operation->mutable_request_delete_range()->set_key(difference.key());
    }
  }
  return txn;
}

}  // namespace holdfast::ctl
