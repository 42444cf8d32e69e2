// One mirrored prefix. This class is the shell around the mirror's core (core/mirror_core.h): it
// passes events in, and carries out the effects on the readers' side, the disk and the service's
// callbacks. It decides nothing about the data.
//
// Unless a section says otherwise, the methods are for the scheduler's thread. Where a method has
// no comment, see the core's event of the same name.
#pragma once

#include <cstdint>
#include <functional>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "absl/functional/function_ref.h"
#include "client/config/endpoint.h"
#include "client/core/mirror_core.h"
#include "client/disk/disk_keeper.h"
#include "client/disk/last_good.h"
#include "client/mirror/last_valid_records.h"
#include "client/mirror/lost_revocations.h"
#include "client/mirror/mirror_callbacks.h"
#include "client/mirror/mirror_reader.h"
#include "holdfast/live.h"

namespace holdfast::internal {

// Loads the newest cache file that passes `check` and is not in quarantine. Behind a file that is,
// it prefers a good one to any unproven one. If all are in quarantine, it takes one with the fewest
// crashes, so that a service that crashes on one file tries the next.
absl::StatusOr<Loaded> LoadBestCacheFile(LastGood& files,
                                         absl::FunctionRef<int(const Loaded&)> crashes_on,
                                         const LastGood::Rejected& check);

class MirrorImpl : public MirrorReader, public std::enable_shared_from_this<MirrorImpl> {
 public:
  explicit MirrorImpl(Options options);
  ~MirrorImpl();

  // The start, before the scheduler knows of the mirror.

  // Serves the copy on disk, if there is one, with the override. It reports any problem.
  // `endpoints` are the client's, and tell which copy is of its cluster.
  void LoadFromDisk(LastGood::Options options, const std::vector<Endpoint>& endpoints);
  // Call these before LoadFromDisk. `parent` must be retired, or have been paused for the fork.
  void InheritLiveValues(const MirrorImpl& parent) { last_valid_ = parent.last_valid_; }
  void InheritTime(const MirrorImpl& parent) { RestoreTime(parent.time_); }
  // Call it after LoadFromDisk. Without a copy from there, it starts from the data of the retired
  // mirror. If that is only newer, Begin takes it as an update, so that a quarantine holds.
  void Succeed(const MirrorImpl& predecessor);
  // The reason for disk_failing(), and the last problem that has left the disk cache usable.
  const absl::Status& disk_failure() const { return disk_failure_; }
  const std::string& disk_notice() const { return disk_notice_; }
  LastGood* files() const { return files_.get(); }
  // The directory of this cluster's cache files. REQUIRES: files() is not null.
  const std::string& cache_dir() const { return cache_dir_; }
  // Call it after LoadFromDisk.
  void AttachDisk(DiskKeeper* keeper);
  // RequestBookmarks and Confirm call these functions, on their caller's thread.
  void AttachFeed(std::function<void(uint64_t revision)> hurry, std::function<void()> confirm) {
    request_bookmarks_ = std::move(hurry);
    request_confirmation_ = std::move(confirm);
  }

  // For the service, on any thread.

  Mirror* handle() { return &handle_; }
  static MirrorImpl* Behind(Mirror* mirror) { return mirror->impl_; }
  absl::StatusOr<std::shared_ptr<LiveCore>> OpenLive(std::string_view key, const ParseAny& parser,
                                                     AnyValue default_value = nullptr);
  void OnChange(Mirror::Changed changed);
  void MarkGood(uint64_t revision);
  void MarkAccepted(uint64_t revision);
  void MarkBad(std::string_view why);
  void ReportHealth(const absl::Status& health);
  void Adopt();
  // All live values are open, so a mirror that has started from disk need not wait for more.
  void EndGrace();
  // Declares that this process only starts the workers that use the data (Rollout D8).
  void MarkSupervisor() { is_supervisor_ = true; }
  // Whether an earlier process has crashed during a trial.
  bool follows_crashed_trial() const { return follows_crashed_trial_; }

  // For the MirrorSet.

  struct Position {
    uint64_t revision = 0;  // Zero if it has nothing yet.
    protocol::StoreId store;
    std::string digest;  // May be empty.
    uint64_t epoch = 0;  // As in Version.
  };
  Position position();
  const protocol::StoreId& store() const { return core_.head().store; }
  MirrorTap* tap() const { return options_.tap; }
  std::string problem() const;
  uint64_t override_of_agent() const { return core_.override_of_agent(); }
  MissingLiveKey missing_live_key() const {
    return callbacks_.WorstKeyMissingIn(published_, core_.head().records);
  }
  bool CanTryAtStart() const { return core_.CanTryAtStart(); }
  bool validating() const { return core_.is_validating(); }
  bool IsValidatorBusy() const { return callbacks_.IsBusy(); }
  bool keeps_revocations() const { return core_.KeepsRevocations(); }
  bool awaits_acceptance() const { return core_.AwaitsApproval(); }
  // These change when there is a reason to report, or to check in, at once.
  uint64_t refusals_seen() const { return core_.rejection().change_count(); }
  uint64_t live_values_opened() const { return live_values_opened_; }
  uint64_t rollout_news() const { return core_.rollout_change_count(); }
  uint32_t lost_revocation_news() const { return lost_revocations_.change_count(); }
  void FillReport(v1::PrefixReport* report) const;
  void FillCheckIn(v1::MirrorCheckIn* out);

