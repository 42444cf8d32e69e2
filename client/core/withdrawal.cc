#include "client/core/withdrawal.h"

#include <algorithm>
#include <utility>

namespace holdfast::internal {

bool Withdrawal::WithdrawChanges(const Version& served, const Version& rejected,
                                 size_t cause_keys_max) {
  const StoreRecords newer = rejected.store_records();
  size_t changed = 0;
  served.store_records().ForEachChangedKey(newer, [&changed](std::string_view) { ++changed; });
  const bool is_the_cause = changed <= cause_keys_max;
  std::vector<std::string> keys;
  served.store_records().ForEachChangedKey(newer, [&](std::string_view key) {
    const uint64_t written_at = newer.Find(key).value_or(EntryView()).mod_revision;
    if (is_the_cause) cause_.emplace(key, written_at);
    const auto held = cause_.find(key);
    if (held != cause_.end() && held->second == written_at) return;
    if (!Contains(key)) keys.emplace_back(key);
  });
  return !keys.empty() && Withdraw(rejected.revision, std::move(keys));
}

// The empty key stands for all keys, including new ones. Their end moves with each full sync.
bool Withdrawal::Withdraw(uint64_t revision, std::vector<std::string> keys) {
  const bool is_extended = std::ranges::contains(keys, "") && revision > until_revision();
  std::erase_if(keys, [this](const std::string& key) { return Contains(key); });
  if (keys.empty() && !is_extended) return false;
  until_revision_ = std::max(revision, until_revision());
  keys_ = KeysWith(std::make_shared<WithdrawnKeys>(keys.begin(), keys.end()));
  return true;
}

void Withdrawal::Restore(std::shared_ptr<const WithdrawnKeys> keys, uint64_t revision) {
  if (keys == nullptr) return;
  keys_ = std::move(keys);
  until_revision_ = revision;
}

void Withdrawal::EndAt(const Version& served, const Version& next) {
  cause_.clear();
  if (next.revision >= until_revision_ || !next.SameHistory(served)) Clear();
}

bool Withdrawal::Clear() { return std::exchange(keys_, nullptr) != nullptr; }

std::shared_ptr<const WithdrawnKeys> Union(const std::shared_ptr<const WithdrawnKeys>& a,
                                           const std::shared_ptr<const WithdrawnKeys>& b) {
  if (a == nullptr) return b;
  if (b == nullptr) return a;
  auto both = std::make_shared<WithdrawnKeys>(*a);
  both->insert(b->begin(), b->end());
  return both;
}

}  // namespace holdfast::internal
