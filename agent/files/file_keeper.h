// Keeps a directory equal to what one mirror serves (docs/run/files.md, Agent F1 to F4).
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
  static constexpr absl::Duration kReloadTimeMax = absl::Seconds(10);
  // Between attempts after a failure. The pause doubles.
  static constexpr absl::Duration kRetryPauseMin = absl::Seconds(1);
  static constexpr absl::Duration kRetryPauseMax = absl::Seconds(30);

  // `terms` outlives this. `report` is told whether the files could be put to use, as in
  // Mirror::ReportHealth. It writes nothing before Resume.
  FileKeeper(base::Runtime* runtime, const std::string& prefix, const FileTerms& terms,
             std::function<void(const absl::Status&)> report);
  ~FileKeeper();
  FileKeeper(const FileKeeper&) = delete;
  FileKeeper& operator=(const FileKeeper&) = delete;

  // The mirror's validator. DeadlineExceeded: it cannot tell for now.
  absl::Status Check(const MirrorSnapshot& records) const;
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
  absl::Status Update(const Wanted& wanted);
  absl::Status Reload();
  void Report(const absl::Status& health);

  const std::string prefix_;
  const FileTerms& terms_;
  const FileDirectory directory_;
  const std::function<void(const absl::Status&)> report_;
  bool has_served_keys_ = false;  // its thread's
  bool replace_failed_ = false;   // the same

  mutable std::mutex mutex_;
  base::SteadyCondVar changed_;
  std::optional<Wanted> wanted_;  // under mutex_, as the rest
  bool is_new_ = false;
  bool working_ = false;
  uint64_t updates_ = 0;  // that have begun
  bool paused_ = true;
  bool ending_ = false;
  std::string problem_;
  base::Thread thread_;
};

}  // namespace holdfast::agent