  void Begin();
  void Opened();
  void NoteCaughtUp();
  void TakeOverrideOfAgent(const v1::LoadHead::Override& told);
  void TakeSnapshot(const v1::LoadHead& head, RecordBatch records);
  void TakeUnchanged(const v1::LoadHead& head);
  void TakeTooLarge(const v1::LoadHead& head, size_t bytes);
  void NoteResumed(const v1::LoadHead& head);
  void NoteClusterUnavailable() {
    Step([this] { core_.OnClusterUnavailable(); });
  }
  // Flush makes one update of all events since the last one.
  void Apply(const etcdserverpb::WatchResponse& response);
  void Flush();
  void TakeClaim(uint64_t revision, uint64_t epoch, const Claim& claim);
  void EndConfirmations() { confirmations_.EndAll(options_.scheduler->Now()); }
  // Receives the cluster's time, from a bookmark with this claim.
  void TakeTime(absl::Time time, const Claim& claim);
  void TakeAcceptances(const v1::ReportResponse& response);
  void TakeCheckIn(const v1::CheckInResponse& response, absl::Duration sent_at,
                   bool is_starting = false);
  void EndTrialsForGood();
  void Forget();
  // Returns false if the mirror rejects data or watches a heartbeat, which need frequent ticks.
  bool IsSettled() const {
    return !core_.rejection().is_active() && liveness_.heartbeat == INT64_MAX;
  }
  void Tick();

  void SetLink(Link link, const absl::Status& why);
  // An OK status ends the denial. The next SetLink tells the observer.
  void SetDenied(const absl::Status& why);
  // Whether an endpoint responds as a store that the client does not use. When that begins, the
  // observer hears of the next SetLink even if the link is stale already.
  void SetRefusesStore(bool refuses) {
    if (!std::exchange(refuses_store_, refuses) && refuses) has_news_ = true;
  }
  bool refuses_store() const { return refuses_store_; }
  // Why the client's site agents have not fed this mirror for a while, or an empty string.
  void SetSiteProblem(std::string_view problem) { site_problem_ = problem; }
  const std::string& site_problem() const { return site_problem_; }

  // No rollout is in progress, so nobody needs to hear of crashes during earlier ones.
  void ForgetCrashedRollouts() { RemoveDeadTrials(std::exchange(rollout_records_, {})); }
  // Hands the served records to the disk's thread, unless it has them. See
  // MirrorSet::WriteCopies for `at_served_revision`.
  void WriteSoon(bool at_served_revision = false);
  // If the cache files are gone, reports that and has them written again.
  void SetCacheLost(bool is_lost);
  // The last write. Call ReleaseDisk when the disk's thread has finished it.
  void Close();
  void ReleaseDisk() { files_.reset(); }

 private:
  class LiveImpl;

  // Runs an event of the core, and then its effects. If a callback causes another event, the
  // effects of that one follow those that are waiting.
  void Step(absl::FunctionRef<void()> event);
  void PostStep(absl::AnyInvocable<void(MirrorCore&)> event);
  // Runs `task` on the scheduler's thread, and waits. Returns false if that thread has stopped.
  bool RunAndWait(absl::FunctionRef<void()> task);
  void ShowCounts();
  void NoteUse();

  void Run(const effect::Validate& request);
  void Run(effect::Publish& publish);
  void Run(const effect::Notify& change) { callbacks_.Notify(change, published_, expired_until_); }
  void Run(const effect::ReportRejection& rejection);
  void Run(effect::ReportRejectedRecords& held_back);
  void Run(const effect::ReportForgotten&);
  void Run(const effect::BeginTrial& trial);
  void Run(const effect::ReportTrial& trial);
  void Run(const effect::EndTrial& trial);
  void Run(const effect::RequestBookmarks& hurry) { RequestBookmarks(hurry.revision); }
  void Publish(const MirrorSnapshot& records, VersionInfo info);
  void CatchUpLiveValues();

  // Lost revocations: mirror_restores.cc. StepToLoad is Step for the event of a load.
  void StepToLoad(const v1::LoadHead& head, absl::FunctionRef<void()> event);
  void UpdateLostRevocations();
  void SaveLostRevocations();

  // The cluster's time: mirror_time.cc.
  void RestoreTime(const CarriedTime& earlier);
  void ConsultWallClock();
  void SaveTimeIfDue();
  // Publishes again if time has changed what reads return, and calls the callbacks that are due.
  void FollowTime();

