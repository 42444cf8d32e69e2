// FileKeeper keeps the keys of one mirror (the agent's local replica of a key prefix) as files in a
// directory, for programs that read their configuration from disk. It rewrites the files when the
// data changes, runs the configured reload command, and restores files that something else has
// modified (docs/run/files.md, Agent F1 to F7).
//
// This class is thread-safe. Its own thread writes the files and runs the reload command.
#pragma once

#include <atomic>
#include <cstdint>
#include <functional>
#include <memory>
#include <mutex>
#include <optional>
#include <string>

#include "absl/status/status.h"
#include "absl/time/time.h"
#include "agent/config/config.h"
#include "agent/files/check_copy.h"
#include "agent/files/file_directory.h"
#include "base/runtime.h"
#include "base/steady.h"
#include "holdfast/snapshot.h"

namespace holdfast::agent {

class FileKeeper {
 public:
  // The pause between attempts after a failure, which doubles each time.
  static constexpr absl::Duration kRetryPauseMin = absl::Seconds(1);
  static constexpr absl::Duration kRetryPauseMax = absl::Seconds(30);
  // The files are compared with the mirror this often, unless that takes over 1 % of the time.
  static constexpr absl::Duration kInspectEvery = absl::Seconds(2);
  // Each restoration of modified files runs the reload command. If something keeps changing the
  // files, the pause between two restorations doubles up to this.
  static constexpr absl::Duration kRestorePauseMax = absl::Hours(1);
  // A reload command that has run for longer than this is reported as a problem.
  static constexpr absl::Duration kSlowReload = absl::Seconds(10);
  // A steady stream of changes postpones the reload by at most this many times the reload delay.
  static constexpr int kReloadDelaysMax = 25;

  // A file's path is its key without `prefix`. `config` must outlive this object. `report` runs on
  // the keeper's thread, and receives the result of each update: OK, or the error of the reload
  // command. A failure to write is reported only for trial data (see SetData), so that a full disk
  // does not revert a committed change. The constructor completes a change that a crash has
  // interrupted. Nothing else is written until Resume is called.
  FileKeeper(base::Runtime* runtime, const std::string& prefix, const FilesConfig& config,
             std::function<void(const absl::Status&)> report);
  ~FileKeeper();
  FileKeeper(const FileKeeper&) = delete;
  FileKeeper& operator=(const FileKeeper&) = delete;

  // Validates an update before the mirror accepts it: the keys must be valid paths, and the check
  // command must pass. It blocks while that command runs. `records` is the whole prefix after the
  // update. Returns InvalidArgument for a bad key, FailedPrecondition if the command fails, and
  // DeadlineExceeded if there is no verdict for now, because the command could not be run or took
  // too long. The command is skipped for the current files, unless `is_control` is set.
  absl::Status Check(const MirrorSnapshot& records, bool is_control = false);
  // Sets the data that the files should have. `trial` is true if it includes an uncommitted change
  // of a staged rollout, which some mirrors try before all readers get it. This never blocks. If it
  // is called several times during one update of the files, only the last call takes effect.
  void SetData(const MirrorSnapshot& records, bool trial);

  // Starts or resumes writing. The files are compared with the latest data first, because another
  // agent may have written them meanwhile.
  void Resume();
  // Waits for one attempt to write the latest data, and then writes nothing until Resume.
  void Pause();

  // Describes the current problem. Returns an empty string if the files are up to date, or are
  // about to be.
  std::string problem() const;
  // Returns true until the result for the latest data has been reported.
  bool IsUpdating() const;
  // Returns `served`, or during an update the revision of the last one whose result is known.
  uint64_t RevisionInUse(uint64_t served) const;
  // Returns true once this process or an earlier one has written the files.
  bool has_version() const { return has_version_; }

 private:
  struct DesiredFiles {
    MirrorSnapshot records;
    bool trial = false;
  };
  void Run();
  // These four run without mutex_ held.
  absl::Status Update(DesiredFiles desired);
  absl::Status RestoreIfModified(const DesiredFiles& desired);
  absl::Status WriteFiles(const DesiredFiles& desired);
  // Returns true if that has changed any file.
  absl::StatusOr<bool> UpdateDirectory(const MirrorSnapshot& records);
  // Waits until the changes have paused. Returns the next change if one arrives before `limit`.
  std::optional<DesiredFiles> AwaitQuietPeriod(absl::Duration limit);
  absl::Status Reload();
  void Report(const absl::Status& health);
  void SetProblem(const std::string& problem);
  void RemoveCheckedCopy();

  base::Runtime& runtime_;
  const std::string prefix_;
  const FilesConfig& config_;
  const FileDirectory directory_;
  const std::function<void(const absl::Status&)> report_;
  std::atomic<bool> has_version_ = false;

  // Only the keeper's own thread uses these, and Pause while that thread is idle.
  bool has_served_keys_ = false;
  // The data that the files have, if that is known. An update then costs no I/O for the others.
  std::optional<MirrorSnapshot> written_;
  absl::Duration compared_at_ = -absl::InfiniteDuration();  // When all files were last read.
  absl::Duration inspect_every_ = kInspectEvery;
  absl::Duration restored_at_ = -absl::InfiniteDuration();
  absl::Duration restore_pause_ = absl::ZeroDuration();

  mutable std::mutex mutex_;
  base::SteadyCondVar changed_;
  std::optional<DesiredFiles> desired_;  // This and the fields below are guarded by mutex_.
  bool is_new_ = false;
  bool working_ = false;
  int checks_ = 0;                                        // The number of running checks.
  absl::Duration active_at_ = -absl::InfiniteDuration();  // The last SetData or check.
  absl::Duration reloading_since_ = absl::InfiniteDuration();
  // The copy of the last check. Removing it is slow, so that happens after the reload.
  std::unique_ptr<CheckCopy> checked_copy_;
  uint64_t updates_ = 0;  // The number of updates that have begun.
  uint64_t finished_revision_ = 0;
  bool paused_ = true;
  bool stopping_ = false;
  std::string problem_;
  base::Thread thread_;
};

}  // namespace holdfast::agent
