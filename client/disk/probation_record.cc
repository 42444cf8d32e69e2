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

absl::Status ProbationRecord::NoteRollout(const RolloutMark& mark) {
  const absl::MutexLock lock(&mutex_);
  Trial trial = trial_;
  trial.rollout = mark;
  return Set(std::move(trial));
}

void ProbationRecord::NoteSeen(const StorePosition& seen) {
  const absl::MutexLock lock(&mutex_);
  seen_ = seen;
}

void ProbationRecord::NoteHang(bool is_hanging) {
  const absl::MutexLock lock(&mutex_);
  is_hanging_ = is_hanging;
}

absl::Status ProbationRecord::NoteCached(const std::optional<TrialGeneration>& cached) {
  const absl::MutexLock lock(&mutex_);
  if (is_hanging_) return absl::OkStatus();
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

std::vector<DeadTrial> ProbationRecord::Crashes() const {
  std::vector<DeadTrial> all = ReadDeadTrials(place_.dir, place_.stem, /*tidy=*/true);
  for (DeadTrial& dead : all) {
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

void ProbationRecord::RemoveFileIfEmpty() {
  const absl::MutexLock lock(&mutex_);
  if (trial_.empty()) file_.reset();
}

}  // namespace holdfast::internal