  // Live values: mirror_live.cc and live_handle.cc.
  // Returns what a live value is in one version, whose `record` of the key may be null. Any thread
  // may call it.
  absl::StatusOr<LiveCore::Aged> ReadLive(const LiveSlot& slot, const EntryView* record,
                                          const VersionInfo& info) const;
  void ShowLiveValues(const MirrorSnapshot& records, const VersionInfo& info);
  struct LiveRequest {
    std::string_view key;
    ParseAny parse;
    AnyValue default_value;  // May be null.
    bool needs_key = true;   // Whether it has no default to use while the key is absent.
  };
  // `record` is the one that `value` was parsed from, or null for a default. `source` is another
  // than kMirror if the value stands in for that of the served record.
  std::shared_ptr<LiveSlot> MakeSlot(const LiveRequest& request, const Entry* record,
                                     AnyValue value, Source source = Source::kMirror) const;
  bool RejectsTrial(std::string_view key, std::string_view why);
  bool Register(const std::shared_ptr<LiveSlot>& live);
  // These return a registered slot, or null. They may also make the mirror serve other data.
  // `is_invalid` says that the served data has the key, with a value that the parser rejects.
  std::shared_ptr<LiveSlot> TryAlternative(const LiveRequest& request);
  std::shared_ptr<LiveSlot> TryStandIn(const LiveRequest& request, bool is_invalid);
  // Returns the store's records of the key that the mirror and its cache have, the newest first. It
  // leaves out those that a deletion has ended for this request.
  std::vector<Entry> KnownRecordsOf(const LiveRequest& request);
  // Runs `task` on the scheduler's thread once no validator is running, and waits a while for that.
  void RunBetweenValidations(std::function<void()> task);
  void RunWaitingTasks();
  bool PassesValidators(const MirrorSnapshot& records) const;
  bool MayStandIn(const Entry& record);
  void Uncover(const LiveSlot& live);
  void RememberLiveValues(const StoreRecords& served, const protocol::StoreId& store);

  // The disk: mirror_disk.cc.
  void Run(const effect::RecordHang& hang);
  void Run(const effect::RecordProbation& record);
  void Run(effect::AppendToLog& append);
  void Run(effect::RecordFreshnessProof& record);
  void Run(const effect::MarkCacheGood& good);
  void Run(const effect::ForgetCrashes&);
  static void Run(const effect::RemoveCrashRecords& records) { RemoveDeadTrials(records.paths); }
  void Run(const effect::RemoveCache&);
  void RecordRollout(const RolloutMark& mark);
  void WriteCacheFile();
  void OnWritten(uint64_t build, uint64_t revision, const absl::Status& status);
  void TellDiskProblem(const absl::Status& status);
  void SetDiskFailure(const absl::Status& status);

  // The start: mirror_start.cc.
  void ReadOverrides();
  // Returns `file`, unless this mirror takes no override. It then reports that.
  Override UsableOverride(Override file);
  void TakeInheritedUpdate();
  absl::Status TryCopy(Loaded& copy, Version* bare);
  absl::Status ValidateHead(const MirrorSnapshot& before) const;

  Mirror handle_{this};
  MirrorCore core_;
  MirrorCallbacks callbacks_;
  MirrorSnapshot published_;
  CarriedTime time_;
  absl::Time saved_time_;
  absl::Duration save_time_at_ = -absl::InfiniteDuration();
  // What reads returned when `published_` was last published.
  int64_t expired_until_ = 0;
  bool serves_defaults_ = false;
  LastValidRecords last_valid_;
  LostRevocations lost_revocations_{options_.prefix};
  std::vector<std::function<void()>> waiting_tasks_;  // Of RunBetweenValidations.
  uint64_t live_values_opened_ = 0;
  std::shared_ptr<TrialUse> trial_use_;  // Of the newest trial, until it is over.
  const absl::Duration started_at_ = options_.scheduler->Now();
  absl::Duration read_at_ = -absl::InfiniteDuration();
  std::atomic<bool> is_supervisor_ = false;
  bool is_stepping_ = false;
  bool has_news_ = false;
  bool refuses_store_ = false;
  std::string site_problem_;

  std::unique_ptr<LastGood> files_;  // Null if there is no disk cache.
  std::string cache_dir_;
  DiskKeeper* keeper_ = nullptr;  // Also null after Close.
  size_t slot_ = 0;
  std::optional<Export> inherited_;           // From Succeed until Begin.
  std::function<Claim()> estimate_age_;       // Of the loaded copy. May be null.
  bool follows_crashed_trial_ = false;        // Constant after the start.
  std::vector<std::string> rollout_records_;  // Of crashes that blame only a proposed change.
  absl::Status disk_failure_;
  std::string disk_notice_;
};

}  // namespace holdfast::internal
