#include "agent/files/file_keeper.h"

#include <algorithm>
#include <utility>

#include <fmt/format.h>

#include "base/log.h"
#include "base/strings.h"
#include "base/user_text.h"
#include "client/files/file_check.h"
#include "client/versions/version_store.h"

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
  thread_.Start(runtime, "hf-files", [this] { Run(); });
}

FileKeeper::~FileKeeper() {
  {
    const std::lock_guard lock(mutex_);
    stopping_ = true;
  }
  changed_.SignalAll();
  thread_.Join();
  RemoveCheckedCopy();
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
  const absl::StatusOr<std::string> copy = directory_.WriteCopy(files);
  absl::Status status = copy.ok() ? key_files::RunOnFiles({"the check of the files", config_.check,
                                                           *copy, prefix_, config_.check_timeout})
                                  : absl::DeadlineExceededError(copy.status().message());
  if (copy.ok() && !status.ok()) FileDirectory::Remove(*copy);
  const std::lock_guard lock(mutex_);
  if (status.ok()) checked_copy_ = *copy;
  --checks_;
  active_at_ = runtime_.Now();
  changed_.SignalAll();
  return status;
}

void FileKeeper::RemoveCheckedCopy() {
  std::unique_lock lock(mutex_);
  const std::string copy = std::exchange(checked_copy_, "");
  lock.unlock();
  if (!copy.empty()) FileDirectory::Remove(copy);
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
  is_new_ = desired_.has_value();  // Another agent may have written the files meanwhile.
  changed_.SignalAll();
}

void FileKeeper::Pause() {
  std::unique_lock lock(mutex_);
  // This waits for at most two updates: the one in progress, and the one that is pending now.
  changed_.Wait(&lock,
                [this, begun = updates_] { return paused_ || !is_new_ || updates_ != begun; });
  const bool was_active = !std::exchange(paused_, true);
  changed_.SignalAll();
  changed_.Wait(&lock, [this] { return !working_; });
  lock.unlock();
  // The agent may be about to exit. Its successor, if there is one, has not written anything yet.
  if (was_active) directory_.RetireOldVersions();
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
      changed_.WaitFor(&lock, std::min({inspect_at, retire_at_, cleanup_at_}) - runtime_.Now(),
                       has_work);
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
    if (runtime_.Now() >= cleanup_at_) {
      directory_.RemoveOldVersions();
      retire_at_ = cleanup_at_ = absl::InfiniteDuration();
    } else if (runtime_.Now() >= retire_at_) {
      directory_.RetireOldVersions();
      retire_at_ = absl::InfiniteDuration();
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
  if (matches) return absl::OkStatus();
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

absl::Status FileKeeper::WriteFiles(const DesiredFiles& desired) {
  const FileDirectory::Files files = FilesOf(desired.records);
  has_served_keys_ |= !files.empty();
  // Without its disk cache, the mirror has no guard against an empty store (Agent F3).
  if (!has_served_keys_ && directory_.HasFiles()) {
    return absl::FailedPreconditionError(
        "the prefix has no keys, so the files of the last run are kept: write the keys again, or "
        "delete the directory");
  }
  // After a failed sync, the files can look right without being on disk.
  has_current_settings_ = has_current_settings_ || directory_.AdoptSettings();
  const bool replaces = !has_current_settings_ || !directory_.Matches(files) ||
                        (replace_failed_ && directory_.IsReloadDue());
  // A steady stream of changes must not pile up old versions.
  if (replaces) directory_.RemoveOldVersions();
  absl::Status status =
      replaces ? directory_.Replace(files, /*reuse_files=*/!replace_failed_) : absl::OkStatus();
  // An earlier process may have left a version. A repeated reload must not postpone its removal.
  if (replaces || cleanup_at_ == absl::InfiniteDuration()) {
    const absl::Duration now = runtime_.Now();
    retire_at_ = now + kRetireAfter;
    cleanup_at_ = now + config_.keep_previous;
  }
  if (!replaces) return status;
  replace_failed_ = !status.ok();
  has_current_settings_ |= status.ok();
  if (!status.ok()) {
    // Report the failure only for a trial, which must not pass without having been tried. A full
    // disk must not revert a committed change.
    if (desired.trial) Report(status);
    return status;
  }
  LOG_INFO("files of {}: {} now has revision {}{}", base::EscapeForMessage(prefix_),
           base::EscapeForMessage(config_.directory), desired.records.revision(),
           desired.trial ? ", with a change on trial" : "");
  if (files.empty())
    LOG_WARN("files of {}: the prefix has no keys, so there are no files",
             base::EscapeForMessage(prefix_));
  return status;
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
