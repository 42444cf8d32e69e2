// Tracks the probation of the data in a mirror, which is a client's in-memory copy of a prefix. New
// data is in probation until the process has served it for Policy::Probation. If the process dies
// before that, its successor knows which changes may have caused the crash, and quarantines them,
// which means that it rejects them for a while.
//
//   served --> in probation --Policy::Probation--> good: the baseline for the next changes
//                   `-- the process dies --> its successors quarantine it (quarantine.h)
//
// The caller writes the returned probation records, whose type is Trial, to disk
// (client/disk/last_good.h). Only one thread at a time may use this class.
#pragma once

#include <algorithm>
#include <cstdint>
#include <deque>
#include <optional>

#include "absl/time/time.h"
#include "client/core/version.h"
#include "client/disk/last_good.h"
#include "client/disk/trial_file.h"

namespace holdfast::internal {

// The maximum number of changed keys that a probation record lists. If more have changed, the
// record holds a digest of the whole snapshot instead.
inline constexpr size_t kBlamedKeysMax = 64;

class Probation {
 public:
  // `length` is the duration of a probation. All times in this class are from one monotonic clock.
  explicit Probation(absl::Duration length) : length_(length) {}

  // Starts from the cache file `copy`, whose data is `version`. Unless `copy.good` is set, that
  // data is in probation from `now`.
  void Begin(const Loaded& copy, const Version& version, absl::Duration now);

  // Records that the served keys or values have changed.
  void NoteChange(absl::Duration now) {
    changed_at_ = now;
    first_change_at_ = std::min(first_change_at_, now);
  }
  // Begins the probation of the served data again, because the time so far does not show that it
  // is good.
  void Restart(absl::Duration now) {
    DropCheckpoints();
    changed_at_ = now;
  }
  // Returns the probation record that must be on disk before `served` is served, so that the next
  // process knows which changes preceded a crash. Returns nullopt if the record on disk can stay.
  // An empty record means that no change is to blame any more.
  std::optional<Trial> NextRecord(const Version& served);
  // Records whether the service has missed its heartbeat, which will get it killed. The mirror
  // keeps updating in the meantime, so the blamed changes are fixed at this point: later data
  // cannot be the cause, and may be the fix. Returns true if the hang has begun or ended. `hangs`
  // is true while the heartbeat is overdue, and `last_heartbeat` is the time of the last one.
  bool NoteHang(const Version& served, bool hangs, absl::Duration last_heartbeat);
  // Ends the probations that are over. Returns the revision up to which the data is good, or
  // nullopt if no probation has ended.
  std::optional<uint64_t> Advance(const Version& served, absl::Duration now);
  // Ends the probation of `served` immediately, because it was declared good.
  void PassNow(const Version& served);
  // Discards the snapshots that are in probation. The time of the served data still counts from its
  // last change.
  void DropCheckpoints();
  // Releases every snapshot, including the good one.
  void Clear();

  // Returns true if `set` has the content of the newest snapshot that has passed its probation.
  bool IsGood(const MirrorSnapshot& set) const { return IsBest(set) && !good_is_unproven_; }
  // Makes `copy` the baseline, and releases all other snapshots, so that no older version stays in
  // memory. REQUIRES: it has the content of the baseline.
  void ReplaceBest(const Version& copy);

 private:
  struct Checkpoint {
    MirrorSnapshot records;
    uint64_t revision = 0;
    absl::Duration at;
  };

  // Returns true if `set` has the content of the baseline: it is good, or it is a cache file in
  // probation with nothing before it.
  bool IsBest(const MirrorSnapshot& set) const;
  void SetGood(MirrorSnapshot good);

  const absl::Duration length_;

  std::optional<MirrorSnapshot> good_;  // The newest snapshot that has passed its probation.
  // `good_` is an unproven cache file, because there is nothing better.
  bool good_is_unproven_ = false;
  bool has_record_ = false;             // There is a probation record on disk.
  std::optional<Trial> cause_of_hang_;  // Set while the service hangs.
  absl::Duration changed_at_;
  absl::Duration first_change_at_ = absl::InfiniteDuration();
  // The snapshots in probation, oldest first. At most kCheckpoints.
  std::deque<Checkpoint> checkpoints_;
  uint64_t checkpoint_build_ = 0;  // The build number of the newest checkpoint.
};

}  // namespace holdfast::internal
