// Keeps a directory equal to what one mirror serves (docs/run/files.md, Agent F1 to F5).
//
// Threads: all; one of its own writes the files and runs the reload command.
#pragma once

#include <cstdint>
#include <functional>
#include <mutex>
#include <optional>
#include <string>

#include "absl/status/status.h"
#include "absl/time/time.h"
#include "agent/config/config.h"
#include "agent/files/file_directory.h"
#include "base/runtime.h"
#include "base/steady.h"
#include "holdfast/snapshot.h"

namespace holdfast::agent {

class FileKeeper {
 public:
  // Between attempts after a failure. The pause doubles.
  static constexpr absl::Duration kRetryPauseMin = absl::Seconds(1);
  static constexpr absl::Duration kRetryPauseMax = absl::Seconds(30);
  // A reader that is in the middle of the previous version has so long to finish.
  static constexpr absl::Duration kOldVersionKeptFor = absl::Seconds(1);
  // The files are compared with the mirror this often, unless that takes over 1 % of the time.
  static constexpr absl::Duration kInspectEvery = absl::Seconds(2);
  // Each restoration reloads the program. If something keeps changing the files, the pause between
  // two restorations doubles up to this.
  static constexpr absl::Duration kRestorePauseMax = absl::Hours(1);
  // A reload that has run for longer is shown as a problem.
  static constexpr absl::Duration kSlowReload = absl::Seconds(10);
  // Changes that keep coming put off the reload by at most so many times the reload delay.
  static constexpr int kReloadDelaysMax = 25;

  // `terms` outlives this. `report` is told whether the files could be put to use, as in
  // Mirror::ReportHealth. It writes nothing before Resume.
  FileKeeper(base::Runtime* runtime, const std::string& prefix, const FileTerms& terms,
             std::function<void(const absl::Status&)> report);
  ~FileKeeper();
  FileKeeper(const FileKeeper&) = delete;
  FileKeeper& operator=(const FileKeeper&) = delete;

  // The mirror's validator. DeadlineExceeded: it cannot tell for now.
  absl::Status Check(const MirrorSnapshot& records);
  // Never blocks. Of several calls during one update, only the last counts.
  void Offer(const MirrorSnapshot& records, bool trial);

  void Resume();
  // Waits until what was offered has had one attempt, and then writes nothing more.
  void Pause();

  // Empty: the files are up to date, or are about to be.
  std::string problem() const;

 private:
  struct Wanted {
    MirrorSnapshot records;
    bool trial = false;
  };
  void Run();
  // These three run without the lock.
  absl::Status Update(Wanted wanted);
  absl::Status Inspect(const Wanted& wanted);
  absl::Status WriteFiles(const Wanted& wanted);
  // Waits until the changes have paused. Returns the next one if it comes before `limit`.
  std::optional<Wanted> AwaitPause(absl::Duration limit);
  absl::Status Reload();
  void Report(const absl::Status& health);
  void SetProblem(const std::string& problem);
  void RemoveCheckedCopy();

  base::Runtime& runtime_;
  const std::string prefix_;
  const FileTerms& terms_;
  const FileDirectory directory_;
  const std::function<void(const absl::Status&)> report_;

  // These belong to its thread.
  bool has_served_keys_ = false;
  bool replace_failed_ = false;
  bool has_current_settings_ = false;
  absl::Duration tidy_at_ = absl::InfiniteDuration();
  absl::Duration inspect_every_ = kInspectEvery;
  absl::Duration restored_at_ = -absl::InfiniteDuration();
  absl::Duration restore_pause_ = absl::ZeroDuration();

  mutable std::mutex mutex_;
  base::SteadyCondVar changed_;
  std::optional<Wanted> wanted_;  // under mutex_, as the rest
  bool is_new_ = false;
  bool working_ = false;
  int checks_ = 0;                                        // that are running
  absl::Duration active_at_ = -absl::InfiniteDuration();  // The last offer or check.
  absl::Duration reloading_since_ = absl::InfiniteDuration();
  std::string checked_copy_;  // It is removed after the reload, because that is slow.
  uint64_t updates_ = 0;      // that have begun
  bool paused_ = true;
  bool ending_ = false;
  std::string problem_;
  base::Thread thread_;
};

}  // namespace holdfast::agent
