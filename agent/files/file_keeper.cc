#include "agent/files/file_keeper.h"

#include <algorithm>
#include <utility>

#include <fmt/format.h>

#include "base/log.h"
#include "base/strings.h"
#include "base/user_text.h"
#include "client/versions/version_store.h"
#include "protocol/file_check.h"

namespace holdfast::agent {
namespace {

FileDirectory::Files FilesOf(const MirrorSnapshot& records) {
  FileDirectory::Files files;
  files.reserve(records.size());
  records.Scan("", [&files](const EntryView& record) {
    files.push_back({record.key, record.value});
    return true;
  });
  return files;
}

}  // namespace

FileKeeper::FileKeeper(base::Runtime* runtime, const std::string& prefix, const FilesConfig& config,
                       std::function<void(const absl::Status&)> report)
    : runtime_(*runtime),
      prefix_(prefix),
      config_(config),
      directory_(config.directory, prefix, config.access),
      report_(std::move(report)) {
  // A program that starts once the agent is ready must not find half of a change.
  SetProblem(std::string(base::Message(directory_.CompleteInterruptedChange())));
  has_version_ = directory_.HasFiles();
  if (!config.check.empty()) CheckCopy::RemoveAbandoned();
  thread_.Start(runtime, "hf-files", [this] { Run(); });
}

FileKeeper::~FileKeeper() {
  {
    const std::lock_guard lock(mutex_);
    stopping_ = true;
  }
  changed_.SignalAll();
  thread_.Join();
}

absl::Status FileKeeper::Check(const MirrorSnapshot& records, bool is_control) {
  const FileDirectory::Files files = FilesOf(records);
  if (absl::Status status = directory_.CheckKeys(files); !status.ok()) return status;
  // Do not check data that equals the current files (Agent F2). A check may fail after a reboot in
  // an outage, for example without DNS.
  if (config_.check.empty() || (!is_control && directory_.Matches(files))) return absl::OkStatus();
  {
    const std::lock_guard lock(mutex_);
    ++checks_;
  }
  RemoveCheckedCopy();
  auto copy = CheckCopy::Write(prefix_, files, config_.access);
  absl::Status status =
      copy.ok() ? key_files::RunOnFiles({"the check of the files", config_.check,
                                         (*copy)->directory(), prefix_, config_.check_timeout})
                : absl::DeadlineExceededError(copy.status().message());
  const std::lock_guard lock(mutex_);
  // Any other copy is removed on return, after the mutex has been released.
  if (status.ok() && !paused_) checked_copy_.swap(*copy);
  --checks_;
  active_at_ = runtime_.Now();
  changed_.SignalAll();
  return status;
}

void FileKeeper::RemoveCheckedCopy() {
  std::unique_lock lock(mutex_);
  const std::unique_ptr<CheckCopy> copy = std::move(checked_copy_);
  lock.unlock();
}

void FileKeeper::SetData(const MirrorSnapshot& records, bool trial) {
  {
    const std::lock_guard lock(mutex_);
    is_new_ |= !desired_.has_value() || !internal::SameContent(desired_->records, records);
    desired_ = {records, trial};
    if (!is_new_) return;
    active_at_ = runtime_.Now();
  }
  changed_.SignalAll();
}

void FileKeeper::Resume() {
  const std::lock_guard lock(mutex_);
  paused_ = false;
  is_new_ = desired_.has_value();
  changed_.SignalAll();
}

void FileKeeper::Pause() {
  std::unique_lock lock(mutex_);
  // This waits for at most two updates: the one in progress, and the one that is pending now.
  changed_.Wait(&lock,
                [this, begun = updates_] { return paused_ || !is_new_ || updates_ != begun; });
  paused_ = true;
  changed_.SignalAll();
  changed_.Wait(&lock, [this] { return !working_; });
  written_.reset();  // Another agent may write the files until Resume.
  lock.unlock();
  RemoveCheckedCopy();  // The agent may be about to exit.
}

std::string FileKeeper::problem() const {
  const std::lock_guard lock(mutex_);
  const bool is_slow = problem_.empty() && runtime_.Now() - reloading_since_ > kSlowReload;
  return is_slow ? "the reload command has run for over " + absl::FormatDuration(kSlowReload)
                 : problem_;
}

bool FileKeeper::IsUpdating() const {
  const std::lock_guard lock(mutex_);
  return is_new_ || working_;
}

uint64_t FileKeeper::RevisionInUse(uint64_t served) const {
  const std::lock_guard lock(mutex_);
  return is_new_ || working_ ? std::min(served, finished_revision_) : served;
}

void FileKeeper::Run() {
  std::unique_lock lock(mutex_);
  bool has_failed = false;
  absl::Duration pause = kRetryPauseMin;
  for (absl::Duration inspect_at = runtime_.Now();;) {
    const auto has_work = [this] { return stopping_ || (is_new_ && !paused_); };
    if (paused_ || !desired_.has_value()) {
      changed_.Wait(&lock, has_work);
    } else {
      changed_.WaitFor(&lock, inspect_at - runtime_.Now(), has_work);
    }
    if (stopping_) return;
    if (paused_ || !desired_.has_value()) continue;
    const DesiredFiles desired = *desired_;
    const bool is_new = std::exchange(is_new_, false);
    working_ = true;
    updates_ += is_new ? 1 : 0;
    changed_.SignalAll();
    lock.unlock();
    if (is_new) restored_at_ = -absl::InfiniteDuration();
    if (is_new || runtime_.Now() >= inspect_at) {
      const absl::Status status =
          is_new || has_failed ? Update(desired) : RestoreIfModified(desired);
      SetProblem(std::string(base::Message(status)));
      pause = has_failed && !is_new ? std::min(2 * pause, kRetryPauseMax) : kRetryPauseMin;
      has_failed = !status.ok() && !absl::IsAborted(status);
      inspect_at = runtime_.Now() + (has_failed ? pause : inspect_every_);
      RemoveCheckedCopy();
    }
    lock.lock();
    working_ = false;
    finished_revision_ = desired.records.revision();
    changed_.SignalAll();
  }
}

void FileKeeper::SetProblem(const std::string& problem) {
  const std::lock_guard lock(mutex_);
  if (std::exchange(problem_, problem) == problem) return;
  if (problem.empty()) {
    LOG_INFO("files of {}: up to date again", base::EscapeForMessage(prefix_));
  } else {
    LOG_WARN("files of {}: {}", base::EscapeForMessage(prefix_), problem);
  }
}

// Restores the files if they differ from the mirror (Agent F5). Returns Aborted if the restoration
// is postponed.
absl::Status FileKeeper::RestoreIfModified(const DesiredFiles& desired) {
  constexpr int kInspectionShare = 100;
  const absl::Duration began = runtime_.Now();
  const bool matches = directory_.Matches(FilesOf(desired.records));
  inspect_every_ = std::max(kInspectEvery, (runtime_.Now() - began) * kInspectionShare);
  compared_at_ = runtime_.Now();
  if (matches) {
    directory_.RemoveLeftovers();
    return absl::OkStatus();
  }
  written_.reset();
  if (began - restored_at_ > 2 * kRestorePauseMax) restore_pause_ = absl::ZeroDuration();
  if (began < restored_at_ + restore_pause_) {
    return absl::AbortedError(
        fmt::format("something keeps changing them, so they are restored only every {}",
                    absl::FormatDuration(restore_pause_)));
  }
  LOG_WARN("files of {}: somebody has changed them, so they are restored",
           base::EscapeForMessage(prefix_));
  restored_at_ = began;
  restore_pause_ = std::clamp(2 * restore_pause_, kInspectEvery, kRestorePauseMax);
  return Update(desired);
}

absl::Status FileKeeper::Update(DesiredFiles desired) {
  const absl::Duration limit = runtime_.Now() + kReloadDelaysMax * config_.reload_delay;
  for (;;) {
    if (absl::Status status = WriteFiles(desired); !status.ok()) return status;
    has_version_ = true;
    const bool reloads = !config_.reload.empty() && directory_.IsReloadDue();
    std::optional<DesiredFiles> next = reloads ? AwaitQuietPeriod(limit) : std::nullopt;
    if (!next.has_value()) break;
    desired = *std::move(next);
  }
  absl::Status status = directory_.IsReloadDue() ? Reload() : absl::OkStatus();
  Report(status);
  return status;
}

std::optional<FileKeeper::DesiredFiles> FileKeeper::AwaitQuietPeriod(absl::Duration limit) {
  std::unique_lock lock(mutex_);
  while (!stopping_ && !paused_ && runtime_.Now() < limit) {
    if (std::exchange(is_new_, false)) {
      ++updates_;
      changed_.SignalAll();
      return desired_;
    }
    // A running check means that another change is about to arrive.
    const bool checks = checks_ > 0;
    const absl::Duration until =
        checks ? limit : std::min(limit, active_at_ + config_.reload_delay);
    if (runtime_.Now() >= until) break;
    changed_.WaitFor(&lock, until - runtime_.Now(),
                     [&] { return stopping_ || paused_ || is_new_ || checks != (checks_ > 0); });
  }
  return std::nullopt;
}

absl::StatusOr<bool> FileKeeper::UpdateDirectory(const MirrorSnapshot& records) {
  // A steady stream of changes leaves no time for inspections, so it has to include them.
  if (runtime_.Now() - compared_at_ > 2 * inspect_every_) written_.reset();
  const std::optional<FileDirectory::Files> written = written_.transform(FilesOf);
  absl::StatusOr<bool> changed =
      directory_.Update(FilesOf(records), written.has_value() ? &*written : nullptr);
  if (!written.has_value()) compared_at_ = runtime_.Now();
  written_ = changed.ok() ? std::optional(records) : std::nullopt;
  return changed;
}

absl::Status FileKeeper::WriteFiles(const DesiredFiles& desired) {
  const bool is_empty = desired.records.size() == 0;
  has_served_keys_ |= !is_empty;
  // Without its disk cache, the mirror has no guard against an empty store (Agent F3).
  if (!has_served_keys_ && directory_.HasFiles()) {
    return absl::FailedPreconditionError(
        "the prefix has no keys, so the files of the last run are kept: write the keys again, or "
        "delete the directory");
  }
  const absl::StatusOr<bool> changed = UpdateDirectory(desired.records);
  if (!changed.ok()) {
    // Report the failure only for a trial, which must not pass without having been tried. A full
    // disk must not revert a committed change.
    if (desired.trial) Report(changed.status());
    return changed.status();
  }
  if (!*changed) return absl::OkStatus();
  LOG_INFO("files of {}: {} now has revision {}{}", base::EscapeForMessage(prefix_),
           base::EscapeForMessage(config_.directory), desired.records.revision(),
           desired.trial ? ", with a change on trial" : "");
  if (is_empty)
    LOG_WARN("files of {}: the prefix has no keys, so there are no files",
             base::EscapeForMessage(prefix_));
  return absl::OkStatus();
}

// Reports the outcome of an update to the mirror (Agent F4).
void FileKeeper::Report(const absl::Status& health) {
  {
    const std::lock_guard lock(mutex_);
    if (is_new_ && !health.ok()) return;  // The mirror would blame its newer data.
  }
  report_(health);
}

absl::Status FileKeeper::Reload() {
  absl::Status status;
  if (!config_.reload.empty()) {
    const auto set_reloading_since = [this](absl::Duration since) {
      const std::lock_guard lock(mutex_);
      reloading_since_ = since;
    };
    set_reloading_since(runtime_.Now());
    status = key_files::RunOnFiles(
        {"the reload command", config_.reload, config_.directory, prefix_, config_.reload_timeout});
    set_reloading_since(absl::InfiniteDuration());
  }
  if (status.ok()) directory_.MarkReloaded();
  return status;
}

}  // namespace holdfast::agent
