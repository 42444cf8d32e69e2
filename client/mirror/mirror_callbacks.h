// The service's code that one mirror calls: validators, the parsers of live values, and the
// callbacks for changes. All methods are for the scheduler's thread.
#pragma once

#include <memory>
#include <optional>
#include <vector>

#include "client/disk/scheduler.h"
#include "client/mirror/core/effects.h"
#include "client/mirror/judge.h"
#include "client/mirror/live_keys.h"
#include "holdfast/mirror.h"
#include "holdfast/policy.h"

namespace holdfast::internal {

class MirrorCallbacks {
 public:
  // The policy outlives it.
  MirrorCallbacks(const Policy* policy, std::shared_ptr<Scheduler> scheduler);

  // A validator may still be running after its time is up.
  bool IsBusy() const { return judge_.busy(); }
  // Whether the request needs any of the service's code. If not, it has passed.
  bool IsNeededFor(const effect::Validate& request) const;
  // `done` runs on the scheduler's thread, and has to call FinishValidation.
  void StartValidation(const effect::Validate& request, Judge::Done done);
  // Returns false if a live value was registered meanwhile, so that the verdict is incomplete.
  bool FinishValidation(std::vector<Verdict::Parsed> parsed);

  // Brings the live values up to date with `records`, which are about to be published.
  void UpdateLiveValues(effect::LiveSource source, const MirrorSnapshot& records);
  const std::shared_ptr<const LiveValues>& live_values() const { return lives_.values(); }
  // Whether some live values could not follow the published `records` earlier, and now can.
  bool CanCatchUp(const MirrorSnapshot& records);
  void RememberBeforeTrial(const ProposedChange& change);
  // Returns false if the value was parsed from records that are no longer `published`.
  // `from_callback` says that the mirror may be about to publish others.
  bool Register(const std::shared_ptr<LiveSlot>& live, const MirrorSnapshot& published,
                bool from_callback);

  // Whether the service gets changes without reading them.
  bool IsListening() const { return SeesAllKeys() || !lives_.empty(); }
  // Notes the keys that its validators, parsers and callbacks get.
  void NoteUse(TrialUse* use) const;

  void Add(Mirror::Changed changed) { changed_.push_back(std::move(changed)); }
  void Notify(const effect::Notify& change);

 private:
  bool SeesAllKeys() const { return !policy_->validators().empty() || !changed_.empty(); }
  std::vector<Verdict::Parsed> ParseAgain(const MirrorSnapshot& records);

  const Policy* const policy_;
  Judge judge_;
  bool is_validating_ = false;
  LiveKeys lives_;
  std::vector<Verdict::Parsed> parsed_;  // By the last validation, until they are published.
  bool may_lag_ = false;                 // Live values may show what is no longer served.
  std::vector<std::shared_ptr<LiveSlot>> to_notify_;
  std::vector<Mirror::Changed> changed_;
};

}  // namespace holdfast::internal
