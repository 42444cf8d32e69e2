#include "client/mirror/approval_tracker.h"

#include <algorithm>

#include "client/versions/version_store.h"

namespace holdfast::internal {

void Excuses::OnLoaded(uint64_t revision) {
  log_.clear();
  log_bytes_ = 0;
  log_from_ = revision;
}

void Excuses::OnEvent(const Version& head, uint64_t revision, std::string_view key,
                      std::optional<size_t> bytes) {
  log_.push_back({revision, head.build, std::string(key), bytes, BytesOf(head.records.Find(key))});
  log_bytes_ += sizeof(Change) + key.size();
}

void Excuses::OnServed(uint64_t revision) {
  if (revision <= served_) return;
  served_ = revision;
  forgotten_to_ = std::max(forgotten_to_, revision);
  while (!log_.empty() && log_.front().revision <= revision) DropOldest();
  std::erase_if(acceptances_, [revision](const auto& one) { return one.first.last <= revision; });
  std::erase_if(excused_, [revision](const auto& one) { return one.second.revision <= revision; });
}

bool Excuses::Add(const Acceptance& acceptance) {
  if (acceptance.last <= forgotten_to_ || acceptance.first > acceptance.last) return false;
  if (!acceptances_.emplace(acceptance, 0).second) return false;
  if (acceptances_.size() > kAcceptancesMax) {
    forgotten_to_ = std::max(forgotten_to_, acceptances_.begin()->first.last);
    acceptances_.erase(acceptances_.begin());
  }
  return true;
}

void Excuses::Settle(const MirrorSnapshot& served, const Version& head) {
  bool any = false;
  std::vector<const Acceptance*> in_gap;
  for (auto& [acceptance, settled_to] : acceptances_) {
    const uint64_t first = std::max(acceptance.first, settled_to + 1);
    const uint64_t last = std::min(acceptance.last, head.revision);
    if (first > last) continue;
    any = true;
    settled_to = last;
    if (served_ < log_from_ && first <= log_from_) in_gap.push_back(&acceptance);
    ExcuseLogged(acceptance.prefix, first, last);
  }
  if (!in_gap.empty()) ExcuseGap(in_gap, served, head.records);
  if (any) {
    // Drops keys that were created and deleted again, which would otherwise accumulate.
    std::erase_if(excused_, [&served](const auto& one) {
      return !one.second.bytes.has_value() && !served.Find(one.first).has_value();
    });
  }
  // Drops whole builds, so that the gap ends at a head that was built. A key's first event in the
  // log then has the key's size at the end of the gap.
  while (log_bytes_ > log_bytes_max_) {
    const uint64_t build = log_.front().build;
    while (!log_.empty() && log_.front().build == build) DropOldest();
  }
}

void Excuses::ExcuseLogged(const std::string& prefix, uint64_t first, uint64_t last) {
  auto change = std::partition_point(log_.begin(), log_.end(),
                                     [first](const Change& one) { return one.revision < first; });
  for (; change != log_.end() && change->revision <= last; ++change) {
    if (change->key.starts_with(prefix)) Excuse(change->key, {change->revision, change->bytes});
  }
}

// It is unknown which of the gap's changes were approved, so all are treated as approved. Approving
// none would block a busy prefix in exactly those processes that were disconnected.
void Excuses::ExcuseGap(const std::vector<const Acceptance*>& acceptances,
                        const MirrorSnapshot& served, const MirrorSnapshot& head) {
  // The key's last change in the gap was at or before the revision `changed`.
  const auto covered = [&acceptances](std::string_view key, uint64_t changed) {
    return std::ranges::any_of(acceptances, [&](const Acceptance* one) {
      return key.starts_with(one->prefix) && changed >= one->first;
    });
  };
  std::map<std::string_view, std::optional<size_t>> at_end;
  for (const Change& change : log_) {
    if (covered(change.key, log_from_)) at_end.emplace(change.key, change.bytes_in_build);
  }
  const auto as_in_head = [&](std::string_view key) {
    const std::optional<EntryView> is = head.Find(key);
    if (covered(key, is.has_value() ? std::min(is->mod_revision, log_from_) : log_from_)) {
      at_end.emplace(key, BytesOf(is));
    }
  };
  VersionStore::Diff(
      served, head, SIZE_MAX,
      [&](std::string_view key, const EntryView*, const EntryView*) { as_in_head(key); });
  for (const auto& [key, change] : excused_) as_in_head(key);
  for (const auto& [key, bytes] : at_end) Excuse(key, {log_from_, bytes});
}

void Excuses::Excuse(std::string_view key, const ExcusedChange& change) {
  ExcusedChange& newest = excused_[std::string(key)];
  if (change.revision >= newest.revision) newest = change;
}

void Excuses::DropOldest() {
  log_from_ = log_.front().revision;
  log_bytes_ -= sizeof(Change) + log_.front().key.size();
  log_.pop_front();
}

}  // namespace holdfast::internal
