// The part of CacheWriter that looks after data once it is saved: its claim and its probation.
#include <cerrno>
#include <cstdio>
#include <iterator>
#include <string>
#include <utility>

#include "client/disk/cache_writer.h"
#include "client/disk/stored_claim.h"

namespace holdfast::internal {
namespace {

// Beyond this many writes in probation, only the newest of the further ones is remembered.
constexpr size_t kUnprovenMax = 1024;

}  // namespace

CacheWriter::~CacheWriter() {
  if (getpid() == pid_ && pending_claim_.has_value())
    WriteClaim(*std::exchange(pending_claim_, std::nullopt), /*is_last=*/true).IgnoreError();
}

void CacheWriter::Hold(const Mine& mine, bool is_unproven) {
  held_ = mine;
  store_ = mine.store;
  pending_claim_.reset();
  next_claim_at_ = -absl::InfiniteDuration();
  has_good_data_ = has_good_data_ || !is_unproven;
  if (!is_unproven) return;
  if (unproven_.size() == kUnprovenMax) unproven_.pop_back();
  unproven_.push_back(mine);
}

// Those files would get no further revocation. They are the fallback until newer data is good.
void CacheWriter::RemoveOldFormat() {
  if (!may_have_old_format_ || !has_good_data_) return;
  const absl::StatusOr<CacheFiles> files = ListCacheFiles(place_.dir, place_.stem);
  if (!files.ok() || (files->HasOldFormat() && IsEarlierReleaseRunning(place_.dir, *files))) return;
  may_have_old_format_ = files->HasOldFormat() && !RemoveOldFiles(place_.dir, *files).ok();
}

void CacheWriter::RemoveFloors(const GenerationInfo& info) {
  const Claim& claim = info.claim;
  const absl::Duration proven_at = claim.proof == Proof::kProven
                                       ? absl::Nanoseconds(claim.at.boot_ns) - claim.extra
                                       : -absl::InfiniteDuration();
  const Lock lock(mutex_);
  // The log takes the place of the floors, so it must have this data.
  const ChangeLog* const log = tip_.log();
  if (log != nullptr && held_.has_value() && log->state().store == held_->store &&
      log->state().id.digest == held_->id.digest &&
      log->state().KnownRevision() >= held_->revision) {
    floors_.RemovePassed(log->state(), proven_at);
  }
}

absl::Status CacheWriter::NoteClaim(const GenerationInfo& info) {
  FollowFork();
  if (!held_.has_value() || info.store != held_->store || info.revision != held_->revision)
    return absl::OkStatus();
  pending_claim_ = info;
  if (Now() < next_claim_at_) return absl::OkStatus();
  next_claim_at_ = Now() + kSharedWriteEvery;
  const absl::Status status = WriteClaim(info, /*is_last=*/false);
  if (!status.ok()) return status;
  RemoveFloors(info);
  RemoveOldFormat();
  return status;
}

// The log may have got the data before its first proof, and the process may end before NoteClaim.
void CacheWriter::WriteClaimIfBetter(const GenerationInfo& info, Urgency urgency) {
  Lock lock(mutex_);
  if (tip_.log() == nullptr) return;
  const Surroundings& machine = options_.surroundings;
  const double slow = options_.max_clock_slow;
  const Claim logged =
      ClaimNow(tip_.log()->state().last_claim(), machine, slow, absl::InfinitePast());
  lock.unlock();
  Claim own = info.claim;
  if (urgency == Urgency::kNormal) own.extra += kSharedWriteEvery;
  if (&Better(logged, own, machine.clock->Sample(), slow) == &own)
    WriteClaim(info, /*is_last=*/true).IgnoreError();
}

// The claim applies to the newest data if that has the same records, whichever process wrote it.
absl::Status CacheWriter::WriteClaim(const GenerationInfo& info, bool is_last) {
  const Lock lock(mutex_);
  const absl::Status outdated = absl::DataLossError("the disk cache has to be written again");
  const absl::Status status = tip_.Refresh();
  if (!held_.has_value() || (!status.ok() && !absl::IsPermissionDenied(status))) return status;
  if (!status.ok() || tip_.log() == nullptr) return held_->may_revoke ? outdated : status;
  const CachedState& tip = tip_.log()->state();
  if (tip.store != held_->store) return absl::OkStatus();
  if (tip.id.digest != held_->id.digest) {
    // Another process has written a change, and not the later one that undid it.
    const bool is_undone = tip.revision > held_->revision && tip.revision <= info.claim.revision;
    const bool is_older =
        tip.revision <= info.claim.revision || tip_.IsProvenAfter(info.claim, tip.claim);
    return is_undone || (held_->may_revoke && is_older) ? outdated : absl::OkStatus();
  }
  const Surroundings& machine = options_.surroundings;
  const StoredClaim stored = StoreClaim(info.claim, machine);
  if (tip.renewed.has_value() && tip.renewed->claim.superseded == info.claim.superseded) {
    const double slow = options_.max_clock_slow;
    Claim own = ClaimNow(stored, machine, slow, absl::InfinitePast());
    const Claim other = ClaimNow(*tip.renewed, machine, slow, absl::InfinitePast());
    // Another process has just renewed it, and a slightly better one is not worth a write.
    if (!is_last && SinceWritten(*tip.renewed, machine, slow) < kSharedWriteEvery)
      own.extra += kSharedWriteEvery;
    if (&Better(own, other, machine.clock->Sample(), slow) == &other) return absl::OkStatus();
  }
  pending_claim_.reset();
  const absl::Status step = Step("claim");
  return step.ok() ? tip_.log()->RenewClaim(stored) : step;
}

absl::Status CacheWriter::MarkGood(const Mine& mine) {
  if (absl::Status status = Step("mark"); !status.ok()) return status;
  if (mine.id.step == 0) {
    const std::string from = place_.PathOf({place_.stem, mine.id.number, /*good=*/false});
    const std::string to = place_.PathOf({place_.stem, mine.id.number, /*good=*/true});
    if (rename(from.c_str(), to.c_str()) == 0) return SyncDirectory(place_.dir);
    // It was pruned, marked by another process, or is not written yet.
    if (errno != ENOENT) return DiskError("rename", from, errno);
  }
  const absl::StatusOr<ChangeLog> log = ChangeLog::Open(place_, mine.id.number);
  if (absl::IsNotFound(log.status())) return absl::OkStatus();
  return log.ok() ? log->MarkGood(mine.id) : log.status();
}

absl::Status CacheWriter::MarkGood(uint64_t revision) {
  const auto has_passed = [&](const Mine& mine) {
    return mine.store == store_ && mine.revision <= revision;
  };
  for (auto mine = unproven_.begin(); mine != unproven_.end(); ++mine) {
    if (!has_passed(*mine)) continue;
    // A start needs only the newest good step of a log.
    const auto next = std::next(mine);
    const bool is_replaced = mine->id.step != 0 && next != unproven_.end() &&
                             next->id.number == mine->id.number && has_passed(*next);
    absl::Status status = is_replaced ? absl::OkStatus() : MarkGood(*mine);
    if (status.ok()) status = probation_.ForgetCached(mine->id.InProbationFile());
    if (!status.ok()) return status;
    has_good_data_ = true;
  }
  std::erase_if(unproven_, has_passed);
  return absl::OkStatus();
}

}  // namespace holdfast::internal
