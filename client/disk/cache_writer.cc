#include "client/disk/cache_writer.h"

#include <algorithm>
#include <cerrno>
#include <cstdio>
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
// Beyond this many writes in probation, only the newest of the further ones is remembered.
constexpr size_t kUnprovenMax = 1024;

absl::Status WritePostponed() {
  return absl::AbortedError("the write of the disk cache is postponed");
}

}  // namespace

CacheWriter::CacheWriter(const LastGood::Options* options, ProbationRecord* probation,
                         Journal* journal)
    : options_(*options), probation_(*probation), journal_(*journal) {
  if (tip_.Refresh().ok()) seen_ = tip_.id();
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

void CacheWriter::NoteLoaded(const Loaded& loaded, const TrialGeneration& id) {
  retention_.NoteIntact(id.number);
  Hold({id, loaded.info.store, loaded.info.revision}, !loaded.good);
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

absl::Status CacheWriter::Look() {
  if (absl::Status status = tip_.Refresh(); !status.ok()) return status;
  const TrialGeneration id = tip_.id();
  if (std::exchange(seen_, id) != id && id != last_held_ && tip_.file().has_value())
    turn_.NoteProgress();
  return absl::OkStatus();
}

// A freshness proof from after the tip was written would include the tip's revision. If there is
// one, the store has therefore lost that revision, and the tip has to be replaced.
bool CacheWriter::IsBehindTip(const GenerationInfo& info) const {
  if (!tip_.file().has_value() || info.claim.proof != Proof::kProven) return false;
  const GenerationHeader& tip = tip_.file()->header;
  return tip.store == info.store &&
         tip.revision > std::max(info.revision, info.received_revision) &&
         WasWrittenAfter(tip.claim, info.claim, options_.surroundings);
}

// Returns true if another process has already written these records.
bool CacheWriter::TipHolds(const GenerationInfo& info, const WriteHints& hints) const {
  if (!tip_.file().has_value() || tip_.id() == last_held_ || tip_.name().number == skipped_file_)
    return false;
  const GenerationHeader& tip = tip_.file()->header;
  return hints.digest == tip_.id().digest && tip.store == info.store &&
         (tip.revision == info.revision || IsBehindTip(info));
}

// Removes the temporary files of other writers, so that none of them can rename its file later.
// Returns Aborted if the tip has changed since the last look.
absl::Status CacheWriter::Fence(std::string_view own_part) {
  const TrialGeneration expected = seen_;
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
  if (TipHolds(info, hints)) {
    const bool is_unproven = !tip_.name().good;
    Hold({seen_, info.store, info.revision}, is_unproven);
    if (!is_unproven) return absl::OkStatus();
    return on_trial ? probation_.NoteCached(seen_) : MarkGood(info.revision);
  }
  if (IsBehindTip(info)) return absl::AlreadyExistsError("the disk cache has newer data");
  if (!lock->valid()) turn_.WatchParts(tip_.parts());
  const bool is_contested = !lock->valid() || (tip_.file().has_value() && seen_ != last_held_);
  if (is_contested && turn_.AreOthersActive() && hints.urgency != Urgency::kLastChance)
    return WritePostponed();
  const absl::Duration begun = Now();
  if (begun < next_file_at_ && hints.urgency == Urgency::kNormal) return WritePostponed();
  // Leftovers may take the space that the new file needs. Without the lock, the file of another
  // writer stays until this one is complete, so that two slow writers cannot undo each other's work
  // for ever.
  absl::Status status = lock->valid() ? Fence("") : absl::OkStatus();
  if (status.ok()) status = WriteFile(records, info, on_trial);
  next_file_at_ = Now() + (Now() - begun) * kFilePauseFactor;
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
  const auto content = WriteGeneration(header, records, *file);
  if (!content.ok()) return content.status();
  const Mine mine{{name.number, content->digest}, info.store, info.revision};
  absl::Status status = file->Sync();
  if (status.ok()) status = Fence(file->temporary());
  // Whoever finds the file must also find that it is in probation.
  if (status.ok() && on_trial) status = probation_.NoteCached(mine.id);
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
  return WriteClaim(info);
}

// The claim applies to the tip if that has the same records, whichever process wrote it.
absl::Status CacheWriter::WriteClaim(const GenerationInfo& info) {
  if (absl::Status status = Look(); !status.ok()) return status;
  if (!held_.has_value() || !tip_.file().has_value() || seen_.digest != held_->id.digest ||
      tip_.file()->header.store != held_->store) {
    return absl::OkStatus();
  }
  const Surroundings& machine = options_.surroundings;
  const SideRecord side{.generation = seen_, .claim = StoreClaim(info.claim, machine)};
  const std::optional<SideRecord> known = ReadClaimFile(place_);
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
  if (rename(from.c_str(), place_.PathOf(name).c_str()) == 0) return SyncDirectory(place_.dir);
  // It was pruned, or marked by another process.
  return errno == ENOENT ? absl::OkStatus() : DiskError("rename", from, errno);
}

absl::Status CacheWriter::MarkGood(uint64_t revision) {
  probation_.EndDecision(revision);
  const auto has_passed = [&](const Mine& mine) {
    return mine.store == store_ && mine.revision <= revision;
  };
  for (const Mine& mine : unproven_) {
    if (!has_passed(mine)) continue;
    absl::Status status = MarkGood(mine);
    if (status.ok()) status = probation_.ForgetCached(mine.id);
    if (!status.ok()) return status;
  }
  std::erase_if(unproven_, has_passed);
  return absl::OkStatus();
}

}  // namespace holdfast::internal
