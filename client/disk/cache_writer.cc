#include "client/disk/cache_writer.h"

#include <algorithm>
#include <cerrno>
#include <cstdio>
#include <iterator>
#include <set>
#include <string>
#include <utility>

#include "base/atomic_file.h"
#include "client/disk/claim_file.h"
#include "client/disk/generation_file.h"
#include "client/disk/stored_claim.h"

namespace holdfast::internal {
namespace {

constexpr absl::Duration kClaimEvery = absl::Seconds(1);
// After a cache file, the next one waits this many times as long as the writing took.
constexpr int kFilePauseFactor = 20;
// The writing may have taken so long only because the process was suspended.
constexpr absl::Duration kFilePauseMax = absl::Minutes(1);
// Beyond this many writes in probation, only the newest of the further ones is remembered.
constexpr size_t kUnprovenMax = 1024;
// A cache file with fewer bytes of keys and values is rewritten, which costs hardly more than an
// append.
constexpr uint64_t kAppendableBytesMin = uint64_t{16} << 10;
// A new cache file is due when the change log and the journal exceed the size of the old one,
// divided by this. That bounds what a start has to read, and what the rewrites add to each change.
constexpr uint64_t kFileBytesPerLogByte = 4;
// It is also due at this size of the journal, which leaves room for the time of the writing.
constexpr uint64_t kJournalBytesDue = kRecordLogBytesMax / 2;
// A process that has written the cache within this time is probably going to write it again.
constexpr absl::Duration kRecentWrite = absl::Seconds(2);
// A step is built in memory.
constexpr uint64_t kStepBytesMax = uint64_t{64} << 20;

absl::Status WritePostponed() {
  return absl::AbortedError("the write of the disk cache is postponed");
}

}  // namespace

CacheWriter::CacheWriter(const LastGood::Options* options, ProbationRecord* probation,
                         Journal* journal)
    : options_(*options), probation_(*probation), journal_(*journal) {
  const CacheFiles files = ListCacheFiles(place_.dir, place_.stem).value_or(CacheFiles());
  if (!files.generations.empty()) seen_.number = files.generations.front().number;
}

CacheWriter::~CacheWriter() {
  if (getpid() == pid_ && pending_claim_.has_value()) WriteClaim(*pending_claim_).IgnoreError();
}

absl::Duration CacheWriter::Now() const {
  return absl::Nanoseconds(options_.surroundings.clock->Sample().boot_ns);
}

absl::Status CacheWriter::Step(std::string_view name) const {
  const int error = options_.before_step ? options_.before_step(name) : 0;
  return error == 0 ? absl::OkStatus() : DiskError(name, place_.dir, error);
}

void CacheWriter::Hold(const Mine& mine, bool is_unproven) {
  held_ = mine;
  last_held_ = mine.id;
  store_ = mine.store;
  pending_claim_.reset();
  next_claim_at_ = -absl::InfiniteDuration();
  if (!is_unproven) return;
  if (unproven_.size() == kUnprovenMax) unproven_.pop_back();
  unproven_.push_back(mine);
}

void CacheWriter::NoteLoaded(const Loaded& loaded) {
  const CachedId id = {loaded.generation, loaded.step, loaded.digest};
  retention_.NoteIntact(id.number);
  Hold({id, loaded.info.store, loaded.info.revision}, !loaded.good);
  if (loaded.has_journal) held_.reset();
  if (!loaded.passed_over.empty()) return;
  seen_ = id;
  knows_step_ = true;
}

void CacheWriter::Forget() {
  held_.reset();
  unproven_.clear();
  retention_.Reset();
  if (tip_.Refresh().ok()) skipped_file_ = tip_.name().number;  // Its removal may fail.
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

absl::Status CacheWriter::Look(bool quickly) {
  if (absl::Status status = quickly ? tip_.RefreshQuickly() : tip_.Refresh(); !status.ok())
    return status;
  const CachedId id = tip_.id();
  const bool has_moved = std::exchange(knows_step_, true) ? seen_ != id : seen_.number != id.number;
  seen_ = id;
  if (has_moved && id != last_held_ && tip_.file().has_value()) turn_.NoteProgress();
  return absl::OkStatus();
}

// A freshness proof from after the tip was written would include the tip's revision. If there is
// one, the store has therefore lost that revision, and the tip has to be replaced.
bool CacheWriter::IsBehindTip(const GenerationInfo& info) const {
  if (!tip_.file().has_value() || info.claim.proof != Proof::kProven) return false;
  const CachedStep& tip = tip_.log().newest();
  return tip_.file()->header.store == info.store &&
         tip.revision > std::max(info.revision, info.received_revision) &&
         WasWrittenAfter(tip.claim, info.claim, options_.surroundings);
}

// Returns true if another process has already written these records.
bool CacheWriter::TipHolds(const GenerationInfo& info, const WriteHints& hints) {
  if (!tip_.file().has_value() || tip_.id() == last_held_ || tip_.name().number == skipped_file_)
    return false;
  // The writer of a step may have ended before its fsync.
  return hints.digest == seen_.digest && tip_.file()->header.store == info.store &&
         tip_.log().health().ok() &&
         (tip_.log().newest().revision == info.revision || IsBehindTip(info)) &&
         (seen_.step == 0 || tip_.log().Sync().ok());
}

bool CacheWriter::LeavesWriteToOthers(bool has_lock, const WriteHints& hints) {
  if (!has_lock) turn_.WatchParts(tip_.parts());
  if (!turn_.AreOthersActive()) return false;
  const bool has_other_data = tip_.file().has_value() && seen_.digest != last_held_.digest;
  if (hints.urgency != Urgency::kLastChance) return !has_lock || has_other_data;
  // Each worker that exits would otherwise write a large file, to gain a second of changes.
  return has_other_data && !hints.is_journaled && tip_.file()->bytes >= kAppendableBytesMin &&
         SinceWritten(tip_.log().newest().claim, options_.surroundings, options_.max_clock_slow) <
             kRecentWrite;
}

// Removes the temporary files of other writers, so that none of them can rename its file later.
// Returns Aborted if the tip has changed since the last look.
absl::Status CacheWriter::Fence(std::string_view own_part) {
  const CachedId expected = seen_;
  journal_.StopTrims();
  if (absl::Status status = Look(); !status.ok()) return status;
  if (seen_ != expected) return WritePostponed();
  for (const std::string& name : tip_.parts()) {
    const std::string path = place_.dir + "/" + name;
    if (path != own_part) unlink(path.c_str());
  }
  // One of those writers may have been faster, and a listing may miss a file that is being renamed.
  if (absl::Status status = Look(); !status.ok()) return status;
  return seen_ == expected ? absl::OkStatus() : WritePostponed();
}

absl::Status CacheWriter::Write(RecordScan records, const GenerationInfo& info, bool on_trial,
                                const WriteHints& hints) {
  FollowFork();
  StartOverIfRemoved();
  // Whatever comes of this write, the cached data is no longer what is served.
  pending_claim_.reset();
  held_.reset();
  probation_.NoteCached(std::nullopt).IgnoreError();
  store_ = info.store;
  const absl::StatusOr<Fd> lock = turn_.TryLock();
  if (absl::Status status = lock.ok() ? Look() : lock.status(); !status.ok()) return status;
  // Only a new cache file replaces a journal that this process may not read.
  if (hints.is_journaled && journal_.IsForbidden()) skipped_file_ = seen_.number;
  if (TipHolds(info, hints)) {
    const bool is_unproven = !tip_.IsGood();
    Hold({seen_, info.store, info.revision}, is_unproven);
    if (!is_unproven) return absl::OkStatus();
    return on_trial ? probation_.NoteCached(seen_.InProbationFile()) : MarkGood(info.revision);
  }
  if (IsBehindTip(info)) return absl::AlreadyExistsError("the disk cache has newer data");
  if (LeavesWriteToOthers(lock->valid(), hints)) return WritePostponed();
  const absl::Duration begun = Now();
  const bool may_write_file = begun >= next_file_at_ || hints.urgency != Urgency::kNormal;
  if (const auto record = EncodeStep(info, on_trial, hints, may_write_file)) {
    const CachedId id = {seen_.number, seen_.step + 1, *hints.digest};
    return AppendStep(*record, {id, info.store, info.revision}, on_trial);
  }
  if (!may_write_file) return WritePostponed();
  // Leftovers may take the space that the new file needs. Without the lock, the file of another
  // writer stays until this one is complete, so that two slow writers cannot undo each other's work
  // for ever.
  absl::Status status = lock->valid() ? Fence("") : absl::OkStatus();
  if (status.ok()) status = WriteFile(records, info, on_trial);
  next_file_at_ = Now() + std::min((Now() - begun) * kFilePauseFactor, kFilePauseMax);
  return status;
}

// Returns nullopt if the records need a new cache file, or if one is due.
std::optional<std::string> CacheWriter::EncodeStep(const GenerationInfo& info, bool on_trial,
                                                   const WriteHints& hints,
                                                   bool may_write_file) const {
  if (!tip_.file().has_value() || seen_.number == skipped_file_ || hints.changed == nullptr ||
      hints.changed->before() != seen_.digest || hints.digest != hints.changed->after()) {
    return std::nullopt;
  }
  const GenerationContent& file = *tip_.file();
  const ChangeLog& log = tip_.log();
  if (file.bytes < kAppendableBytesMin || file.header.store != info.store || !log.can_append() ||
      log.newest().revision > info.revision) {
    return std::nullopt;
  }
  // During the pause after a cache file, the log may grow to the size of the file.
  const uint64_t limit = file.file_bytes / (may_write_file ? kFileBytesPerLogByte : 1);
  const uint64_t journal_bytes = journal_.Bytes();
  const uint64_t used = log.bytes() + journal_bytes;
  if (used >= limit || (may_write_file && journal_bytes >= kJournalBytesDue)) return std::nullopt;
  const CachedStep step = {.id = {seen_.number, seen_.step + 1, *hints.digest},
                           .revision = info.revision,
                           .claim = StoreClaim(info.claim, options_.surroundings),
                           .held_before = info.held_before};
  return log.Encode(step, !on_trial, *hints.changed, hints.find,
                    std::min(limit - used, kStepBytesMax));
}

absl::Status CacheWriter::AppendStep(std::string_view record, const Mine& mine, bool on_trial) {
  // Whoever finds the step must also find that it is in probation.
  absl::Status status =
      on_trial ? probation_.NoteCached(mine.id.InProbationFile()) : absl::OkStatus();
  if (status.ok()) status = Step("append");
  if (status.ok()) status = tip_.log().Append(record);
  if (!status.ok()) return status;
  last_held_ = seen_ = mine.id;
  status = Step("sync log");
  if (status.ok()) status = tip_.log().Sync();
  // After a failed fsync, the kernel may have dropped the pages that later steps would build on.
  if (!status.ok()) skipped_file_ = mine.id.number;
  // This fails if another process was faster. If none was, no cache file that lacks the step can
  // replace it later.
  if (status.ok()) status = Fence("");
  if (status.ok()) Hold(mine, on_trial);
  return status;
}

absl::Status CacheWriter::WriteFile(RecordScan records, const GenerationInfo& info, bool on_trial) {
  const GenerationName name{.stem = place_.stem, .number = seen_.number + 1, .good = !on_trial};
  const GenerationHeader header{.number = name.number,
                                .store = info.store,
                                .revision = info.revision,
                                .prefix = options_.prefix,
                                .claim = StoreClaim(info.claim, options_.surroundings),
                                .held_before = info.held_before};
  base::AtomicFileOptions file_options = LibraryFileOptions();
  file_options.before_step = options_.before_step;
  auto file = base::AtomicFile::Create(UniqueName(place_.PathOf("part")), std::move(file_options));
  if (!file.ok()) return file.status();
  GiveToService(file->fd(), place_.PathOf(name));
  const auto content = WriteGeneration(header, records, *file);
  if (!content.ok()) return content.status();
  const Mine mine{{name.number, 0, content->digest}, info.store, info.revision};
  absl::Status status = file->Sync();
  if (status.ok()) status = Fence(file->temporary());
  // Whoever finds the file must also find that it is in probation.
  if (status.ok() && on_trial) status = probation_.NoteCached(mine.id.InProbationFile());
  if (!status.ok()) return status;
  status = file->Commit(place_.PathOf(name));
  // The file may have its name even after an error.
  if (!absl::IsAborted(status)) last_held_ = mine.id;
  if (!status.ok()) return status;
  Hold(mine, on_trial);
  Tidy(mine);
  return absl::OkStatus();
}

void CacheWriter::Tidy(const Mine& written) {
  skipped_file_ = 0;
  retention_.NoteIntact(written.id.number);
  const auto is_newest = [&] {
    return Look().ok() && seen_.number == written.id.number && Step("trim").ok();
  };
  // If this fails, the next file tries again.
  journal_.Trim({written.id.digest, written.store, written.revision}, is_newest).IgnoreError();
  std::set<uint64_t> in_probation;
  for (const Mine& mine : unproven_) in_probation.insert(mine.id.number);
  retention_.Prune(in_probation);
}

absl::Status CacheWriter::NoteClaim(const GenerationInfo& info) {
  FollowFork();
  if (!held_.has_value() || info.store != held_->store || info.revision != held_->revision)
    return absl::OkStatus();
  if (Now() < next_claim_at_) {
    pending_claim_ = info;
    return absl::OkStatus();
  }
  pending_claim_.reset();
  next_claim_at_ = Now() + kClaimEvery;
  const Mine held = *held_;
  const absl::Status status = WriteClaim(info);
  if (!NeedsRepair(held, info.is_journaled)) return status;
  return absl::DataLossError("the disk cache has to be written again");
}

bool CacheWriter::NeedsRepair(const Mine& held, bool is_journaled) {
  if (!tip_.file().has_value() || tip_.file()->header.store != held.store) return false;
  if (is_journaled && journal_.IsForbidden()) return true;
  // A process that lags and has no proof may have written older data, which would lose a
  // revocation.
  if (seen_.digest != held.id.digest)
    return is_journaled && tip_.log().newest().revision < held.revision;
  // No mark could be read behind a truncated record.
  return !tip_.log().can_append() && !tip_.IsGood();
}

// The claim applies to the tip if that has the same records, whichever process wrote it.
absl::Status CacheWriter::WriteClaim(const GenerationInfo& info) {
  const std::optional<SideRecord> known = ReadClaimFile(place_);
  const bool names_later_file = known.has_value() && known->generation.number > seen_.number;
  if (absl::Status status = Look(/*quickly=*/!names_later_file); !status.ok()) return status;
  if (!held_.has_value() || !tip_.file().has_value() || seen_.digest != held_->id.digest ||
      tip_.file()->header.store != held_->store) {
    return absl::OkStatus();
  }
  const Surroundings& machine = options_.surroundings;
  const SideRecord side{.generation = seen_.InClaimFile(),
                        .claim = StoreClaim(info.claim, machine)};
  if (known.has_value() && known->generation == side.generation &&
      known->claim.claim.superseded == info.claim.superseded) {
    const double slow = options_.max_clock_slow;
    const Claim own = ClaimNow(side.claim, machine, slow, absl::InfinitePast());
    const Claim other = ClaimNow(known->claim, machine, slow, absl::InfinitePast());
    if (&Better(own, other, machine.clock->Sample(), slow) == &other) return absl::OkStatus();
  }
  const absl::Status status = Step("claim");
  return status.ok() ? WriteClaimFile(place_, side) : status;
}

absl::Status CacheWriter::MarkGood(const Mine& mine) {
  GenerationName name{.stem = place_.stem, .number = mine.id.number};
  const std::string from = place_.PathOf(name);
  name.good = true;
  if (absl::Status status = Step("mark"); !status.ok()) return status;
  if (mine.id.step != 0) {
    auto file = ReadGenerationOutline(from);
    if (absl::IsNotFound(file.status())) file = ReadGenerationOutline(place_.PathOf(name));
    if (absl::IsNotFound(file.status())) return absl::OkStatus();
    return file.ok() ? ChangeLog(from, *file).MarkGood(mine.id) : file.status();
  }
  if (rename(from.c_str(), place_.PathOf(name).c_str()) == 0) return SyncDirectory(place_.dir);
  // It was pruned, or marked by another process.
  return errno == ENOENT ? absl::OkStatus() : DiskError("rename", from, errno);
}

absl::Status CacheWriter::MarkGood(uint64_t revision) {
  probation_.EndDecision(revision);
  const auto has_passed = [&](const Mine& mine) {
    return mine.store == store_ && mine.revision <= revision;
  };
  for (auto mine = unproven_.begin(); mine != unproven_.end(); ++mine) {
    if (!has_passed(*mine)) continue;
    // A start needs only the newest good step of a change log.
    const auto next = std::next(mine);
    const bool is_replaced = mine->id.step != 0 && next != unproven_.end() &&
                             next->id.number == mine->id.number && has_passed(*next);
    absl::Status status = is_replaced ? absl::OkStatus() : MarkGood(*mine);
    if (status.ok()) status = probation_.ForgetCached(mine->id.InProbationFile());
    if (!status.ok()) return status;
  }
  std::erase_if(unproven_, has_passed);
  return absl::OkStatus();
}

}  // namespace holdfast::internal
