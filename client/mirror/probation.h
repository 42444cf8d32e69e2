// New data is on trial until a process has served it for Policy::Probation and lives. If the
// process ends first, the next one knows what it may have died of, and holds that back.
//
//   served ──► on trial ──Policy::Probation──► good: what the next trial is measured against
//                 └─ the process ends ──► its successors quarantine it (quarantine.h)
//
// A decision (a push, a revert, a rollback or an undo) is in probation too, but MarkBad does not go
// back past it.
//
// What is returned is to be put on disk (client/disk/last_good.h). Threads: one at a time.
#pragma once

#include <algorithm>
#include <cstdint>
#include <deque>
#include <optional>

#include "absl/time/time.h"
#include "client/disk/trial_file.h"
#include "client/mirror/version.h"

namespace holdfast::internal {

// More changed keys than this are remembered as one set.
inline constexpr size_t kSuspectKeysMax = 64;

class Probation {
 public:
  explicit Probation(absl::Duration length) : length_(length) {}

  // This process begins with `copy`; `version` is what it holds.
  void Begin(const Loaded& copy, const Version& version, absl::Duration now);

  // --- MarkBad ---
  // Gives up `served`, and returns the last good set, or the last decision if that is newer.
  // `blame` gets what has changed since that. nullopt: there is nothing better than `served`.
  std::optional<MirrorSnapshot> GoBack(const Version& served, absl::Duration now, Blame* blame);
  // The mirror has gone back, or has withdrawn a proposed change.
  void NoteWithdrawal(absl::Duration now);
  // Whether a mark is about that withdrawn data, because requests that used it are still failing.
  bool IsEcho(absl::Duration now) const { return now < echo_until_; }
  void EndEcho() { echo_until_ = -absl::InfiniteDuration(); }
  // The service has marked the best set bad, so GoBack does not return to it. Returns false if the
  // mark is taken to be about data that has just been withdrawn.
  bool Distrust(absl::Duration now);

  // --- what this process serves ---
  // Other keys or values, from now on.
  void Change(absl::Duration now) {
    changed_at_ = now;
    first_change_at_ = std::min(first_change_at_, now);
  }
  // To be called for each new version, before NextTrial.
  void NoteServed(const Version& served);
  // To be on disk before `served` is served: whatever it does to this process, the next one knows
  // what it was. nullopt: as before.
  std::optional<Trial> NextTrial(const Version& served);
  // A service that has missed its heartbeat will be killed. The mirror goes on meanwhile, so the
  // blame is fixed now: later data, which may be the repair, cannot be the cause. Returns whether
  // the hang has begun or ended.
  bool NoteHang(const Version& served, bool hangs, absl::Duration last_heartbeat);
  // Up to the revision returned, data is good from now on; nullopt: none has passed.
  std::optional<uint64_t> Advance(const Version& served, absl::Duration now);
  // Somebody says that it is good.
  void Pass(const Version& served);
  // What was on trial says nothing any more; what is served stays so since it changed.
  void StartOver();
  // Lets go of every set, the good one too.
  void Clear();

  bool IsGood(const MirrorSnapshot& set) const { return IsBest(set) && !good_on_trial_; }
  // There is nothing better to go back to: it is good, or a copy on trial with nothing before it.
  bool IsBest(const MirrorSnapshot& set) const;
  // `copy` has the content of the best set: no older version is kept from now on.
  void Reroot(const MirrorSnapshot& copy);

 private:
  struct Checkpoint {
    MirrorSnapshot records;
    uint64_t revision = 0;
    absl::Duration at;
  };

  void SetGood(MirrorSnapshot good);

  const absl::Duration length_;
  absl::Duration withdrawn_at_ = -absl::InfiniteDuration();
  absl::Duration echo_until_ = -absl::InfiniteDuration();
  absl::Duration distrusted_until_ = -absl::InfiniteDuration();
  absl::Duration marked_at_ = -absl::InfiniteDuration();
  absl::Duration distrusted_replaced_at_ = -absl::InfiniteDuration();

  std::optional<MirrorSnapshot> good_;     // the newest that is past its probation
  std::optional<MirrorSnapshot> decided_;  // The last decision, while it is newer than `good_`.
  uint64_t seen_decision_ = 0;
  bool good_on_trial_ = false;          // a copy on disk that was not: there is nothing better
  bool noted_ = false;                  // there is a trial on disk
  std::optional<Trial> cause_of_hang_;  // While the service hangs.
  absl::Duration changed_at_;
  absl::Duration first_change_at_ = absl::InfiniteDuration();
  std::deque<Checkpoint> on_trial_;  // oldest first; at most kCheckpoints
  uint64_t checkpoint_build_ = 0;    // the newest that was among them
};

}  // namespace holdfast::internal
