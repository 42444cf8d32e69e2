// Puts the data that one process serves into the cache of its prefix, and keeps the claim and the
// probation of that data up to date (docs/internals/disk-cache.md, "Writing" and "Sharing a
// directory").
//
// Only one thread at a time may use it. LastGood documents the methods that it has too.
#pragma once

#include <sys/types.h>
#include <unistd.h>

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "absl/status/status.h"
#include "absl/time/time.h"
#include "client/disk/cache_directory.h"
#include "client/disk/cache_tip.h"
#include "client/disk/change_log.h"
#include "client/disk/journal.h"
#include "client/disk/last_good.h"
#include "client/disk/probation_record.h"
#include "client/disk/retention.h"
#include "client/disk/write_turn.h"

namespace holdfast::internal {

class CacheWriter {
 public:
  // The three arguments must outlive the writer.
  CacheWriter(const LastGood::Options* options, ProbationRecord* probation, Journal* journal);
  // Writes the last claim, except in a forked child.
  ~CacheWriter();
  CacheWriter(const CacheWriter&) = delete;
  CacheWriter& operator=(const CacheWriter&) = delete;

  // Records that the process starts from this data.
  void NoteLoaded(const Loaded& loaded);
  // Records that the process could not start from this file, so that the next write replaces it.
  void NoteSkipped(uint64_t number) { skipped_file_ = number; }
  // Forgets all cached data, which is about to be removed.
  void Forget();
  // Drops what belongs to the parent, if this process is a forked child.
  void FollowFork();

  absl::Status Write(RecordScan records, const GenerationInfo& info, bool on_trial,
                     const WriteHints& hints);
  absl::Status NoteClaim(const GenerationInfo& info);
  absl::Status MarkGood(uint64_t revision);
  void RemoveReplacedFiles() { retention_.RemoveReplaced(); }

 private:
  // Cached data that this process has loaded or written, or found to be what it serves.
  struct Mine {
    CachedId id;
    protocol::StoreId store = {};
    uint64_t revision = 0;
  };

  absl::Duration Now() const;
  absl::Status Step(std::string_view name) const;
  void StartOverIfRemoved();
  absl::Status Look(bool quickly = false);
  bool IsBehindTip(const GenerationInfo& info) const;
  bool TipHolds(const GenerationInfo& info, const WriteHints& hints);
  bool LeavesWriteToOthers(bool has_lock, const WriteHints& hints);
  absl::Status Fence(std::string_view own_part);
  std::optional<std::string> EncodeStep(const GenerationInfo& info, bool on_trial,
                                        const WriteHints& hints, bool may_write_file) const;
  absl::Status AppendStep(std::string_view record, const Mine& mine, bool on_trial);
  absl::Status WriteFile(RecordScan records, const GenerationInfo& info, bool on_trial);
  void Hold(const Mine& mine, bool is_unproven);
  void Tidy(const Mine& written);
  bool NeedsRepair(const Mine& held, bool is_journaled);
  absl::Status WriteClaim(const GenerationInfo& info);
  absl::Status MarkGood(const Mine& mine);

  const LastGood::Options& options_;
  ProbationRecord& probation_;
  Journal& journal_;
  const CachePlace place_{options_.dir, CacheStem(options_.prefix)};
  CacheTip tip_{place_, options_.prefix};
  WriteTurn turn_{place_, options_.surroundings.clock};
  Retention retention_{place_, options_.prefix, options_.keep_generations, options_.before_step};
  pid_t pid_ = getpid();

  CachedId seen_;               // The newest cached data at the last look.
  CachedId last_held_;          // The last value of `held_`.
  std::optional<Mine> held_;    // The cached data that is being served, if there is any.
  std::vector<Mine> unproven_;  // The oldest comes first.
  protocol::StoreId store_;     // The store whose data is being served.
  bool knows_step_ = false;     // False while `seen_` has only the number of the file.
  uint64_t skipped_file_ = 0;   // Nothing is appended to this file.
  absl::Duration next_file_at_ = -absl::InfiniteDuration();
  absl::Duration next_claim_at_ = -absl::InfiniteDuration();
  std::optional<GenerationInfo> pending_claim_;
};

}  // namespace holdfast::internal
