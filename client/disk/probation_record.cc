#include "client/disk/probation_record.h"

#include <unistd.h>

#include <cerrno>
#include <utility>

namespace holdfast::internal {

ProbationRecord::ProbationRecord(CachePlace place, std::function<WallReading()> wall)
    : place_(std::move(place)), wall_(std::move(wall)) {}

absl::Status ProbationRecord::EnsureFile() {
  if (file_ != nullptr && file_->OfThisProcess()) return absl::OkStatus();
  auto file = TrialFile::Create(place_.dir, place_.stem);
  if (!file.ok()) return file.status();
  file_ = *std::move(file);
  return absl::OkStatus();
}

absl::Status ProbationRecord::Set(Trial trial) {
  const bool is_spared = !trial.empty() && !crashed_decisions_.contains(decision_.revision);
  trial.decision = is_spared ? decision_.revision : 0;
  if (trial == trial_) return absl::OkStatus();
  absl::Status status = EnsureFile();
  if (status.ok()) status = file_->Note(trial, seen_, wall_().now);
  if (status.ok()) trial_ = std::move(trial);
  return status;
}

absl::Status ProbationRecord::CheckWritable() {
  const absl::MutexLock lock(&mutex_);
  return EnsureFile();
}

absl::Status ProbationRecord::NoteTrial(const std::vector<Suspect>& changes,
                                        const std::optional<protocol::RecordDigest>& set) {
  const absl::MutexLock lock(&mutex_);
  Trial trial{.changes = changes, .set = set};
  if (!trial.empty()) trial.generation = trial_.generation;
  trial.rollout = trial_.rollout;
  return Set(std::move(trial));
}

absl::Status ProbationRecord::NoteDecision(const Decision& decision) {
  const absl::MutexLock lock(&mutex_);
  decision_ = decision;
  // A process that catches up must not replace a later decision of another one.
  const Decision known = decision_file_.Read();
  const bool is_new =
      known.incarnation != decision.incarnation || known.revision < decision.revision;
  absl::Status status = is_new ? decision_file_.Write(decision) : absl::OkStatus();
  status.Update(Set(trial_));
  return status;
}

absl::Status ProbationRecord::NoteRollout(const RolloutMark& mark) {
  const absl::MutexLock lock(&mutex_);
  Trial trial = trial_;
  trial.rollout = mark;
  return Set(std::move(trial));
}

void ProbationRecord::NoteSeen(const Decision& seen) {
  const absl::MutexLock lock(&mutex_);
  seen_ = seen;
}

absl::Status ProbationRecord::NoteCached(const std::optional<TrialGeneration>& cached) {
  const absl::MutexLock lock(&mutex_);
  Trial trial = trial_;
  trial.generation = cached;
  return Set(std::move(trial));
}

absl::Status ProbationRecord::ForgetCached(const TrialGeneration& cached) {
  const absl::MutexLock lock(&mutex_);
  Trial trial = trial_;
  if (trial.generation == cached) trial.generation.reset();
  return Set(std::move(trial));
}

void ProbationRecord::ResumeDecision(const GenerationInfo& loaded) {
  const Decision decision = decision_file_.Read();
  if (decision.incarnation != loaded.store.incarnation || decision.revision > loaded.revision)
    return;
  const absl::MutexLock lock(&mutex_);
  decision_ = decision;
}

void ProbationRecord::EndDecision(uint64_t good_revision) {
  const absl::MutexLock lock(&mutex_);
  if (decision_.revision == 0 || decision_.revision > good_revision) return;
  decision_ = {};
  if (decision_file_.Read().revision <= good_revision) decision_file_.Remove();
  // The file then spares one more crash, until the next change of the trial rewrites it.
  Set(trial_).IgnoreError();
}

std::vector<DeadTrial> ProbationRecord::Crashes() {
  std::vector<DeadTrial> all = ReadDeadTrials(place_.dir, place_.stem, /*tidy=*/true);
  const absl::MutexLock lock(&mutex_);
  for (DeadTrial& dead : all) {
    crashed_decisions_.insert(dead.trial.decision);
    if (dead.found_at.has_value()) continue;
    dead.found_at = wall_().now;
    NoteFound(dead);
  }
  return all;
}

absl::Status ProbationRecord::ForgetCrashes() const {
  for (const DeadTrial& dead : ReadDeadTrials(place_.dir, place_.stem, /*tidy=*/true)) {
    if (unlink(dead.path.c_str()) != 0 && errno != ENOENT)
      return DiskError("remove", dead.path, errno);
  }
  return absl::OkStatus();
}

void ProbationRecord::FollowFork() {
  const absl::MutexLock lock(&mutex_);
  if (file_ == nullptr || file_->OfThisProcess()) return;
  file_.reset();
  trial_ = {};
}

void ProbationRecord::WriteAgain() {
  const absl::MutexLock lock(&mutex_);
  file_.reset();
  Set(std::exchange(trial_, {})).IgnoreError();
}

void ProbationRecord::RemoveFiles() {
  decision_file_.Remove();
  const absl::MutexLock lock(&mutex_);
  if (trial_.empty()) file_.reset();
}

}  // namespace holdfast::internal
