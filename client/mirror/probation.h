// Tracks the probation of the data in a mirror, which is a client's in-memory copy of a prefix. New
// data is in probation until the process has served it for Policy::Probation. If the process dies
// before that, its successor knows which changes may have caused the crash, and quarantines them,
// which means that it rejects them for a while.
//
//   served --> in probation --Policy::Probation--> good: the baseline for the next changes
//                   `-- the process dies --> its successors quarantine it (quarantine.h)
//
// A service can also call MarkBad to return to the last good data. A decision (a write that
// deliberately corrects the data: an emergency push, a revert, a rollback or an undo) is in
// probation too, but MarkBad does not go back past it.
//
// The caller writes the returned probation records, whose type is Trial, to disk
// (client/disk/last_good.h). Only one thread at a time may use this class.
#pragma once

#include <algorithm>
#include <cstdint>
#include <deque>
#include <optional>

#include "absl/time/time.h"
#include "client/disk/last_good.h"
#include "client/disk/trial_file.h"
#include "client/mirror/version.h"

namespace holdfast::internal {

// The maximum number of changed keys that a probation record lists. If more have changed, the
// record holds a digest of the whole snapshot instead.
inline constexpr size_t kBlamedKeysMax = 64;

class Probation {
 public:
  // A snapshot to go back to, and a revision at which the served history had its content. The
  // snapshot's own revision may be from a store that a restore has replaced.
  struct Fallback {
    MirrorSnapshot records;
    uint64_t revision = 0;
  };

  // `length` is the duration of a probation. All times in this class are from one monotonic clock.
  explicit Probation(absl::Duration length) : length_(length) {}

  // Starts from the cache file `copy`, whose data is `version`. Unless `copy.good` is set, that
  // data is in probation from `now`.
  void Begin(const Loaded& copy, const Version& version, absl::Duration now);

  // Handles MarkBad: gives up `served`, and returns the last good snapshot, or that of the last
  // decision if it is newer. `blame` receives the changes since that snapshot. Returns nullopt if
  // there is nothing better than `served` in its history.
  std::optional<Fallback> GoBack(const Version& served, absl::Duration now, Trial* blame);
  // Records that the mirror has gone back to older data, or has stopped serving the proposed change
  // of a staged rollout. Both are called a withdrawal.
  void NoteWithdrawal(absl::Duration now);
  // Returns true for 10 seconds after a withdrawal. A MarkBad is then assumed to be about the
  // withdrawn data, because requests that used it are still failing.
  bool IsJustAfterWithdrawal(absl::Duration now) const { return now < withdrawal_window_end_; }
  absl::Duration withdrawn_at() const { return withdrawn_at_; }
  // Makes IsJustAfterWithdrawal false. Call it when the mirror begins to serve a proposed change.
  void EndWithdrawalWindow() { withdrawal_window_end_ = -absl::InfiniteDuration(); }
  // Records that the service has marked the best snapshot (see IsBest) as bad, so that GoBack does
  // not return to it. Returns false if the mark is assumed to be about data that has just been
  // withdrawn. The distrust lasts for up to an hour.
  bool DistrustBest(absl::Duration now);
  // Call this for a MarkBad that continues a failure. A distrust must not end during that failure,
  // even if its marks are taken to be about a trial.
  void ProlongDistrust(absl::Duration now);
  // Returns true if `set` has the content of the decision that GoBack would return to.
  bool IsDecision(const MirrorSnapshot& set) const {
    return decided_.has_value() && SameContent(*decided_, set);
  }

  // Records that the served keys or values have changed.
  void NoteChange(absl::Duration now) {
    changed_at_ = now;
    first_change_at_ = std::min(first_change_at_, now);
  }
  // Call this for each new version, before NextRecord.
  void NoteServed(const Version& served);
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
  // Call this when the served version has moved to another history. The good snapshot remains the
  // baseline for blame, but GoBack returns it only once the new history has had its content.
  void LeaveHistory();
  // Releases every snapshot, including the good one.
  void Clear();

  // Returns true if `set` has the content of the newest snapshot that has passed its probation.
  bool IsGood(const MirrorSnapshot& set) const { return IsBest(set) && !good_is_unproven_; }
  // Returns true if there is nothing better than `set` to go back to: it is good, or it is a cache
  // file in probation with nothing before it.
  bool IsBest(const MirrorSnapshot& set) const;
  // Makes `served` the best snapshot, so that GoBack returns its records and its revision.
  // REQUIRES: it has the content of the best snapshot.
  void RenewBest(const Version& served);
  // Like RenewBest, but also releases all other snapshots, so that no older version stays in
  // memory.
  void ReplaceBest(const Version& copy);

 private:
  struct Checkpoint {
    MirrorSnapshot records;
    uint64_t revision = 0;
    absl::Duration at;
  };

  void SetGood(MirrorSnapshot good, uint64_t revision);

  const absl::Duration length_;
  absl::Duration withdrawn_at_ = -absl::InfiniteDuration();
  absl::Duration withdrawal_window_end_ = -absl::InfiniteDuration();
  absl::Duration distrusted_until_ = -absl::InfiniteDuration();
  absl::Duration marked_at_ = -absl::InfiniteDuration();
  absl::Duration distrusted_replaced_at_ = -absl::InfiniteDuration();

  std::optional<MirrorSnapshot> good_;  // The newest snapshot that has passed its probation.
  // A revision at which the served history had the content of `good_`, or 0 if none is known.
  uint64_t good_revision_ = 0;
  // The snapshot of the last decision, while it is newer than `good_`.
  std::optional<MirrorSnapshot> decided_;
  uint64_t seen_decision_ = 0;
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
