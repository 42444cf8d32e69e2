// Puts the data that one process serves into the cache of its prefix, and keeps the claim and the
// probation of that data up to date (docs/internals/disk-cache.md, "Writing").
//
// One thread may call NoteChange while another calls the other methods. LastGood documents
// the methods that it has too.
#pragma once

#include <sys/types.h>
#include <unistd.h>

#include <atomic>
#include <cstdint>
#include <mutex>
#include <optional>
#include <string_view>
#include <utility>
#include <vector>

#include "absl/status/status.h"
#include "absl/status/statusor.h"
#include "absl/time/time.h"
#include "client/disk/cache_directory.h"
#include "client/disk/cache_tip.h"
#include "client/disk/last_good.h"
#include "client/disk/probation_record.h"
#include "client/disk/retention.h"
#include "client/disk/revision_floor.h"
#include "client/disk/write_turn.h"

namespace holdfast::internal {

class CacheWriter {
 public:
  // Both arguments must outlive the writer.
  CacheWriter(const LastGood::Options* options, ProbationRecord* probation)
      : options_(*options), probation_(*probation) {}
  // Writes the last claim, except in a forked child.
  ~CacheWriter();
  CacheWriter(const CacheWriter&) = delete;
  CacheWriter& operator=(const CacheWriter&) = delete;

  // Returns the state of the newest data in the logs, if there is any.
  std::optional<CachedState> Newest();
  // Writes data of an earlier release as a new cache file, with the age that it had.
  absl::Status TakeOver(const CachedData& old);
  // Records that the process starts from this data.
  void NoteLoaded(const Loaded& loaded);
  void SyncLoaded();  // See LastGood.
  // Records that the process could not start from this file, so that the next write replaces it.
  void NoteSkipped(uint64_t number) { skipped_file_ = number; }
  // Drops what belongs to the parent, if this process is a forked child.
  void FollowFork();

  absl::Status NoteChange(CacheUpdate update);
  absl::Status Write(CacheUpdate update, Urgency urgency);
  absl::Status NoteClaim(const GenerationInfo& info);
  absl::Status MarkGood(uint64_t revision);
  void RemoveReplacedFiles() { retention_.RemoveReplaced(); }
  absl::Status RemoveAll();

 private:
  // All processes together sync a log, and renew its claim, about this often.
  static constexpr absl::Duration kSharedWriteEvery = absl::Seconds(1);

  using Lock = std::unique_lock<std::mutex>;
  using Relation = CacheTip::Relation;

  // Cached data that this process has loaded or written, or found to be what it serves.
  struct Mine {
    CachedId id;
    protocol::StoreId store = {};
    uint64_t revision = 0;
    bool may_revoke = false;
  };

  absl::Duration Now() const;
  absl::Status Step(std::string_view name) const;
  void StartOverIfRemoved();
  CacheTip::Offer OfferOf(const CacheUpdate& update) const;
  absl::StatusOr<Relation> Settle(const CacheUpdate& update, absl::StatusOr<Relation> relation);
  absl::StatusOr<Relation> AppendOrBegin(const CacheUpdate& update);
  bool TipHasRecordsOf(const CacheUpdate& update) const;
  bool OldFormatHasRecordsOf(const CacheUpdate& update) const;
  absl::Status RemoveFiles();
  void RemoveUnusableFiles(Lock& lock);
  absl::StatusOr<CacheFiles> Look();
  std::optional<GenerationContent> FileOfTip(const CacheFiles& files) const;
  bool HasAnotherJustWritten() const;
  absl::Status Save(const CacheUpdate& update, Urgency urgency, Lock& lock);
  absl::Status SaveAsFile(const CacheUpdate& update, const CacheFiles& files, Urgency urgency,
                          Lock& lock);
  absl::Status AppendAndSync(const CacheUpdate& update, uint64_t file, uint64_t bytes_max,
                             Lock& lock);
  absl::Status SyncLogs(const CacheUpdate& update, uint64_t file, Lock& lock);
  absl::Status WriteFile(const CacheTip::Offer& offer, Lock& lock);
  absl::Status WriteRecords(const CacheTip::Offer& offer, const GenerationName& name);
  void Hold(const Mine& mine, bool is_unproven);
  void RemoveOldFormat();
  void RemoveFloors(const GenerationInfo& info);
  void WriteClaimIfBetter(const GenerationInfo& info, Urgency urgency);
  absl::Status WriteClaim(const GenerationInfo& info, bool is_last);
  absl::Status MarkGood(const Mine& mine);

  const LastGood::Options& options_;
  ProbationRecord& probation_;
  const CachePlace place_{options_.dir, CacheStem(options_.prefix)};

  std::mutex mutex_;  // Guards the next five members. It is released while data is synced.
  CacheTip tip_{&place_, &options_};
  FloorKeeper floors_{&place_};
  std::optional<CacheUpdate> noted_;       // The last argument of NoteChange.
  ChangedKeys unwritten_;                  // Since data that the logs have or have passed.
  std::optional<CacheUpdate> loaded_old_;  // Describes loaded data of the old format.

  WriteTurn turn_{place_, options_.surroundings.clock};
  Retention retention_{place_, options_.prefix, options_.keep_generations, options_.before_step};
  pid_t pid_ = getpid();
  std::optional<Mine> held_;    // The cached data that is being served, if there is any.
  std::vector<Mine> unproven_;  // The oldest comes first.
  protocol::StoreId store_;     // The store whose data is being served.
  // The number of the log and its synced changes when this process last loaded or saved data.
  std::optional<std::pair<uint64_t, uint32_t>> own_sync_;
  uint64_t synced_file_ = 0;   // The last cache file whose name this process has synced.
  uint64_t skipped_file_ = 0;  // No data counts as saved that needs this file or its log.
  bool has_good_data_ = false;
  bool may_have_old_format_ = true;
  absl::Duration next_file_at_ = -absl::InfiniteDuration();
  absl::Duration next_claim_at_ = -absl::InfiniteDuration();
  std::optional<GenerationInfo> pending_claim_;
  std::atomic<bool> may_have_loaded_unsynced_ = false;
};

}  // namespace holdfast::internal
