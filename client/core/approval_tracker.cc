#include "client/core/approval_tracker.h"

#include <algorithm>

#include "client/versions/version_store.h"

namespace holdfast::internal {

void ApprovalTracker::OnLoaded(uint64_t revision) {
  log_.clear();
  log_bytes_ = 0;
  log_from_ = revision;
}

void ApprovalTracker::OnEvent(const Version& head, uint64_t revision, std::string_view key,
                              std::optional<size_t> bytes, bool is_temporary) {
  const std::optional<EntryView> built = head.records.Find(key);
  log_.push_back({revision, head.build, std::string(key), bytes, BytesOf(built), is_temporary,
                  IsTemporary(built)});
  log_bytes_ += sizeof(Change) + key.size();
}

void ApprovalTracker::OnServed(uint64_t revision) {
  if (revision <= served_) return;
  served_ = revision;
  forgotten_to_ = std::max(forgotten_to_, revision);
  while (!log_.empty() && log_.front().revision <= revision) DropOldest();
  std::erase_if(approvals_, [revision](const auto& one) { return one.first.last <= revision; });
  std::erase_if(approved_, [revision](const auto& one) { return one.second.revision <= revision; });
}

bool ApprovalTracker::Add(const Approval& approval) {
  if (approval.last <= forgotten_to_ || approval.first > approval.last) return false;
  if (!approvals_.emplace(approval, 0).second) return false;
  if (approvals_.size() > kApprovalsMax) {
    forgotten_to_ = std::max(forgotten_to_, approvals_.begin()->first.last);
    approvals_.erase(approvals_.begin());
  }
  return true;
}

void ApprovalTracker::Resolve(const MirrorSnapshot& served, const Version& head) {
  bool any = false;
  std::vector<const Approval*> in_gap;
  for (auto& [approval, resolved_to] : approvals_) {
    const uint64_t first = std::max(approval.first, resolved_to + 1);
    const uint64_t last = std::min(approval.last, head.revision);
    if (first > last) continue;
    any = true;
    resolved_to = last;
    if (served_ < log_from_ && first <= log_from_) in_gap.push_back(&approval);
    ApproveLogged(approval.prefix, first, last);
  }
  if (!in_gap.empty()) ApproveGap(in_gap, served, head.records);
  if (any) {
    // Drops keys that were created and deleted again, which would otherwise accumulate.
    std::erase_if(approved_, [&served](const auto& one) {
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

void ApprovalTracker::ApproveLogged(const std::string& prefix, uint64_t first, uint64_t last) {
  auto change = std::partition_point(log_.begin(), log_.end(),
                                     [first](const Change& one) { return one.revision < first; });
  for (; change != log_.end() && change->revision <= last; ++change) {
    if (change->key.starts_with(prefix)) Approve(change->key, {change->revision, change->bytes});
  }
}

// It is unknown which of the gap's changes were approved, so all are treated as approved. Approving
// none would block a busy prefix in exactly those processes that were disconnected.
void ApprovalTracker::ApproveGap(const std::vector<const Approval*>& approvals,
                                 const MirrorSnapshot& served, const MirrorSnapshot& head) {
  // The key's last change in the gap was at or before the revision `changed`.
  const auto covered = [&approvals](std::string_view key, uint64_t changed) {
    return std::ranges::any_of(approvals, [&](const Approval* one) {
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
  for (const auto& [key, change] : approved_) as_in_head(key);
  for (const auto& [key, bytes] : at_end) Approve(key, {log_from_, bytes});
}

void ApprovalTracker::Approve(std::string_view key, const ApprovedChange& change) {
  ApprovedChange& newest = approved_[std::string(key)];
  if (change.revision >= newest.revision) newest = change;
}

void ApprovalTracker::DropOldest() {
  log_from_ = log_.front().revision;
  log_bytes_ -= sizeof(Change) + log_.front().key.size();
  log_.pop_front();
}

}  // namespace holdfast::internal
