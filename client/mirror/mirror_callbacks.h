// Calls the service's code for one mirror: its validators, the parsers of its live values (keys
// that are kept parsed), and its change callbacks. All methods must be called on the scheduler's
// thread.
//
// A mirror is a client's in-memory copy of a prefix. In a trial, it serves the uncommitted change
// of a staged rollout. For each update, call StartValidation if IsNeededFor says so, and
// FinishValidation in either case. To publish records, call UpdateLiveValues, publish them together
// with the result of LiveValuesOf, and then call Notify.
#pragma once

#include <memory>
#include <optional>
#include <vector>

#include "client/core/effects.h"
#include "client/mirror/judge.h"
#include "client/mirror/live_keys.h"
#include "client/process/scheduler.h"
#include "holdfast/mirror.h"
#include "holdfast/policy.h"

namespace holdfast::internal {

class MirrorCallbacks {
 public:
  // `policy` must outlive this object.
  MirrorCallbacks(const Policy* policy, std::shared_ptr<Scheduler> scheduler);

  // Returns true while a validator is running, which may be the case even after its timeout.
  bool IsBusy() const { return validator_runner_.busy(); }
  // Returns true if the request needs any of the service's code. If not, it counts as passed.
  bool IsNeededFor(const effect::Validate& request) const;
  // Starts the validators and parsers. `done` runs on the scheduler's thread, and must call
  // FinishValidation.
  void StartValidation(const effect::Validate& request, Judge::Done done);
  // Keeps the verdict's `parsed` values for UpdateLiveValues. Returns false if a live value was
  // registered meanwhile, so that the verdict is incomplete.
  bool FinishValidation(std::vector<Verdict::Parsed> parsed);

  // Updates the live values from `records`, which are about to be published. `source` says whether
  // they stay unchanged, come from the last validation, or are parsed again.
  void UpdateLiveValues(effect::LiveSource source, const MirrorSnapshot& records);
  // Returns the parsed values to publish with the records, or null if there are none.
  const std::shared_ptr<const LiveValues>& LiveValuesOf(const StoreRecords& served) {
    return live_keys_.Follow(served);
  }
  // Makes `value` what `*live` returns. If it is new, Notify passes it to the slot's callbacks.
  void Show(LiveSlot& live, AnyValue value);
  // Returns true if some live values could not be parsed from the published `records` earlier, and
  // now can. The caller should then update them with LiveSource::kParseAgain.
  bool CanCatchUp(const MirrorSnapshot& records);
  // Adds a live value. Returns false if it was parsed from records that are no longer `published`,
  // and has no default value to use instead. Set `from_callback` if the call comes from code that
  // the mirror is running, because it may then be about to publish other records.
  bool Register(const std::shared_ptr<LiveSlot>& live, const MirrorSnapshot& published,
                bool from_callback);

  // Visits the live values that the service still holds.
  void ForEachLiveValue(absl::FunctionRef<void(LiveSlot&)> visit) const {
    live_keys_.ForEach(visit);
  }

  // Returns an error if `change` deletes the key of a live value, without which no process starts.
  absl::Status CheckKeepsLiveKeys(const ProposedChange& change) const;
  // Call this when a trial is published, because earlier reads of live values have not seen it.
  void ForgetLiveReads();
  // Marks in `use` the keys of a trial that a callback has received, or that were read as live
  // values. A validator or a parser alone does not show that the service works with them.
  void RecordUsedKeys(TrialUse* use) const;
  // Returns whether a callback is waiting for changes.
  bool HasListener() const;
  // Returns the most serious case of a live value whose key both snapshots lack.
  MissingLiveKey WorstKeyMissingIn(const MirrorSnapshot& served, const MirrorSnapshot& head) const;

  // Adds a callback that Notify calls for each change of the content. Unless `served` is null, it
  // is called with that first.
  void Add(Mirror::Changed changed, const MirrorSnapshot* served);
  // Calls the callbacks of the live values that have changed, and then those from Add if the
  // content has changed. That includes keys that have expired by `expired_until` in the `published`
  // records.
  void Notify(const effect::Notify& change, const MirrorSnapshot& published, int64_t expired_until);

 private:
  std::vector<Verdict::Parsed> ParseAgain(const MirrorSnapshot& records);

  const Policy* const policy_;
  Judge validator_runner_;
  bool is_validating_ = false;
  LiveKeys live_keys_;
  // The values from the last validation, until they are published.
  std::vector<Verdict::Parsed> parsed_;
  bool may_lag_ = false;  // Live values may show what is no longer served.
  bool has_unreported_value_ = false;
  std::vector<Mirror::Changed> changed_;
  int64_t expired_until_ = 0;  // As of the last Notify.
};

}  // namespace holdfast::internal
