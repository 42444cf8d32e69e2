// What a process serves and has not yet proven good, on disk before it is served: if the process
// ends without taking it back, its successor knows what it may have died of.
//
// Each process has a file of its own, locked (flock) for as long as it lives. One that nobody holds
// is a dead process's, whoever has its pid by now. An orderly end removes the file: it is no crash.
// A dead process's file stays, as the record of what is suspect, until it is forgotten.
//
// A child made by fork() does not hold the lock (client/process/descriptor.h): a parent's death
// shows at once, whoever of its children still runs.
#pragma once

#include <sys/types.h>
#include <unistd.h>

#include <cstdint>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "absl/status/status.h"
#include "absl/status/statusor.h"
#include "absl/time/time.h"
#include "client/disk/cache_directory.h"
#include "client/process/disk_file.h"
#include "client/process/termination.h"
#include "protocol/record_digest.h"

namespace holdfast::internal {

// Of one record; a larger trial is to be named by the digest of the set.
inline constexpr size_t kTrialBytesMax = size_t{1} << 20;
// Records of dead processes that are kept. The oldest go first, but one of each accident stays.
inline constexpr size_t kDeadTrialsMax = 16;

// Processes that were killed together are one accident. A repeat follows a whole quarantine.
inline constexpr absl::Duration kRepeatAfter = absl::Seconds(55);

// A change that was on trial when a process ended: not to be served again.
struct Suspect {
  std::string key;
  protocol::RecordDigest content;  // of key and value; all zero: the key was deleted
  friend bool operator==(const Suspect&, const Suspect&) = default;
};

// A revision of a store. A restore or a forced recovery starts a new incarnation.
struct StorePosition {
  uint64_t incarnation = 0;
  uint64_t revision = 0;  // Zero if it is unknown.
};

// A proposed change that a mirror had when its process ended (Rollout D2).
struct RolloutMark {
  int64_t rollout = 0;  // 0: none
  uint64_t mirror = 0;
  friend bool operator==(const RolloutMark&, const RolloutMark&) = default;
};

struct TrialGeneration {
  uint64_t number = 0;
  protocol::RecordDigest digest;  // of its records
  friend bool operator==(const TrialGeneration&, const TrialGeneration&) = default;
};

struct Trial {
  std::vector<Suspect> changes = {};
  std::optional<protocol::RecordDigest> set = {};
  std::optional<TrialGeneration> generation = {};  // that is served whole
  RolloutMark rollout = {};
  bool BlamesData() const { return !changes.empty() || set || generation; }
  bool empty() const { return !BlamesData() && rollout.rollout == 0; }
  friend bool operator==(const Trial&, const Trial&) = default;
};

class TrialFile {
 public:
  static absl::StatusOr<std::unique_ptr<TrialFile>> Create(const std::string& dir,
                                                           std::string_view stem);
  ~TrialFile();  // removes it, unless in a child that fork() made
  TrialFile(const TrialFile&) = delete;
  TrialFile& operator=(const TrialFile&) = delete;

  // A few microseconds: a write to the kernel's cache. InvalidArgument: larger than kTrialBytesMax.
  absl::Status Note(const Trial& trial, const StorePosition& seen, absl::Time now);
  // False in a child that fork() made: it needs one of its own.
  bool OfThisProcess() const { return getpid() == owner_; }

 private:
  TrialFile(std::string path, Fd fd)
      : path_(std::move(path)), removed_(path_), fd_(std::move(fd)) {}
  const std::string path_;
  const RemovedAtTermination removed_;
  const pid_t owner_ = getpid();
  Fd fd_;
  uint64_t sequence_ = 0;
};

struct DeadTrial {
  std::string path;
  int64_t modified_ns = 0;
  Trial trial = {};                         // not empty
  std::optional<absl::Time> noted_at = {};  // Absent in the files of older libraries.
  StorePosition seen = {};  // The newest revision that the process knew of at that time.
  std::optional<absl::Time> found_at = {};  // When a successor first read the record.
};

// Of processes that ended, newest first, at most kDeadTrialsMax. `tidy`: files that say nothing (or
// are too many) are removed.
std::vector<DeadTrial> ReadDeadTrials(const std::string& dir, std::string_view stem, bool tidy);
// Returns true if a process of release 1.0.0 has one of these probation files.
bool IsEarlierReleaseRunning(const std::string& dir, const CacheFiles& files);
// Stores `dead.found_at` in the record, if possible.
void NoteFound(const DeadTrial& dead);
void RemoveDeadTrials(const std::vector<std::string>& paths);

}  // namespace holdfast::internal
