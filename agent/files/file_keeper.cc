#include "agent/files/file_keeper.h"

#include <algorithm>
#include <utility>

#include "agent/config/check_program.h"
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

FileKeeper::FileKeeper(base::Runtime* runtime, const std::string& prefix, const FileTerms& terms,
                       std::function<void(const absl::Status&)> report)
    : prefix_(prefix),
      terms_(terms),
      directory_(terms.directory, prefix, terms.mode),
      report_(std::move(report)) {
  thread_.Start(runtime, "hf-files", [this] { Run(); });
}

FileKeeper::~FileKeeper() {
  {
    const std::lock_guard lock(mutex_);
    ending_ = true;
  }
  changed_.SignalAll();
  thread_.Join();
}

absl::Status FileKeeper::Check(const MirrorSnapshot& records) const {
  const FileDirectory::Files files = FilesOf(records);
  if (absl::Status status = directory_.CheckKeys(files); !status.ok()) return status;
  // Agent F2: a check may fail after a reboot in an outage, for example without DNS.
  if (terms_.check.empty() || directory_.HasHeld(files)) return absl::OkStatus();
  bool written = false;
  absl::Status status = directory_.WithCopy(files, [&](const std::string& copy) {
    written = true;
    return key_files::RunOnFiles(
        {"the check of the files", terms_.check, copy, prefix_, kCheckTimeMax});
  });
  return written ? status : absl::DeadlineExceededError(status.message());
}

void FileKeeper::Offer(const MirrorSnapshot& records, bool trial) {
  {
    const std::lock_guard lock(mutex_);
    is_new_ |= !wanted_.has_value() || !internal::SameContent(wanted_->records, records);
    wanted_ = {records, trial};
    if (!is_new_) return;
  }
  changed_.SignalAll();
}

void FileKeeper::Resume() {
  const std::lock_guard lock(mutex_);
  paused_ = false;
  is_new_ = wanted_.has_value();  // Another agent may have written the files meanwhile.
  changed_.SignalAll();
}

void FileKeeper::Pause() {
  std::unique_lock lock(mutex_);
  // At most two updates: the one in progress, and the one that is offered now.
  changed_.Wait(&lock,
                [this, begun = updates_] { return paused_ || !is_new_ || updates_ != begun; });
  paused_ = true;
  changed_.Wait(&lock, [this] { return !working_; });
}

std::string FileKeeper::problem() const {
  const std::lock_guard lock(mutex_);
  return problem_;
}

void FileKeeper::Run() {
  std::unique_lock lock(mutex_);
  for (absl::Duration pause = kRetryPauseMin;;) {
    const auto has_news = [this] { return ending_ || (is_new_ && !paused_); };
    if (problem_.empty()) {
      changed_.Wait(&lock, has_news);
    } else if (!changed_.WaitFor(&lock, pause, has_news)) {
      pause = std::min(2 * pause, kRetryPauseMax);
    }
    if (ending_) return;
    if (paused_ || !wanted_.has_value()) continue;
    const Wanted wanted = *wanted_;
    is_new_ = false;
    working_ = true;
    ++updates_;
    changed_.SignalAll();
    lock.unlock();
    const std::string previous = directory_.Version();
    const std::string problem(base::Message(Update(wanted)));
    directory_.Tidy(previous);  // After the reload, because removing many files is slow.
    lock.lock();
    if (!problem.empty() && problem != problem_) {
      LOG_WARN("files of {}: {}", base::Legible(prefix_), problem);
    }
    if (problem.empty() && !problem_.empty())
      LOG_INFO("files of {}: up to date again", base::Legible(prefix_));
    if (problem.empty()) pause = kRetryPauseMin;
    problem_ = problem;
    working_ = false;
    changed_.SignalAll();
  }
}

absl::Status FileKeeper::Update(const Wanted& wanted) {
  const FileDirectory::Files files = FilesOf(wanted.records);
  has_served_keys_ |= !files.empty();
  // Agent F3: without its disk cache, the mirror has no guard against an empty store.
  if (!has_served_keys_ && directory_.HasFiles()) {
    return absl::FailedPreconditionError(
        "the prefix has no keys, so the files of the last run are kept: write the keys again, or "
        "delete the directory");
  }
  // After a failed sync, the files can look right without being on disk.
  const bool replaces = !directory_.Holds(files) || (replace_failed_ && directory_.IsReloadDue());
  if (replaces) {
    const absl::Status status = directory_.Replace(files);
    replace_failed_ = !status.ok();
    if (!status.ok()) {
      // A trial must not pass as if it had been tried, but a full disk reverts no commit.
      if (wanted.trial) Report(status);
      return status;
    }
    LOG_INFO("files of {}: {} now has revision {}{}", base::Legible(prefix_),
             base::Legible(terms_.directory), wanted.records.revision(),
             wanted.trial ? ", with a change on trial" : "");
    if (files.empty()) {
      LOG_WARN("files of {}: the prefix has no keys, so there are no files",
               base::Legible(prefix_));
    }
  }
  absl::Status status = directory_.IsReloadDue() ? Reload() : absl::OkStatus();
  Report(status);
  return status;
}

// Agent F4.
void FileKeeper::Report(const absl::Status& health) {
  {
    const std::lock_guard lock(mutex_);
    if (is_new_ && !health.ok()) return;  // The mirror would blame the data that it has by now.
  }
  report_(health);
}

absl::Status FileKeeper::Reload() {
  absl::Status status;
  if (!terms_.reload.empty()) {
    status = key_files::RunOnFiles(
        {"the reload command", terms_.reload, terms_.directory, prefix_, kReloadTimeMax});
  }
  if (status.ok()) directory_.NoteReloaded();
  return status;
}

}  // namespace holdfast::agent
