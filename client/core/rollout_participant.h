// One mirror's state in staged rollouts (docs/internals/rollouts.md). A rollout asks some mirrors
// to validate and serve a proposed change before it is committed, which is called a trial.
// RolloutParticipant holds the current trial, and the failures that the mirror must keep reporting
// to the cluster. It has no clock and does no I/O. Only one thread at a time may use it.
//
// A mirror is a client's in-memory copy of a prefix. It reports to a member in a check-in, whose
// response may offer it a trial. A history is one sequence of revisions, which ends when the store
// is replaced or rolled back.
#pragma once

#include <cstddef>
#include <cstdint>
#include <deque>
#include <memory>
#include <optional>
#include <string>
#include <string_view>

#include "absl/status/status.h"
#include "absl/time/time.h"
#include "client/core/version.h"
#include "client/disk/last_good.h"
#include "client/disk/override_file.h"
#include "holdfast/rollouts.pb.h"

namespace holdfast::internal {

// The change that a trial applies. It is immutable, and is published with the records that include
// it.
struct ProposedChange {
  int64_t rollout = 0;  // The id of the rollout.
  // If true, the guards against mass deletions and sudden growth do not apply.
  bool accept = false;
  Override keys;  // The keys that the change writes and deletes.
};

struct CurrentTrial {
  std::shared_ptr<const ProposedChange> change;
  // The history in which the trial began, and the store's records at the change's keys at that
  // time.
  Version origin;
  absl::Duration until;  // The trial ends at this time unless a member renews it (Rollout S7).
  // Absent while the change is being validated. All times are from one monotonic clock.
  std::optional<absl::Duration> serving_since = std::nullopt;
  // If this is not 0, the rollout is over. The trial ends once the mirror has reached this
  // revision, because the commit may still be in flight.
  uint64_t over_at = 0;
  bool touched = false;  // The store may have changed one of its keys.
  // True if the mirror rejects the store's data. The trial then also includes the rejected updates.
  bool tests_fix = false;
  bool awaits_reload = false;  // True until a program has loaded the files of the change.
  // If this is finite, the service was failing before the trial, and must recover by this time.
  absl::Duration recover_by = absl::InfiniteDuration();
  // How many of the change's keys the service has not used yet, and since when it has used them
  // all, or else the first.
  size_t unused_keys = 0;
  std::optional<absl::Duration> used_since = std::nullopt;

  // Returns true if a failure now would only repeat one from before the trial.
  bool WasBroken() const {
    return (tests_fix && !serving_since.has_value()) || recover_by != absl::InfiniteDuration();
  }

  enum class Outcome { kOpen, kCommitted, kSuperseded };
  // Returns whether `head`, the newest data received, has left the change's keys untouched, has
  // committed the change, or has superseded it.
  Outcome OutcomeIn(const Version& head) const;
};

// Converts a member's offer to a change. Returns null if the offer has no changes, or if the
// mirror's `head` is not the data that they were made for. It also returns null if the keys are not
// strictly ascending, or not all under the mirror's `prefix`.
std::shared_ptr<const ProposedChange> ChangeOf(const v1::CheckInResponse::Offer& offer,
                                               std::string_view prefix, const Version& head);

class RolloutParticipant {
 public:
  using Report = v1::MirrorCheckIn::Trial;
  // The number of failed trials that are kept for check-ins. Older failures are dropped.
  static constexpr size_t kFailuresMax = 16;
  // The `why` of NoteFailure and NoteBad is truncated beyond this length.
  static constexpr size_t kReasonBytesMax = 1024;

  // `id` identifies this mirror to the cluster.
  explicit RolloutParticipant(uint64_t id) : id_(id) {}
  uint64_t id() const { return id_; }

  // Returns null if there is no trial.
  CurrentTrial* trial() { return trial_.has_value() ? &*trial_ : nullptr; }
  const CurrentTrial* trial() const { return trial_.has_value() ? &*trial_ : nullptr; }
  void Begin(CurrentTrial trial);
  // Records that the change has passed its validation, and counts as served from `now`.
  void NoteServing(absl::Duration now);
  // Forgets the current trial. Its recorded failures are still reported.
  void End();
  // After a commit, the change may be served as a trial for a moment longer.
  void LingerUntil(absl::Duration until) { linger_until_ = until; }
  bool MayLinger(absl::Duration now) const { return now < linger_until_; }
  // Stops the mirror from taking part in further trials.
  void Leave() { has_left_ = true; }
  bool has_left() const { return has_left_; }

  // Records that the current trial has failed, with a `state` such as REJECTED or BAD. It does not
  // end the trial. REQUIRES: there is a trial.
  void NoteFailure(Report::State state, std::string_view why);
  // Counts a timeout in validating the current trial. Returns true if it is to be repeated.
  bool RepeatsAfterTimeout();
  // Records that an earlier process crashed during the trial that `mark` names.
  void NoteCrash(const RolloutMark& mark);
  // Call this when the mirror accepts the store's data again. It may then retry the changes that it
  // rejected together with that data. This forgets the failures of the trials for which WasBroken
  // was true.
  void ForgetFailuresWhileBroken();
  // Returns true if the mirror has failed on this rollout. A single crash does not count, because
  // it may have been unrelated.
  bool HasFailed(int64_t rollout) const;
  // Causes a check-in.
  void NoteNews() { ++change_count_; }
  // Records that the service has marked this revision as bad outside of a trial.
  void NoteBad(uint64_t revision, std::string_view why);

  // Records the revision of a check-in response. Returns false if another member has already
  // reported a later revision of this history.
  bool AdvanceRevision(int64_t revision);
  // Call this when the history changes. It forgets the revisions of NoteBad and AdvanceRevision.
  void ForgetRevisions();

  // Returns a counter that changes whenever there is something new to report in a check-in.
  uint64_t change_count() const { return change_count_; }
  // Fills in a check-in. The service is known to have been alive until `alive_at`. The reported
  // durations of the trial end at that time.
  void FillCheckIn(absl::Duration alive_at, v1::MirrorCheckIn* out) const;

 private:
  void AddFailure(Report failure);

  const uint64_t id_;
  std::optional<CurrentTrial> trial_;
  absl::Duration linger_until_;
  bool has_left_ = false;
  int64_t timed_out_rollout_ = 0;
  int timeouts_ = 0;
  std::deque<Report> failures_;  // Newest first.
  uint64_t bad_revision_ = 0;
  std::string bad_why_;
  int64_t member_revision_ = 0;
  uint64_t change_count_ = 0;
};

}  // namespace holdfast::internal
