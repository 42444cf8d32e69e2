// The part of MirrorCore that handles probation and the disk cache (docs/internals/disk-cache.md).
#include <algorithm>
#include <utility>

#include "base/check.h"
#include "client/core/mirror_core.h"

namespace holdfast::internal {

void MirrorCore::UseCache(Override own_file, const v1::LoadHead::Override& of_agent) {
  has_cache_ = true;
  overrides_.SetOwn(std::move(own_file));
  overrides_.SetFromAgent(of_agent, options_.prefix);
  override_ends_.Follow(overrides_.own(), head());
}

void MirrorCore::NoteCrashes(const std::vector<DeadTrial>& crashes, absl::Time wall) {
  for (const DeadTrial& crash : crashes) {
    if (crash.trial.rollout.rollout != 0) rollouts_.NoteCrash(crash.trial.rollout);
  }
  RemoveCrashRecords(quarantine_.AddCrashes(crashes, wall, env_.now));
}

void MirrorCore::RemoveCrashRecords(std::vector<std::string> paths) {
  if (!paths.empty()) Emit(effect::RemoveCrashRecords{std::move(paths)});
}

void MirrorCore::NoteSkippedCacheFile(const Loaded& file) {
  quarantine_.BlameContentOf(file);
  if (!skipped_file_.has_value() || file.WasWrittenAfter(*skipped_file_)) skipped_file_ = file;
}

void MirrorCore::OnClusterUnavailable() {
  if (!skipped_file_.has_value()) return;
  // A mirror without data accepts any update, so it has to wait here.
  if (!has_records() && CrashesOn(*skipped_file_) > 0) return;
  Loaded file = *std::move(skipped_file_);
  v1::LoadHead load;
  load.set_revision(file.info.revision);
  load.set_cluster_id(file.info.store.cluster_id);
  load.set_incarnation(file.info.store.incarnation);
  Build();
  guards_.OnLoaded(load.revision());
  versions_.ReplaceByCached(load, std::move(file.entries));
  UpdatePosition(load);
  Build();
  versions_.Advance(file.info.claim.revision, /*epoch=*/0);
  proofs_.SetForHead(file.info.claim, head().build);
  // An earlier process has served the file, perhaps after an approval that cannot be fetched now.
  guards_.ApproveHead();
  Review();
}

void MirrorCore::TryCacheFile(const Loaded& copy, RecordBatch records) {
  versions_.BeginWith(copy, std::move(records));
  guards_.ForgetApprovals();
  ServeHead();
}

bool MirrorCore::TryOverride() {
  const Override file = overrides_.Combined();
  if (file.present) ApplyOverride(file);
  return file.present;
}

void MirrorCore::ServeHead() {
  CHECK(validation_.is_idle());
  versions_.Serve(head());
  validation_.NoteExamined(head());
}

void MirrorCore::StartWithCacheFile(const Loaded& copy, const Version& bare) {
  CHECK(state_ == State::kEmpty);
  state_ = State::kServing;
  cached_revision_ = copy.info.revision;
  override_ends_ = {};  // The override is newer than the cached data.
  override_ends_.Follow(overrides_.own(), head());
  const auto is_newer = [&copy](const Loaded& file) {
    return file.WasWrittenAfter(copy) &&
           (file.info.store != copy.info.store || file.info.revision > copy.info.revision);
  };
  if (skipped_file_.has_value() && !is_newer(*skipped_file_)) skipped_file_.reset();
  cache_.NoteLoaded(copy, served());
  proofs_.SetFromDisk(copy.info.claim);
  if (KeepsDeletions()) withdrawal_.Restore(copy.withdrawals.withdrawn, copy.withdrawals.until);
  enforced_.Restore(copy.withdrawals.enforced, copy.withdrawals.until);
  guards_.snapshot_history().Restore(env_.now, copy.info.held_before);
  probation_.Begin(copy, bare, env_.now);
  guards_.set_holding(copy.info.claim.superseded);
  Publish();
}

void MirrorCore::OnEstimatedAge(const Claim& claim) {
  if (!proofs_.AwaitsEstimate() || claim.proof == Proof::kUnknown) return;
  proofs_.SetFromDisk(claim);
  Publish();
}

void MirrorCore::RecordProbation() {
  if (!has_cache_ || SkipsProbation()) return;
  if (std::optional<Trial> trial = probation_.NextRecord(served()))
    Emit(effect::RecordProbation{*std::move(trial), Seen()});
}

void MirrorCore::OnGood(uint64_t revision) {
  RecordProbation();
  if (has_cache_) Emit(effect::MarkCacheGood{revision});
  // The quarantined changes, or those that have replaced them, have proven good.
  const bool is_settled = rejection_.IsOverAt(revision) && !served().from_disk;
  if (is_settled && quarantine_.Clear()) Emit(effect::ForgetCrashes{});
  RemoveCrashRecords(quarantine_.Acquit(served(), probation_.IsGood(served().records)));
}

// The values of an override or a trial prove nothing about those of the store.
void MirrorCore::EndProbation() {
  if (!has_records() || served().layer != nullptr || served().trial != nullptr) return;
  probation_.PassNow(served());
  OnGood(served().revision);
}

void MirrorCore::MarkGood(uint64_t revision) {
  if (served().revision >= revision) EndProbation();
}

// Call this before the served version is published.
void MirrorCore::LogServed() {
  if (MayCacheServed() && LogsChanges()) Emit(effect::AppendToLog{UpdateForCache()});
}

// This also writes a version that the cache counts as written, which syncs the log.
void MirrorCore::LogAndSyncServed() {
  LogServed();
  OnCacheNeedsRepair();
}

// The rejected records are only in memory, so a restart would undo the revocations among them.
void MirrorCore::EnforceChanges() {
  if (!has_records() || !head().SameHistory(served())) return;
  std::vector<std::string> keys;
  const StoreRecords before = served().store_records();
  const StoreRecords after = head().store_records();
  before.ForEachChangedKey(after, [&](std::string_view key) {
    const std::optional<EntryView> was = before.Find(key);
    const std::optional<EntryView> is = after.Find(key);
    if (was.has_value() && (!is.has_value() || is->value != was->value)) keys.emplace_back(key);
  });
  Enforce(head().revision, std::move(keys));
}

// A key that was deleted and created again counts too, because its served value was deleted.
void MirrorCore::EnforceDeletions() {
  std::vector<std::string> keys;
  const StoreRecords before = served().store_records();
  const StoreRecords after = head().store_records();
  const auto& accident = rejected_records_.mass_deletion;
  before.ForEachChangedKey(after, [&](std::string_view key) {
    const std::optional<EntryView> was = before.Find(key);
    if (was.has_value() && (accident == nullptr || !accident->contains(key)) &&
        was->create_revision != after.Find(key).value_or(EntryView()).create_revision)
      keys.emplace_back(key);
  });
  Enforce(head().revision, std::move(keys));
}

void MirrorCore::Enforce(uint64_t revision, std::vector<std::string> keys) {
  if (enforced_.Withdraw(revision, std::move(keys)) && LogsEnforcedKeys()) LogAndSyncServed();
}

// A cache file has the records that an override hides, so it is unproven even if the override has
// restored the good content.
bool MirrorCore::ServesGoodRecords() const {
  return served().layer == nullptr && probation_.IsGood(served().records);
}

GenerationInfo MirrorCore::DescribeServed() const {
  Claim claim = proofs_.served();
  claim.superseded = guards_.is_holding();
  return {.store = served().store, .revision = served().revision, .claim = claim};
}

CacheUpdate MirrorCore::UpdateForCache() {
  const StoreRecords records = served().store_records();
  // A trial pauses the probation, but must not start one for a mirror that has none.
  const bool is_good = ServesGoodRecords() || (served().trial != nullptr && SkipsProbation());
  CacheUpdate update = {.info = DescribeServed(),
                        .digest = records.Digest(),
                        .scan = [records](RecordVisitor visit) { records.ScanFrom("", visit); },
                        .find = [records](std::string_view key) { return records.Find(key); },
                        .changed = cache_.TakeChangedKeys(served()),
                        .on_trial = !LogsChanges() && !is_good,
                        .may_revoke = LogsChanges()};
  update.info.received_revision = head().revision;
  update.withdrawals = {.withdrawn = withdrawal_.keys(), .until = withdrawal_.until_revision()};
  if (LogsEnforcedKeys()) {
    update.withdrawals.enforced = enforced_.keys();
    update.withdrawals.until = std::max(update.withdrawals.until, enforced_.until_revision());
  }
  return update;
}

std::optional<MirrorCore::CacheFile> MirrorCore::TakeCacheFile() {
  CHECK(effects_.empty());
  // An override ends with the write of a cache file, so that a restart cannot lack both.
  if (override_ends_.TakeNews(served())) OnCacheNeedsRepair();
  if (!cache_.TakeWriteRequest() || !MayCacheServed() || cache_.Holds(served()) ||
      cache_.WasLoaded(served()) || startup_.cached.has_value()) {
    return std::nullopt;
  }
  cache_.NoteAttempt(env_.now);
  CacheFile file = {served().build, UpdateForCache(), override_ends_.EndedIn(served())};
  file.update.info.held_before = guards_.snapshot_history().Summaries(env_.now);
  return file;
}

// The newest freshness proof also applies to the cache file, if that has the served records.
void MirrorCore::RecordFreshnessProof() {
  if (!MayCacheServed() || !cache_.Holds(served())) return;
  if (proofs_.served().proof == Proof::kUnknown && !guards_.is_holding()) return;
  GenerationInfo info = DescribeServed();
  info.claim.revision = info.revision;
  info.revision = cache_.revision();
  Emit(effect::RecordFreshnessProof{std::move(info)});
}

void MirrorCore::OnWritten(uint64_t build, uint64_t revision) {
  cache_.NoteWritten(build, revision);
  if (!cache_.Holds(served())) return;
  RecordFreshnessProof();
  // Its content may have passed probation while it was being written.
  if (ServesGoodRecords()) Emit(effect::MarkCacheGood{revision});
}

void MirrorCore::OnCacheNeedsRepair() {
  cache_.NoteNeedsRepair();
  cache_.RequestWrite();
}

void MirrorCore::OnWriteFailed() {
  cache_.NoteOutdated();
  if (state_ == State::kForgotten) cache_.NoteFailedRemoval();
}

}  // namespace holdfast::internal
