#include "client/disk/cache_tip.h"

#include <unistd.h>

#include <algorithm>
#include <utility>

#include "absl/cleanup/cleanup.h"
#include "absl/time/clock.h"

namespace holdfast::internal {
namespace {

// The pause between two tries for the lock grows from the first of these to the second.
constexpr absl::Duration kLockPauseMin = absl::Microseconds(20);
constexpr absl::Duration kLockPauseMax = absl::Milliseconds(5);
// An append takes more than one record only if other processes end logs in between.
constexpr int kRecordsPerAppendMax = 32;
// Allows for the wall clock, by which a claim of another boot or time namespace is compared.
constexpr absl::Duration kClearlyLater = absl::Seconds(5);

bool IsNewerOnlyByClaim(const ChangeLog& log, const CacheUpdate& update) {
  const CachedState& tip = log.state();
  return tip.store == update.info.store && tip.revision < update.info.revision &&
         tip.KnownRevision() > update.info.revision;
}

}  // namespace

absl::Status CacheTip::Refresh() {
  if (log_.has_value() && !log_->file().IsGone()) {
    if (absl::Status status = log_->ReadOn(); !status.ok() || log_->next() == 0) return status;
  }
  return List().status();
}

absl::StatusOr<CacheFiles> CacheTip::List() {
  if (log_.has_value() && log_->file().IsGone()) log_.reset();
  if (absl::Status status = log_.has_value() ? log_->ReadOn() : absl::OkStatus(); !status.ok())
    return status;
  absl::StatusOr<CacheFiles> files = ListCacheFiles(place_.dir, place_.stem);
  if (!files.ok()) return files;
  newest_file_ = files->NewestNumber();
  if (log_.has_value() && log_->state().id.number < newest_file_) log_.reset();
  // A reader takes the same way. It leaves out a log whose predecessor lost its end in a power cut.
  for (const uint64_t number : files->logs) {
    // If the logs in between are gone, so is the cache file that had replaced them.
    const bool follows_removed = log_.has_value() && log_->next() != 0 && number > log_->next() &&
                                 !std::ranges::binary_search(files->logs, log_->next());
    if (log_.has_value() ? number != log_->next() && !follows_removed : number < newest_file_)
      continue;
    absl::StatusOr<ChangeLog> next = ChangeLog::Open(place_, number);
    if (absl::IsNotFound(next.status())) continue;
    if (!next.ok()) return next.status();
    if (follows_removed) log_.reset();
    const bool is_joined =
        log_.has_value() && next->HasBase(log_->state().store, log_->state().id.digest);
    if (!is_joined || log_->is_damaged()) chain_.clear();
    if (!log_.has_value() || !next->continues()) {
      before_gap_.reset();
    } else if (!is_joined && !before_gap_.has_value()) {
      before_gap_ = log_->state();
    }
    std::erase_if(chain_, [this](uint64_t earlier) { return earlier < newest_file_; });
    chain_.push_back(number);
    log_ = *std::move(next);
    if (absl::Status status = log_->ReadOn(); !status.ok()) return status;
  }
  return files;
}

bool CacheTip::IsProvenAfter(const Claim& claim, const StoredClaim& stored) const {
  const Surroundings& machine = options_.surroundings;
  const double slow = options_.max_clock_slow;
  return claim.proof == Proof::kProven &&
         SinceWritten(stored, machine, slow) >
             claim.extra + base::Elapsed(claim.at, machine.clock->Sample(), slow) + kClearlyLater;
}

// Decides about cached data of a later revision. In doubt, data that may have a revocation stays,
// and other data is replaced.
bool CacheTip::IsBehind(const Offer& offer, uint64_t revision, const StoredClaim& written) const {
  const GenerationInfo& info = offer.update.info;
  if (revision <= info.revision) return false;
  if (offer.update.may_revoke || log_->state().may_revoke)
    return !IsProvenAfter(info.claim, written);
  return revision > info.received_revision && info.claim.proof == Proof::kProven &&
         WasWrittenAfter(written, info.claim, options_.surroundings);
}

bool CacheTip::TakesSteps() const {
  return log_.has_value() && !log_->is_damaged() && !before_gap_.has_value();
}

CacheTip::Relation CacheTip::RelationTo(const Offer& offer) const {
  if (!TakesSteps()) return Relation::kUnrelated;
  const CachedState& tip = log_->state();
  const GenerationInfo& info = offer.update.info;
  const ChangedKeys& changed = offer.changed;
  const bool has_keys = changed.after() == offer.update.digest;
  const bool is_exact = has_keys && changed.before() == tip.id.digest;
  const bool is_forward = changed.order() == ChangedKeys::Order::kForward;
  const bool has_records = tip.store == info.store && tip.id.digest == offer.update.digest;
  if (has_records && tip.revision == info.revision) return Relation::kSame;
  if (!is_forward && is_exact && offer.update.may_revoke) return Relation::kOneStepBefore;
  if (tip.store != info.store) {
    const bool is_replaced = tip.may_revoke && !IsProvenAfter(info.claim, tip.last_claim()) &&
                             protocol::Compare(info.store, tip.store) == protocol::Lineage::kOlder;
    return is_replaced ? Relation::kNewer : Relation::kUnrelated;
  }
  if (IsBehind(offer, tip.revision, tip.claim))
    return has_records ? Relation::kSame : Relation::kNewer;
  // The store has returned to the cached records, and this process has yet to see that.
  if (!has_records && IsBehind(offer, tip.last_claim().claim.revision, tip.last_claim()))
    return Relation::kNewer;
  const bool leads_there = is_forward && has_keys && (is_exact || changed.since() <= tip.revision);
  return tip.revision < info.revision && (has_records || leads_there) ? Relation::kOneStepBefore
                                                                      : Relation::kUnrelated;
}

// The lock only keeps processes from writing the same change. Its holder may have been stopped.
absl::StatusOr<CacheTip::Relation> CacheTip::Repeat(Attempt attempt) {
  const absl::Cleanup unlock = [this] {
    if (log_.has_value()) log_->file().Unlock();
  };
  absl::Duration waited;
  bool has_tried_lock = false;
  for (int records = 0; records < kRecordsPerAppendMax;) {
    if (absl::Status status = Refresh(); !status.ok()) return status;
    const bool may_write =
        !log_.has_value() || log_->file().is_locked() || (is_lock_stuck_ && has_tried_lock);
    const absl::StatusOr<std::optional<Relation>> result = attempt(may_write);
    if (!result.ok()) return result.status();
    if (result->has_value()) return **result;
    if (may_write) {
      ++records;
      continue;
    }
    has_tried_lock = true;
    const bool has_lock = log_->file().TryLock();
    is_lock_stuck_ = !has_lock && (is_lock_stuck_ || waited >= kLockPatience);
    if (has_lock || is_lock_stuck_) continue;
    const absl::Duration pause = std::clamp(waited / 2, kLockPauseMin, kLockPauseMax);
    absl::SleepFor(pause);
    waited += pause;
  }
  return absl::InternalError("the log of the disk cache does not keep what is appended to it");
}

bool CacheTip::NeedsStep(const Offer& offer, Relation relation) const {
  const CacheUpdate& update = offer.update;
  // A new log would leave no usable cache until its file is written.
  if (relation == Relation::kUnrelated) return update.may_revoke && TakesSteps();
  return relation == Relation::kOneStepBefore || log_->LacksWithdrawalsOf(update) ||
         (relation == Relation::kNewer && update.may_revoke && IsNewerOnlyByClaim(*log_, update));
}

// Returns nullopt if the step is larger than `bytes_max`.
std::optional<std::string> CacheTip::StepFor(const Offer& offer, Relation relation,
                                             uint64_t bytes_max) const {
  const CacheUpdate& update = offer.update;
  const CachedState& tip = log_->state();
  const ChangedKeys none(tip.id.digest);
  // A claim would not keep the step of a stopped process from applying, so it becomes a step.
  if (relation == Relation::kNewer && IsNewerOnlyByClaim(*log_, update)) {
    const CacheUpdate claimed = {.info = {.store = tip.store, .revision = tip.KnownRevision()},
                                 .digest = tip.id.digest,
                                 .on_trial = !tip.is_good,
                                 .may_revoke = true};
    return log_->EncodeStep(claimed, tip.last_claim(), &none, bytes_max);
  }
  const StoredClaim claim = BestClaimFor(offer);
  if (relation == Relation::kUnrelated)
    return log_->EncodeWholeStep(update, claim, offer.changed.order(), bytes_max);
  if (relation != Relation::kOneStepBefore)
    return log_->EncodeStep(update, claim, /*changed=*/nullptr, bytes_max);
  const bool needs_keys = tip.id.digest != update.digest || offer.changed.before() == update.digest;
  return log_->EncodeStep(update, claim, needs_keys ? &offer.changed : &none, bytes_max);
}

absl::StatusOr<CacheTip::Relation> CacheTip::Append(const Offer& offer, uint64_t bytes_max) {
  return Repeat([&](bool may_write) -> absl::StatusOr<std::optional<Relation>> {
    const Relation relation = RelationTo(offer);
    if (!NeedsStep(offer, relation)) return relation;
    if (!may_write) return std::nullopt;
    absl::Status status;
    if (log_->next() != 0) {
      CachedState base = log_->state();
      base.dated = base.DatedFor(ChangedKeys::kNoRevision);
      base.claim = log_->state().last_claim();
      status = CreateNextLog(std::move(base));
    } else {
      const std::optional<std::string> record = StepFor(offer, relation, bytes_max);
      if (!record.has_value()) return Relation::kUnrelated;
      status = log_->Append(*record);
    }
    if (!status.ok()) return status;
    return std::nullopt;
  });
}

absl::StatusOr<CacheTip::Relation> CacheTip::BeginLog(const Offer& offer, bool may_reuse) {
  return Repeat([&](bool may_write) -> absl::StatusOr<std::optional<Relation>> {
    const Relation relation = RelationTo(offer);
    if (may_reuse && (relation == Relation::kSame || relation == Relation::kNewer) &&
        log_->HasBase(offer.update.info.store, offer.update.digest)) {
      return Relation::kSame;
    }
    if (relation == Relation::kNewer) return relation;
    if (!may_write) return std::nullopt;
    // A step of another process may come before the end, so the base is chosen after it.
    const bool has_ended = !log_.has_value() || log_->next() != 0;
    const absl::Status status = has_ended ? CreateNextLog(BaseOf(offer)) : EndLog();
    if (!status.ok()) return status;
    may_reuse = has_ended;
    return std::nullopt;
  });
}

// Another process may have proven the same records more recently. A claim for earlier records is
// never used, because the store may have been reverted since this process received the later ones.
StoredClaim CacheTip::BestClaimFor(const Offer& offer) const {
  if (!log_.has_value() || log_->state().store != offer.update.info.store ||
      log_->state().id.digest != offer.update.digest) {
    return offer.claim;
  }
  const Surroundings& machine = options_.surroundings;
  const double slow = options_.max_clock_slow;
  const Claim own = ClaimNow(offer.claim, machine, slow, absl::InfinitePast());
  Claim other = ClaimNow(log_->state().last_claim(), machine, slow, log_->state().latest_wall);
  if (other.proof != Proof::kProven || &Better(own, other, machine.clock->Sample(), slow) == &own)
    return offer.claim;
  other.revision = std::max(log_->state().KnownRevision(), own.revision);
  other.superseded = own.superseded;
  return StoreClaim(other, machine);
}

CachedState CacheTip::BaseOf(const Offer& offer) const {
  const CacheUpdate& update = offer.update;
  CachedState base = {.id = {.digest = update.digest},
                      .store = update.info.store,
                      .revision = update.info.revision,
                      .is_good = !update.on_trial,
                      .may_revoke = update.may_revoke,
                      .claim = BestClaimFor(offer),
                      .dated = offer.dated};
  if (log_.has_value() && log_->state().store == base.store &&
      offer.changed.order() != ChangedKeys::Order::kOtherHistory) {
    const CachedState& tip = log_->state();
    if (RelationTo(offer) == Relation::kSame) base.revision = tip.revision;
    if (!base.dated.has_value()) base.dated = tip.DatedFor(base.revision);
    base.withdrawn = tip.withdrawn;
    base.enforced = tip.enforced;
    base.withdrawn_until = tip.withdrawn_until;
    if (base.withdrawn_until <= base.revision) base.EndWithdrawals();
  }
  if (const Withdrawals& own = update.withdrawals; own.until > base.revision) {
    if (own.withdrawn != nullptr) base.withdrawn.insert_range(*own.withdrawn);
    if (own.enforced != nullptr) base.enforced.insert_range(*own.enforced);
    base.withdrawn_until = std::max(base.withdrawn_until, own.until);
  }
  return base;
}

absl::Status CacheTip::CreateNextLog(CachedState base) const {
  base.id.number = log_.has_value() ? log_->next() : newest_file_ + 1;
  const bool continues = TakesSteps() && log_->state().store == base.store &&
                         log_->state().id.digest == base.id.digest;
  return ChangeLog::Create(place_, base, continues);
}

absl::Status CacheTip::EndLog() const {
  const absl::StatusOr<CacheFiles> files = ListCacheFiles(place_.dir, place_.stem);
  if (!files.ok()) return files.status();
  const uint64_t newest_log = files->logs.empty() ? 0 : files->logs.back();
  return log_->End(std::max(newest_log, files->NewestNumber()) + 1);
}

void CacheTip::RemoveUnusedLog(const CacheUpdate& update) {
  const auto attempt = [&](bool may_write) -> absl::StatusOr<std::optional<Relation>> {
    if (!may_write) return std::nullopt;
    if (List().ok() && log_.has_value() && log_->state().id.number > newest_file_ &&
        log_->changes() == 0 && log_->HasBase(update.info.store, update.digest) &&
        log_->state().may_revoke == update.may_revoke) {
      unlink(place_.PathOfLog(log_->state().id.number).c_str());
    }
    return Relation::kSame;
  };
  Repeat(attempt).IgnoreError();
}

void CacheTip::RemoveLogs() {
  const uint64_t known = chain_.empty() ? newest_file_ : chain_.back();
  const auto remove = [this](uint64_t number) {
    return unlink(place_.PathOfLog(number).c_str()) == 0;
  };
  for (uint64_t number = std::min(known, newest_file_); number <= known; ++number) remove(number);
  for (uint64_t number = known + 1; remove(number);) ++number;
}

}  // namespace holdfast::internal
