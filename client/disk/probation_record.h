// What one process has in probation under one prefix, and the records that crashed processes have
// left (docs/internals/disk-cache.md, "Which file a process starts from"). This class only stores
// them. client/core/quarantine.h decides what a crash means.
//
// ProbationRecord is thread-safe. Noting something takes a few microseconds, because it only writes
// to the page cache. LastGood documents the methods that it has too.
#pragma once

#include <functional>
#include <memory>
#include <optional>
#include <vector>

#include "absl/base/thread_annotations.h"
#include "absl/status/status.h"
#include "absl/synchronization/mutex.h"
#include "client/disk/cache_directory.h"
#include "client/disk/last_good.h"
#include "client/disk/trial_file.h"

namespace holdfast::internal {

class ProbationRecord {
 public:
  ProbationRecord(CachePlace place, std::function<WallReading()> wall);

  // Creates this process's probation file if it has none, which reserves the space for a record.
  absl::Status CheckWritable();
  absl::Status NoteTrial(const std::vector<Suspect>& changes,
                         const std::optional<protocol::RecordDigest>& set);
  absl::Status NoteRollout(const RolloutMark& mark);
  void NoteSeen(const StorePosition& seen);
  void NoteHang(bool is_hanging);
  // Names the unproven cached data that is being served. It replaces the previous one. During a
  // hang, it changes nothing.
  absl::Status NoteCached(const std::optional<TrialGeneration>& cached);
  // Stops naming `cached`, if the record does.
  absl::Status ForgetCached(const TrialGeneration& cached);

  std::vector<DeadTrial> Crashes() const;
  absl::Status ForgetCrashes() const;

  // Starts with an empty record if the probation file belongs to the parent of this process.
  void FollowFork();
  // Writes the record into a new file, because a cleanup job has removed the old one.
  void WriteAgain();
  // Removes the probation file if its record is empty. Its slots may name keys.
  void RemoveFileIfEmpty();

 private:
  absl::Status EnsureFile() ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_);
  absl::Status Set(Trial trial) ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_);

  const CachePlace place_;
  const std::function<WallReading()> wall_;
  absl::Mutex mutex_;
  std::unique_ptr<TrialFile> file_ ABSL_GUARDED_BY(mutex_);
  Trial trial_ ABSL_GUARDED_BY(mutex_);
  StorePosition seen_ ABSL_GUARDED_BY(mutex_);
  bool is_hanging_ ABSL_GUARDED_BY(mutex_) = false;
};

}  // namespace holdfast::internal
