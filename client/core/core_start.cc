// The part of MirrorCore that handles the start of a process (docs/internals/mirror.md, "Startup").
#include <algorithm>
#include <utility>

#include "client/core/mirror_core.h"

namespace holdfast::internal {

Withdrawals MirrorCore::DescribeWithdrawals() const {
  return {
      withdrawal_.KeysWith(overrides_.withdrawn_by_agent()), enforced_.keys(),
      std::max({withdrawal_.until_revision(), enforced_.until_revision(), served().revision + 1})};
}

void MirrorCore::NoteCaughtUp() {
  startup_.revision = head().revision;
  startup_.approvals_due = env_.now + policy().cluster_wait();
}

bool MirrorCore::HasStarted() const {
  if (!startup_.revision.has_value()) return false;
  if (served().SameHistory(head()) && served().revision >= *startup_.revision) return true;
  return validation_.is_idle() && (!AwaitsApproval() || env_.now >= startup_.approvals_due);
}

void MirrorCore::EndGracePeriod() {
  if (!std::exchange(startup_.is_in_grace, false)) return;
  startup_.abandoned.reset();
  if (const auto cached = std::exchange(startup_.cached, std::nullopt)) {
    enforced_.EndAt(*cached, served());
    cache_.RequestWrite();
  }
  guards_.OnServed();
}

const Version* MirrorCore::CachedAlternative() const {
  const Claim& claim = startup_.cached_claim;
  // If it is too old, a fail-open mirror serves its defaults, as one that has kept running does.
  const bool is_usable = policy().rule() == Policy::Rule::kFailOpen ||
                         IsYoungEnough(policy(), claim.proof, proofs_.AgeOf(claim, env_.clock));
  if (!startup_.cached.has_value() || !is_usable) return nullptr;
  return startup_.cached->layer == served().layer ? &*startup_.cached : nullptr;
}

std::optional<MirrorCore::Alternative> MirrorCore::AlternativeFor(std::string_view key) const {
  const bool is_held =
      startup_.is_in_grace && rejection_.cause().EndsByApproval() && !policy().ignore_accept();
  const Version* other = is_held ? &head() : CachedAlternative();
  // A new key must open both before and after another one has led back to the cached data.
  if (other == nullptr && startup_.abandoned.has_value() && !served().records.Find(key))
    other = &*startup_.abandoned;
  const auto entry = other != nullptr ? other->records.Find(key) : std::nullopt;
  if (!entry.has_value()) return std::nullopt;
  const bool may_be_revoked = !served().records.Find(key) || !served().SameHistory(*other);
  if (!is_held && KeepsDeletions() && may_be_revoked) return std::nullopt;
  return Alternative{entry->ToEntry(), is_held};
}

void MirrorCore::ReturnToCache(std::string_view key) {
  const Version* const cached = CachedAlternative();
  if (cached == nullptr) return;
  Build();
  const Version newer = served();
  if (WithdrawsKeys()) {
    // As in a running mirror, only the invalid write itself leaves the old value in use.
    const EntryView invalid = newer.records.Find(key).value_or(EntryView());
    if (invalid.version == cached->records.Find(key).value_or(EntryView()).version + 1)
      withdrawal_.NoteCause(invalid);
    withdrawal_.WithdrawChanges(*cached, newer, /*cause_keys_max=*/0);
  }
  if (LogsChanges()) cache_.NoteChange(newer, *cached);
  versions_.ServeAgain(*cached);
  startup_.cached.reset();
  startup_.abandoned = newer;
  proofs_.SetFromDisk(startup_.cached_claim);
  if (served().layer == nullptr) probation_.ReplaceBest(served());
  if (LogsChanges()) LogAndSyncServed();
  PublishOlder(newer.records);
}

void MirrorCore::Adopt() {
  guards_.Adopt();
  if (startup_.cached.has_value() && !KeepsDeletions()) LogServed();
  if (quarantine_.Clear()) Emit(effect::ForgetCrashes{});
  EndProbation();
  if (rejection_.is_active()) validation_.ExamineAgain();
  EndGracePeriod();
  if (withdrawal_.Clear() || enforced_.keys() != nullptr) Publish();
  Review();
}

}  // namespace holdfast::internal
