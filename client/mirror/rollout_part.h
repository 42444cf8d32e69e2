// One mirror's part in rollouts (docs/internals/rollouts.md): the change that it has on trial, and
// the failures that it must keep reporting. Pure. Threads: one at a time.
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
#include "client/disk/last_good.h"
#include "client/disk/override_file.h"
#include "client/mirror/version.h"
#include "holdfast/rollouts.pb.h"

namespace holdfast::internal {

// Immutable; published with the records that it is part of.
struct ProposedChange {
  int64_t rollout = 0;
  bool accept = false;  // The guards do not apply.
  Override keys;
};

struct CurrentTrial {
  std::shared_ptr<const ProposedChange> change;
  // The history that it was begun in, and what the store had at its keys then.
  Version origin;
  absl::Duration until;  // unless it is renewed (Rollout S7)
  std::optional<absl::Duration> serving_since = std::nullopt;
  // Not 0: the rollout is over. The trial ends once the mirror has reached this revision, for the
  // commit may be on its way.
  uint64_t over_at = 0;
  bool touched = false;  // The store may have changed one of its keys.
  // The mirror rejects the store's data. It only validates whether the change repairs that.
  bool is_repair = false;
  // Not infinite: the service was failing before the trial, and has until then to recover.
  absl::Duration recover_by = absl::InfiniteDuration();
  size_t unused_keys = 0;
  std::optional<absl::Duration> used_since = std::nullopt;

  bool WasBroken() const { return is_repair || recover_by != absl::InfiniteDuration(); }

  enum class Fate { kOpen, kCommitted, kOvertaken };
  Fate FateIn(const Version& head) const;
};

// Null: the offer has no changes, or the mirror's `head` is not the data that they were made for.
std::shared_ptr<const ProposedChange> ChangeOf(const v1::CheckInResponse::Offer& offer,
                                               std::string_view prefix, const Version& head);

class RolloutPart {
 public:
  using Report = v1::MirrorCheckIn::Trial;
  static constexpr size_t kFailuresMax = 16;
  static constexpr size_t kReasonBytesMax = 1024;

  explicit RolloutPart(uint64_t id) : id_(id) {}
  uint64_t id() const { return id_; }

  // Null: there is none.
  CurrentTrial* trial() { return trial_.has_value() ? &*trial_ : nullptr; }
  const CurrentTrial* trial() const { return trial_.has_value() ? &*trial_ : nullptr; }
  void Begin(CurrentTrial trial);
  void NoteServing(absl::Duration now);
  void End();
  // After a commit, the change may be served as a trial for a moment longer.
  void LingerUntil(absl::Duration until) { linger_until_ = until; }
  bool MayLinger(absl::Duration now) const { return now < linger_until_; }
  // The mirror takes part in no further trial.
  void Leave() { has_left_ = true; }
  bool has_left() const { return has_left_; }

  // REQUIRES: there is a trial.
  void NoteFailure(Report::State state, std::string_view why);
  void NoteCrash(const RolloutMark& mark);
  // The mirror accepts the stored data again, so it can try what it has rejected together with it.
  void ForgetFailuresWhileBroken();
  // One crash may have been an accident, so it does not count.
  bool HasFailed(int64_t rollout) const;
  // Outside of a trial.
  void NoteBad(uint64_t revision, std::string_view why);

  // False: another member has already told of a later revision of this history.
  bool TakeRevision(int64_t revision);
  void ForgetRevisions();

  // Changes whenever there is something new to check in with.
  uint64_t news() const { return news_; }
  // The service is known to have been alive until `alive_at`.
  void Fill(absl::Duration alive_at, v1::MirrorCheckIn* out) const;

 private:
  void AddFailure(Report failure);

  const uint64_t id_;
  std::optional<CurrentTrial> trial_;
  absl::Duration linger_until_;
  bool has_left_ = false;
  std::deque<Report> failures_;  // the newest first
  uint64_t bad_revision_ = 0;
  std::string bad_why_;
  int64_t heard_revision_ = 0;
  uint64_t news_ = 0;
};

}  // namespace holdfast::internal
