// The part of CacheWriter that saves data.
#include "client/disk/cache_writer.h"

#include <algorithm>
#include <memory>
#include <set>
#include <string>

#include "base/atomic_file.h"
#include "client/disk/generation_file.h"
#include "client/disk/record_log.h"
#include "client/disk/stored_claim.h"

namespace holdfast::internal {
namespace {

// After a cache file, the next one waits this many times as long as the writing took.
constexpr int kFilePauseFactor = 20;
// The writing may have taken so long only because the process was suspended.
constexpr absl::Duration kFilePauseMax = absl::Minutes(1);
// A cache file with fewer bytes of keys and values is rewritten, which costs hardly more than an
// append. That does not apply to changes that the log has anyway.
constexpr uint64_t kAppendableBytesMin = uint64_t{16} << 10;
// A new cache file is due when the log exceeds the size of the old one, divided by this. That
// bounds what a start has to read, and what the rewrites add to each change.
constexpr uint64_t kFileBytesPerLogByte = 4;
// The log of a prefix with revocations may always grow to this size.
constexpr uint64_t kRevocationLogBytesMin = uint64_t{256} << 10;
// A step is built in memory.
constexpr uint64_t kStepBytesMax = uint64_t{64} << 20;
// Once this many logs continue one cache file, the failure to write the next one is reported.
constexpr size_t kLogsWithoutFileMax = 4;

absl::Status WritePostponed() {
  return absl::AbortedError("the write of the disk cache is postponed");
}

absl::Status CacheIsNewer() { return absl::AlreadyExistsError("the disk cache has newer data"); }

// Returns by how much `log`, which continues `file`, may grow before a new cache file is due.
uint64_t RoomInLog(const ChangeLog& log, const GenerationContent& file, bool may_revoke,
                   bool is_pause) {
  // During the pause after a cache file, the log may grow to the size of the file.
  uint64_t limit = file.file_bytes / (is_pause ? 1 : kFileBytesPerLogByte);
  if (may_revoke) limit = std::max(limit, kRevocationLogBytesMin);
  // If the file of this log is being written or has failed, the next attempt is soon.
  if (log.state().id.number != file.header.number) limit /= kFileBytesPerLogByte;
  return limit - std::min(limit, log.bytes());
}

}  // namespace

absl::Duration CacheWriter::Now() const {
  return absl::Nanoseconds(options_.surroundings.clock->Sample().boot_ns);
}

absl::Status CacheWriter::Step(std::string_view name) const {
  const int error = options_.before_step ? options_.before_step(name) : 0;
  return error == 0 ? absl::OkStatus() : DiskError(name, place_.dir, error);
}

std::optional<CachedState> CacheWriter::Newest() {
  const Lock lock(mutex_);
  if (!tip_.Refresh().ok() || tip_.log() == nullptr) return std::nullopt;
  own_sync_ = {tip_.log()->state().id.number, tip_.log()->synced_changes()};
  return *tip_.required();
}

absl::Status CacheWriter::TakeOver(const CachedData& old) {
  const CachedState& state = old.state;
  const auto scan = [&old](RecordVisitor visit) {
    bool goes_on = true;
    old.content.entries.ForEach([&](const EntryView& one) { goes_on = goes_on && visit(one); });
  };
  CacheUpdate update = {
      .info = {.store = state.store, .revision = state.revision},
      .digest = state.id.digest,
      .scan = scan,
      .on_trial = !state.is_good,
      .may_revoke = state.may_revoke,
      .withdrawals = {std::make_shared<WithdrawnKeys>(state.withdrawn),
                      std::make_shared<WithdrawnKeys>(state.enforced), state.withdrawn_until}};
  update.info.held_before = state.held_before;
  const ChangedKeys none;
  const CacheTip::Offer offer = {update, none, state.last_claim(),
                                 state.DatedFor(ChangedKeys::kNoRevision)};
  // Workers that start together would otherwise each write a copy.
  const absl::StatusOr<Fd> turn = turn_.TryLock();
  if (!turn.ok() || !turn->valid()) return turn.ok() ? WritePostponed() : turn.status();
  Lock lock(mutex_);
  const absl::StatusOr<Relation> relation = tip_.BeginLog(offer, /*may_reuse=*/false);
  if (relation != absl::StatusOr<Relation>(Relation::kSame)) return relation.status();
  absl::Status status = WriteFile(offer, lock);
  if (!status.ok()) tip_.RemoveUnusedLog(update);
  held_.reset();  // The process may start from other data.
  unproven_.clear();
  probation_.NoteCached(std::nullopt).IgnoreError();
  return status;
}

void CacheWriter::NoteLoaded(const Loaded& loaded) {
  if (loaded.has_old_format) {
    const Lock lock(mutex_);
    loaded_old_ = {.info = loaded.info, .digest = loaded.digest, .withdrawals = loaded.withdrawals};
    return;
  }
  retention_.NoteIntact(loaded.generation);
  const CachedId id = {loaded.generation, loaded.step, loaded.digest};
  Hold({id, loaded.info.store, loaded.info.revision, loaded.may_revoke}, !loaded.good);
  may_have_loaded_unsynced_ = true;
}

void CacheWriter::SyncLoaded() {
  if (!may_have_loaded_unsynced_.exchange(false)) return;
  Lock lock(mutex_);
  if (!tip_.Refresh().ok() || tip_.log() == nullptr) return;
  const std::vector<uint64_t> chain = tip_.chain();
  if (chain.size() == 1 && tip_.log()->synced_changes() >= tip_.log()->changes()) return;
  lock.unlock();
  absl::Status status;
  for (const uint64_t number : chain) status.Update(RecordLog(place_.PathOfLog(number)).Sync());
  lock.lock();
  // As in SyncLogs, a second fsync would prove nothing, so the next write makes a new file.
  if (!status.ok()) skipped_file_ = chain.back();
}

void CacheWriter::FollowFork() {
  if (std::exchange(pid_, getpid()) == getpid()) return;
  held_.reset();
  unproven_.clear();
  probation_.FollowFork();
}

// A cleanup job may have removed the files or the whole directory.
void CacheWriter::StartOverIfRemoved() {
  if (!turn_.IsLockFileRemoved()) return;
  retention_.Reset();
  unproven_.clear();
  MakeDirectories(place_.dir).IgnoreError();  // The write reports the error.
  probation_.WriteAgain();
}

CacheTip::Offer CacheWriter::OfferOf(const CacheUpdate& update) const {
  return {update, unwritten_, StoreClaim(update.info.claim, options_.surroundings)};
}

// Forgets the changed keys once the logs have reached the revision of `update`.
absl::StatusOr<CacheTip::Relation> CacheWriter::Settle(const CacheUpdate& update,
                                                       absl::StatusOr<Relation> relation) {
  if (relation.ok() && *relation != Relation::kUnrelated &&
      tip_.log()->state().revision >= update.info.revision) {
    unwritten_ = ChangedKeys(update.digest, update.info.revision);
  }
  return relation;
}

// A log that does not continue the one before makes the cache unusable until its file is written.
absl::StatusOr<CacheTip::Relation> CacheWriter::AppendOrBegin(const CacheUpdate& update) {
  if (absl::Status status = Step("append"); !status.ok()) return status;
  const CacheTip::Offer offer = OfferOf(update);
  absl::StatusOr<Relation> relation = tip_.Append(offer, kStepBytesMax);
  if (relation.ok() && *relation == Relation::kUnrelated) {
    relation = tip_.BeginLog(offer, /*may_reuse=*/false);
    // The base may be that of another process, without the withdrawals of this one.
    if (relation.ok()) relation = tip_.Append(offer, kStepBytesMax);
  }
  return Settle(update, std::move(relation));
}

// If one of these is true, an update only has a later revision, which is not worth the cache.
bool CacheWriter::TipHasRecordsOf(const CacheUpdate& update) const {
  const ChangeLog* const log = tip_.log();
  return log != nullptr && tip_.required()->id.digest == update.digest &&
         log->state().id.digest == update.digest && log->state().store == update.info.store &&
         !log->LacksWithdrawalsOf(update);
}

bool CacheWriter::OldFormatHasRecordsOf(const CacheUpdate& update) const {
  const auto is_known = [](const auto& keys, const auto& loaded) {
    return !keys || keys == loaded;
  };
  return loaded_old_.has_value() && loaded_old_->digest == update.digest &&
         loaded_old_->info.store == update.info.store &&
         update.withdrawals.until <= loaded_old_->withdrawals.until &&
         is_known(update.withdrawals.withdrawn, loaded_old_->withdrawals.withdrawn) &&
         is_known(update.withdrawals.enforced, loaded_old_->withdrawals.enforced);
}

absl::Status CacheWriter::RemoveFiles() {
  absl::Status status = RemoveGenerations(place_.dir, place_.stem);
  if (!status.ok()) tip_.RemoveLogs();
  return status;
}

// Frees the space of a cache that no start can use. The newest log stays, because it keeps a
// process that lags behind from writing older data.
void CacheWriter::RemoveUnusableFiles(Lock& lock) {
  const uint64_t newest_log = tip_.log() != nullptr ? tip_.log()->state().id.number : 0;
  lock.unlock();
  RemoveGenerations(place_.dir, place_.stem, newest_log).IgnoreError();
}

absl::Status CacheWriter::NoteChange(CacheUpdate update) {
  Lock lock(mutex_);
  unwritten_.Extend(std::exchange(update.changed, {}));
  noted_ = std::move(update);
  absl::Status status = AppendOrBegin(*noted_).status();
  // The cache may no longer be that of the old format once other data was served.
  if (!OldFormatHasRecordsOf(*noted_)) loaded_old_.reset();
  if (status.ok()) return status;
  const bool is_cached =
      (tip_.Refresh().ok() && TipHasRecordsOf(*noted_)) || loaded_old_.has_value();
  const bool has_new_withdrawals = !is_cached && noted_->withdrawals.until > noted_->info.revision;
  // Even if the cache has these records, a process that lags behind could log a key that has been
  // deleted again.
  const bool has_floor = floors_.Raise(*noted_, has_new_withdrawals);
  if (is_cached) return absl::OkStatus();
  // A log that this process may not write would be in the way for good.
  if (has_floor && !absl::IsPermissionDenied(status)) {
    RemoveUnusableFiles(lock);
  } else {
    RemoveFiles().IgnoreError();
    if (!has_floor) floors_.Raise(*noted_, has_new_withdrawals);
  }
  return status;
}

absl::Status CacheWriter::RemoveAll() {
  held_.reset();
  unproven_.clear();
  retention_.Reset();
  const Lock lock(mutex_);
  noted_.reset();
  unwritten_ = {};
  tip_.Refresh().IgnoreError();
  return RemoveFiles();
}

// Root may have left a log that this process may not read.
absl::StatusOr<CacheFiles> CacheWriter::Look() {
  absl::StatusOr<CacheFiles> files = tip_.List();
  if (!absl::IsPermissionDenied(files.status())) return files;
  tip_.RemoveLogs();
  return tip_.List();
}

// Returns the outline of the cache file from which the logs lead to the newest data.
std::optional<GenerationContent> CacheWriter::FileOfTip(const CacheFiles& files) const {
  const uint64_t number = files.NewestNumber();
  if (tip_.log() == nullptr || !std::ranges::contains(tip_.chain(), number) ||
      (skipped_file_ >= number && std::ranges::contains(tip_.chain(), skipped_file_))) {
    return std::nullopt;
  }
  GenerationName name = files.generations.front();
  absl::StatusOr<GenerationContent> file = ReadGenerationOutline(place_.PathOf(name));
  // Its probation may have ended in between.
  if (absl::IsNotFound(file.status()) && !std::exchange(name.good, true))
    file = ReadGenerationOutline(place_.PathOf(name));
  if (!file.ok() || file->header.prefix != options_.prefix || file->header.number != number)
    return std::nullopt;
  // Its log may have been removed and begun again while it was being written.
  const auto is_base = [&](const ChangeLog& log) {
    return log.HasBase(file->header.store, file->digest);
  };
  if (tip_.log()->state().id.number == number) {
    if (!is_base(*tip_.log())) return std::nullopt;
  } else if (const auto log = ChangeLog::Open(place_, number); !log.ok() || !is_base(*log)) {
    return std::nullopt;
  }
  return *std::move(file);
}

bool CacheWriter::HasAnotherJustWritten() const {
  const ChangeLog& log = *tip_.log();
  const absl::Duration since = Now() - absl::Nanoseconds(log.synced_at_ns());
  return own_sync_.has_value() &&
         *own_sync_ != std::pair(log.state().id.number, log.synced_changes()) &&
         since >= absl::ZeroDuration() && since < kSharedWriteEvery;
}

absl::Status CacheWriter::Write(CacheUpdate update, Urgency urgency) {
  FollowFork();
  StartOverIfRemoved();
  // Whatever comes of this write, the cached data is no longer what is served.
  pending_claim_.reset();
  held_.reset();
  probation_.NoteCached(std::nullopt).IgnoreError();
  store_ = update.info.store;
  Lock lock(mutex_);
  const bool is_replaced = noted_.has_value() && (noted_->digest != update.digest ||
                                                  noted_->info.store != update.info.store);
  if (is_replaced) {
    std::vector<SnapshotSummary> held_before = std::move(update.info.held_before);
    update = *noted_;
    update.info.held_before = std::move(held_before);
  } else if (noted_.has_value()) {
    update.withdrawals = noted_->withdrawals;
  } else {
    unwritten_.Extend(std::exchange(update.changed, {}));
  }
  const absl::Status status = Save(update, urgency, lock);
  if (lock.owns_lock()) lock.unlock();
  if (is_replaced) held_.reset();  // The caller's claims are for its own data.
  if (!status.ok()) return status;
  WriteClaimIfBetter(update.info, urgency);
  RemoveFloors(update.info);
  RemoveOldFormat();
  return status;
}

absl::Status CacheWriter::Save(const CacheUpdate& update, Urgency urgency, Lock& lock) {
  const absl::StatusOr<CacheFiles> files = Look();
  if (!files.ok()) return files.status();
  may_have_old_format_ = files->HasOldFormat();
  floors_.NoteSeen(*files, Now());
  const absl::StatusOr<Relation> relation =
      update.may_revoke ? AppendOrBegin(update) : tip_.RelationTo(OfferOf(update));
  const std::optional<GenerationContent> file = FileOfTip(*files);
  const ChangeLog* const log = tip_.log();
  const uint64_t number = files->NewestNumber();
  if (!relation.ok()) {
    if (!file.has_value() || !TipHasRecordsOf(update)) return relation.status();
    // On a full disk, the claims can still be renewed in place.
    const Mine mine = {log->state().id, update.info.store, update.info.revision, update.may_revoke};
    const absl::Status status = SyncLogs(update, number, lock);
    if (status.ok()) Hold(mine, false);
    return status;
  }
  if (*relation == Relation::kNewer) {
    // In a busy prefix, every process may find another one ahead of it.
    const bool syncs = file.has_value() && update.may_revoke && !HasAnotherJustWritten();
    const absl::Status status = syncs ? SyncLogs(update, number, lock) : absl::OkStatus();
    return status.ok() || absl::IsAborted(status) ? CacheIsNewer() : status;
  }
  const bool is_same = file.has_value() && *relation == Relation::kSame;
  const bool is_saved = is_same && log->synced_changes() >= log->changes();
  if (file.has_value() && !is_saved && urgency == Urgency::kNormal && HasAnotherJustWritten()) {
    turn_.NoteWait();
    return WritePostponed();
  }
  const bool is_pause = urgency == Urgency::kNormal && Now() < next_file_at_;
  const uint64_t room = file.has_value() ? RoomInLog(*log, *file, update.may_revoke, is_pause) : 0;
  // Revocations are appended whatever the room is, so their file is due once there is none.
  const bool is_file_due = update.may_revoke && room == 0 && urgency == Urgency::kNormal;
  const bool takes_step = room > 0 && *relation == Relation::kOneStepBefore && file.has_value() &&
                          file->bytes >= kAppendableBytesMin;
  if (takes_step || (is_same && !is_file_due)) {
    const absl::Status status = AppendAndSync(update, number, std::min(room, kStepBytesMax), lock);
    if (!absl::IsOutOfRange(status)) return status;
  }
  if (is_pause && !update.may_revoke) return WritePostponed();
  const absl::Status status = SaveAsFile(update, *files, urgency, lock);
  if (status.ok() || absl::IsAlreadyExists(status)) return status;
  // The logs may lead to the data without the new file.
  if (is_same && FileOfTip(*files).has_value()) {
    const bool keeps_failing =
        !absl::IsAborted(status) && tip_.chain().size() > kLogsWithoutFileMax;
    const absl::Status synced = AppendAndSync(update, number, 0, lock);
    return synced.ok() && keeps_failing ? status : synced;
  }
  if (absl::IsAborted(status)) return status;
  // With revocations, the files are unusable now, and take the space that the next one needs.
  const bool is_outdated = update.may_revoke && !OldFormatHasRecordsOf(update);
  is_outdated ? RemoveUnusableFiles(lock) : tip_.RemoveUnusedLog(update);
  return status;
}

absl::Status CacheWriter::SaveAsFile(const CacheUpdate& update, const CacheFiles& files,
                                     Urgency urgency, Lock& lock) {
  const absl::StatusOr<Fd> turn = turn_.TryLock();
  if (!turn.ok()) return turn.status();
  if (turn->valid()) {
    // Leftovers may take the space that the new file needs.
    for (const std::string& name : files.parts) unlink((place_.dir + "/" + name).c_str());
  } else if (urgency != Urgency::kLastChance && turn_.IsAnotherWriting(files.parts)) {
    return WritePostponed();
  }
  const absl::Duration begun = Now();
  const CacheTip::Offer offer = OfferOf(update);
  const uint64_t log = tip_.log() != nullptr ? tip_.log()->state().id.number : 0;
  const bool may_reuse = log > files.NewestNumber() && log != skipped_file_;
  const absl::StatusOr<Relation> relation = Settle(update, tip_.BeginLog(offer, may_reuse));
  if (!relation.ok()) return relation.status();
  if (*relation == Relation::kNewer) return CacheIsNewer();
  absl::Status status = WriteFile(offer, lock);
  next_file_at_ = Now() + std::min((Now() - begun) * kFilePauseFactor, kFilePauseMax);
  return status;
}

// `file` is the number of the cache file that the logs continue. Returns OutOfRange if the data
// needs a step of more than `bytes_max`.
absl::Status CacheWriter::AppendAndSync(const CacheUpdate& update, uint64_t file,
                                        uint64_t bytes_max, Lock& lock) {
  absl::Status status;
  if (tip_.RelationTo(OfferOf(update)) == Relation::kOneStepBefore) {
    // Whoever finds the step must also find that it is in probation.
    const TrialGeneration named = {tip_.log()->state().id.number, update.digest};
    if (update.on_trial) status = probation_.NoteCached(named);
    if (status.ok()) status = Step("append");
    if (!status.ok()) return status;
  }
  const absl::StatusOr<Relation> relation = Settle(update, tip_.Append(OfferOf(update), bytes_max));
  if (!relation.ok()) return relation.status();
  if (*relation == Relation::kUnrelated) return absl::OutOfRangeError("the step is too large");
  if (*relation == Relation::kNewer) return CacheIsNewer();
  const Mine mine = {tip_.log()->state().id, update.info.store, update.info.revision,
                     update.may_revoke};
  const bool is_unproven = !tip_.log()->state().is_good;
  if (status = SyncLogs(update, file, lock); !status.ok()) return status;
  lock.unlock();
  Hold(mine, is_unproven);
  if (!is_unproven) return absl::OkStatus();
  return update.on_trial ? probation_.NoteCached(mine.id.InProbationFile())
                         : MarkGood(update.info.revision);
}

// Syncs the logs that continue the cache file `file`, unless another process has done that.
absl::Status CacheWriter::SyncLogs(const CacheUpdate& update, uint64_t file, Lock& lock) {
  std::vector<uint64_t> chain = tip_.chain();
  if (!std::ranges::contains(chain, file)) return WritePostponed();
  std::erase_if(chain, [file](uint64_t number) { return number < file; });
  const uint32_t changes = tip_.log()->changes();
  const auto is_unsynced = [&](const ChangeLog* log) {
    return log != nullptr && log->state().id.number == chain.back() &&
           log->synced_changes() < changes;
  };
  // The writer of the file may have been killed before it could sync the directory.
  const bool may_lose_name = tip_.log()->synced_changes() == 0 && synced_file_ != file;
  if (is_unsynced(tip_.log()) || chain.size() > 1 || may_lose_name) {
    lock.unlock();
    absl::Status status = Step("sync log");
    for (const uint64_t number : chain) status.Update(RecordLog(place_.PathOfLog(number)).Sync());
    lock.lock();
    // After a failed fsync, the kernel may have dropped the pages that later steps would build on.
    if (!status.ok()) skipped_file_ = chain.back();
    if (status.ok()) status = tip_.Refresh();
    if (!status.ok()) return status;
    synced_file_ = file;
    if (is_unsynced(tip_.log())) {
      const int64_t now_ns = absl::ToInt64Nanoseconds(Now());
      tip_.log()->NoteSynced(changes, now_ns, update.info.held_before).IgnoreError();
    }
  }
  own_sync_ = {chain.back(), changes};
  return absl::OkStatus();
}

// Writes the cache file for the base of the newest log, to which every process can append
// meanwhile. After an error, `lock` is held again.
absl::Status CacheWriter::WriteFile(const CacheTip::Offer& offer, Lock& lock) {
  const CacheUpdate& update = offer.update;
  const CachedId id = {tip_.log()->state().id.number, 0, update.digest};
  const Mine mine = {id, update.info.store, update.info.revision, update.may_revoke};
  const bool is_good = !update.on_trial || tip_.log()->steps().front().is_good;
  lock.unlock();
  // Whoever finds the file must also find that it is in probation.
  absl::Status status = is_good ? absl::OkStatus() : probation_.NoteCached(id.InProbationFile());
  if (status.ok()) status = WriteRecords(offer, {place_.stem, id.number, is_good});
  if (!status.ok()) {
    lock.lock();
    return status;
  }
  own_sync_ = {mine.id.number, 0};
  synced_file_ = mine.id.number;
  Hold(mine, !is_good);
  skipped_file_ = 0;
  retention_.NoteIntact(mine.id.number);
  std::set<uint64_t> in_probation;
  for (const Mine& one : unproven_) in_probation.insert(one.id.number);
  retention_.Prune(in_probation);
  return absl::OkStatus();
}

absl::Status CacheWriter::WriteRecords(const CacheTip::Offer& offer, const GenerationName& name) {
  const GenerationInfo& info = offer.update.info;
  const GenerationHeader header{.number = name.number,
                                .store = info.store,
                                .revision = info.revision,
                                .prefix = options_.prefix,
                                .claim = offer.claim,
                                .held_before = info.held_before,
                                .needs_log = offer.update.may_revoke};
  base::AtomicFileOptions file_options = LibraryFileOptions();
  file_options.before_step = options_.before_step;
  auto file = base::AtomicFile::Create(place_.NewPathOfPart(), std::move(file_options));
  if (!file.ok()) return file.status();
  GiveToService(file->fd(), place_.PathOf(name));
  absl::Status status = WriteGeneration(header, offer.update.scan, *file).status();
  if (!status.ok()) return status;
  status = RecordLog(place_.PathOfLog(name.number)).Sync();
  if (!status.ok()) skipped_file_ = name.number;
  return status.ok() ? file->Commit(place_.PathOf(name)) : status;
}

}  // namespace holdfast::internal
