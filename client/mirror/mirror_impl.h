// One mirrored prefix: its data, what may be served of it, and how new data becomes what is served.
//
//   feed (snapshot, events) ──► head ──guards, Judge──► accepted ──trial noted──► published ──►
//   reads
//                                 └─ refused: the accepted set stays, its claim stops (Freshness
//                                 W4)
//
// A refused set is not dropped: events go on to change the head, and each new head is judged whole
// against what is served. So the change that mends a bad set brings everything behind it along.
//
// Threads: "reader" methods from any thread; "engine" methods on the scheduler's thread only; Start
// methods before the engine knows of the mirror.
#pragma once

#include <atomic>
#include <condition_variable>
#include <cstdint>
#include <functional>
#include <map>
#include <memory>
#include <mutex>
#include <optional>
#include <string>
#include <vector>

#include "base/clock.h"
#include "base/rng.h"
#include "client/common/process.h"
#include "client/disk/disk_keeper.h"
#include "client/disk/last_good.h"
#include "client/disk/scheduler.h"
#include "client/mirror/excuses.h"
#include "client/mirror/guards.h"
#include "client/mirror/held_before.h"
#include "client/mirror/hold.h"
#include "client/mirror/judge.h"
#include "client/mirror/live_keys.h"
#include "client/mirror/mirror_tap.h"
#include "client/mirror/probation.h"
#include "client/mirror/quarantine.h"
#include "client/mirror/refused_set.h"
#include "client/mirror/rollout_part.h"
#include "client/mirror/version.h"
#include "client/versions/version_store.h"
#include "etcd/rpc.pb.h"
#include "holdfast/client.pb.h"
#include "holdfast/live.h"
#include "holdfast/mirror.h"
#include "holdfast/observer.h"
#include "holdfast/policy.h"

namespace holdfast::internal {

// A mirror that begins with its copy on disk takes nothing new for so long after Client::Open: the
// parsers of live values come then, and must have their say before what they would refuse is
// served.
inline constexpr absl::Duration kLiveGrace = absl::Seconds(1);
// What was refused because its judgement took too long is judged again, first after so long.
inline constexpr absl::Duration kAskAgainFirst = absl::Seconds(1);
inline constexpr absl::Duration kAskAgainMax = absl::Seconds(60);
// While a set is refused, old versions stay in memory with the one that is served. Beyond this, and
// the size of the set, both are built anew without them.
inline constexpr size_t kRetiredBytesMax = size_t{64} << 20;
// Rollout S7: a trial that no member renews ends after so long.
inline constexpr absl::Duration kTrialLeaseMax = absl::Seconds(60);

class MirrorImpl : public std::enable_shared_from_this<MirrorImpl> {
 public:
  struct Options {
    std::string prefix;
    Policy policy = Policy::FailStatic();
    std::shared_ptr<const base::Clock> clock;  // of ages
    double max_clock_slow = base::kDefaultMaxClockSlow;
    std::shared_ptr<Observer> observer;  // may be null
    std::shared_ptr<Scheduler> scheduler;
    MirrorTap* tap = nullptr;  // may be null
  };

  explicit MirrorImpl(Options options);
  ~MirrorImpl();

  // --- start ---
  // Reads the copy on disk and serves it, the operator's file in force. OK too if there is none;
  // not OK: what is wrong with what is there, for people.
  absl::Status LoadFromDisk(std::unique_ptr<LastGood> files);
  void NoteDiskFailure() { disk_failing_ = true; }
  LastGood* files() const { return files_.get(); }
  DiskKeeper::Events DiskEvents();
  void AttachDisk(DiskKeeper* keeper, size_t slot);
  // Whom Hurry tells, on its caller's thread.
  void AttachFeed(std::function<void(uint64_t revision)> hurry) { hurry_ = std::move(hurry); }

  // --- readers ---
  absl::StatusOr<Freshness> Visit(std::string_view key,
                                  absl::FunctionRef<void(const EntryView*)> visit) const;
  Result<std::optional<Entry>> Get(std::string_view key) const;
  Result<MirrorSnapshot> Snapshot() const;
  // For a read of the keys in [begin, end) alone (an empty end: none): an operator's values beside
  // them take nothing from its age. One key of his is served whatever the policy says, as by Get.
  Result<MirrorSnapshot> SnapshotFor(std::string_view begin, std::string_view end) const;
  // For a mirror that is fed by this one: the store's records and their age, with the operator's
  // file and the withdrawn keys apart from them. Defaults count as DATA_LOSS.
  struct Export {
    StoreRecords records;
    VersionInfo info;
    Freshness fresh;
  };
  absl::StatusOr<Export> ExportRecords() const;
  Result<std::vector<Entry>> Scan(std::string_view prefix) const;
  absl::Status WaitFresh(absl::Duration max_age, absl::Duration timeout) const;
  absl::Status WaitFor(const Token& token, absl::Duration timeout) const;
  // Has marks sent now, not at the next beat, until the head is at `revision`: a write to other
  // keys brings no event. 0: one mark.
  void Hurry(uint64_t revision) const;
  // Waits until data may be served under the policy, its age included; false: not within `timeout`.
  bool WaitServing(absl::Duration timeout) const;
  // Waits until what came from the store in this run has an age; nothing to wait for otherwise.
  void WaitProven(absl::Duration timeout) const;
  bool has_data() const;  // of whatever age, or defaults
  // The last attempt to write the copy to disk has failed.
  bool disk_failing() const { return disk_failing_; }
  MirrorStatus status() const;
  // Why it rejects an update, and `until` as the time that is left.
  std::optional<Hold> hold() const;
  Freshness fresh() const;
  // Of the store's records, even while the defaults are served.
  Freshness RecordsFreshness() const { return FreshnessOf(Info()); }
  absl::StatusOr<std::shared_ptr<LiveCore>> OpenLive(std::string_view key, const ParseAny& parse);
  void OnChange(Mirror::Changed changed);
  void MarkGood(uint64_t revision);
  void MarkAccepted(uint64_t revision);
  void MarkBad(std::string_view why);
  uint64_t trial_id() const { return trial_id_; }  // as MirrorStatus::trial
  // An earlier process has crashed while it had a change on trial.
  bool follows_crashed_trial() const { return follows_crashed_trial_; }
  const std::string& prefix() const { return options_.prefix; }
  const Policy& policy() const { return options_.policy; }
  Mirror* handle() { return &handle_; }
  std::string Dump() const;

  // --- for a reader inside this library (Accounts); any thread ---
  static MirrorImpl* Behind(Mirror* mirror) { return mirror->impl_; }
  const std::shared_ptr<const base::Clock>& clock() const { return options_.clock; }
  // The reader survives any data, and going back would bring back rights: so from now on nothing is
  // on trial. `guard` runs on the engine's thread, in place of the guards of deletion and growth.
  void Adopt(Guard guard);
  // Of an adopted mirror, or one with a tap: the newest set, for at least as long as what is served
  // is superseded.
  std::optional<RefusedSet> HeldBack() const;
  // An adopted mirror's reads do not fail for withdrawn keys, so its reader must look. May be null.
  std::shared_ptr<const WithdrawnKeys> Withdrawn() const { return Info().withdrawn; }

  // --- engine ---
  struct Position {
    uint64_t revision = 0;  // 0: nothing yet
    protocol::StoreId store;
    std::string digest;  // empty: no statement
    uint64_t epoch = 0;  // as in Version
  };
  Position position();
  const protocol::StoreId& store() const { return head_.store; }
  // The observer hears of the next SetLink even if the link stays as it is.
  void NoteNews() { news_ = true; }
  // The engine begins with this mirror.
  void Begin() {
    if (accepted_.from_disk) take_from_ = absl::InfiniteDuration();
  }
  // Client::Open returns now.
  void Opened() {
    if (take_from_ == absl::InfiniteDuration()) take_from_ = options_.scheduler->Now() + kLiveGrace;
  }
  // Before the records of each load. It counts from the next Flush on.
  void TakeOverrideOfAgent(const v1::LoadHead::Override& told);
  uint64_t override_of_agent() const { return agents_file_id_; }
  MirrorTap* tap() const { return options_.tap; }
  // A whole copy of the prefix at head.revision.
  void TakeSnapshot(const v1::LoadHead& head, std::vector<v1::LoadResponse> parts);
  // The data is unchanged up to this revision.
  void TakeUnchanged(const v1::LoadHead& head);
  void TakeTooLarge(const v1::LoadHead& head, size_t bytes);
  void NoteResumed(const v1::LoadHead& head);
  // Events of whole revisions; Flush makes a head of all that came since the last one.
  void Apply(const etcdserverpb::WatchResponse& response);
  void Flush();
  // Freshness W2: everything up to `revision` has been applied; `claim` and `epoch` are of that.
  void TakeClaim(uint64_t revision, uint64_t epoch, Claim claim);
  void SetLink(Link link, const absl::Status& why);
  Link link() const { return link_.load(std::memory_order_relaxed); }
  // OK: no longer. The next SetLink tells the observer.
  void SetDenied(const absl::Status& why);
  // Policy::ForgetWhenDenied: as if it had never had anything of the store. Not while a set is
  // being judged, and the disk may fail: to be called at each further denial.
  void Forget();
  bool forgotten() const { return forgotten_; }  // any thread
  void Tick();
  // Hands what is served to the disk's thread, unless that has it.
  void WriteSoon();
  // What cannot wait for the disk's next turn; then no more is written. ReleaseDisk when it is
  // done.
  void Close();
  void ReleaseDisk() { files_.reset(); }
  void FillReport(v1::PrefixReport* report) const;
  // Changes K1: a guard holds the head, and the answer to a report may let it through.
  bool awaits_acceptance() const { return hold_.EndsByApproval() && heeds_accept(); }
  void TakeAcceptances(const v1::ReportResponse& response);
  // Changes with every refusal and its end: a reason to report soon.
  uint64_t refusals_seen() const { return refusals_seen_; }
  void FillCheckIn(v1::MirrorCheckIn* out) const;
  void TakeCheckIn(const v1::CheckInResponse& response, absl::Duration sent_at);
  // Changes when there is a reason to check in at once.
  uint64_t rollout_news() const { return rollouts_.news() + refusals_seen_; }
  bool validating() const { return candidate_.has_value(); }
  void EndTrialsForGood();
  // No rollout is in progress, so nobody needs to hear of crashes during earlier ones.
  void ForgetCrashedRollouts();
  std::optional<absl::Status> expired() const;  // why reads are refused now

 private:
  class LiveImpl;

  // Readers' side.
  VersionInfo Info() const;
  absl::Duration AgeOf(const Claim& claim) const;
  // Than the one that is served: better proven, or of a smaller age.
  bool Better(const Claim& claim) const;
  // `info`: of what the record is part of; null: it is a default.
  using Look = absl::FunctionRef<void(const EntryView* entry, const VersionInfo* info)>;
  absl::StatusOr<Freshness> VisitWith(std::string_view key, Look look) const;
  // OK: the data may be served; false in place of it: the defaults are.
  absl::StatusOr<bool> MayServe(const VersionInfo& info) const;
  absl::Status CheckLeased(const EntryView& entry, const VersionInfo& info) const;
  // Of the keys in [begin, end); an empty end: none.
  absl::Status CheckWithdrawn(std::string_view begin, std::string_view end,
                              const VersionInfo& info) const;
  // `trial`: of keys that include a proposed change. By default, of all keys.
  Freshness FreshnessOf(const VersionInfo& info, bool trial) const;
  Freshness FreshnessOf(const VersionInfo& info) const {
    return FreshnessOf(info, info.trial != nullptr);
  }
  // Of what does not stand in the store's newest revision: it has no age (Freshness W6).
  Freshness Ageless(Source source, const VersionInfo* info = nullptr) const;
  // Of all keys that begin with `prefix`; `defaults`: those are what is served.
  Freshness FreshnessIn(std::string_view prefix, const VersionInfo& info, bool defaults) const;
  const MirrorSnapshot& DefaultsOf(const VersionInfo& info) const;
  absl::Status CheckMayWait(absl::Duration timeout) const;
  template <class Ready>
  absl::Status WaitUntil(Ready ready, absl::Duration timeout, const char* what) const;

  // Engine's side.
  // The head is of this revision, and this history; true: of another history than before.
  bool TakeOrigin(const v1::LoadHead& head);
  void Build();
  void Consider();
  std::optional<Hold> CheckHead(bool looked_at) const;  // all that needs no judge
  std::vector<Policy::ValidatorTerms> ValidatorsOfHead();
  absl::Status CheckGuards() const;
  absl::Status AskGuards(const Excused& excused) const;
  // An etcd has no incarnation, and accepts nothing.
  bool heeds_accept() const {
    return !options_.policy.ignore_accept() && head_.store.incarnation != 0;
  }
  void OnVerdict(const Verdict& verdict);
  void Accept(const Version& version, const std::vector<Verdict::Parsed>& parsed);
  bool Register(const std::shared_ptr<LiveSlot>& live);
  void Refuse(const Version& version, const Hold& hold);
  void Refuse(uint64_t revision, const Hold& hold);
  void EndRefusal();
  void DropRecords();
  void Publish();
  void Notify() const;
  void Reroot();
  // Not even until the next tick: a crash is then held against no data.
  bool without_probation() const {
    return fails_closed() || options_.policy.probation() == absl::ZeroDuration();
  }
  bool fails_closed() const { return options_.policy.rule() == Policy::Rule::kFailClosed; }
  // Going back to an older set could bring back a right.
  bool keeps_revocations() const { return fails_closed() || adopters_guard_ != nullptr; }
  void AppendToJournal(const JournalChange& change);
  // Before `next` is served. False: it needs no entry.
  bool JournalChangeTo(const Version& next);
  void Withdraw(const Version& refused, const absl::Status& why);
  void WithdrawAll(uint64_t revision);
  void AddWithdrawal(const JournalChange& change);
  void EndWithdrawalAt(const Version& served);  // Before that becomes accepted_.
  std::shared_ptr<const WithdrawnKeys> AllWithdrawn() const;
  // Takes it in, and lays nothing over the head yet.
  void ReadOverrideOfAgent(const v1::LoadHead::Override& told);
  void EstimateAge();
  bool writes_accepted() const { return accepted_.layer == nullptr || keeps_revocations(); }
  void NoteTrial();
  void EndProbation();
  void TellHeldBack();
  void OnGood(uint64_t revision);
  GenerationInfo Generation() const;
  void NoteClaim();
  void OnWritten(uint64_t build, uint64_t revision, const absl::Status& status);
  void OnOverride(absl::StatusOr<LastGood::Override> changed);
  void LayOver(const LastGood::Override& file);
  void BeginWith(const Loaded& copy);
  absl::Status JudgeCopy(const Loaded& copy, const LastGood::Override& file, Version* bare);
  absl::Status JudgeHead(const MirrorSnapshot& before) const;
  void TakeHead();
  void TellDiskProblem(const absl::Status& status);

  // Rollouts: mirror_trial.cc. None of these considers the head afterwards.
  std::string WhyNoTrial() const;  // empty: it can begin one
  void BeginTrial(const v1::CheckInResponse::Offer& offer, absl::Duration until);
  void LayTrial(std::shared_ptr<const ProposedChange> change);  // null: none
  void NoteRollout(const RolloutMark& mark);
  void TellTrial(const ProposedChange& change, bool serving, const absl::Status& why);
  void NoteTrialServed();
  void ReviewTrial();
  void LiftTrial(const absl::Status& why);      // from the head
  void EndTrial(const absl::Status& why = {});  // also in what is served
  // True: the proposed change in `version` is to blame for `why`, and is dropped.
  bool RejectsTrial(const Version& version, const absl::Status& why);
  void ServeInstead(const StoreRecords& older);
  void GoBackToGood(std::string_view why);
  std::vector<std::shared_ptr<LiveSlot>> ParseServed();
  static void TellLives(const std::vector<std::shared_ptr<LiveSlot>>& parsed);

  const Options options_;
  std::function<void(uint64_t revision)> hurry_;  // constant after the start; may be null
  Mirror handle_{this};
  VersionStore store_;
  Overlay overlay_{&store_, &options_.policy.defaults()};
  const MirrorSnapshot defaults_{overlay_.DefaultsUnder({})};  // the policy's

  // --- what readers see beside the store ---
  std::atomic<Link> link_{Link::kConnecting};
  std::atomic<size_t> memory_total_{0}, memory_retired_{0};  // as of the last tick
  std::atomic<uint64_t> updates_{0}, rejections_{0}, loads_{0}, resumes_{0};
  mutable std::mutex told_mutex_;  // of the refusal, for status()
  uint64_t told_refused_revision_ = 0;
  Hold told_hold_;
  absl::Status told_denied_;   // the engine, which alone writes it, reads it without the lock
  RefusedSet told_held_back_;  // and so this
  const uint64_t process_ = ProcessGeneration();
  std::atomic<bool> forgotten_ = false;
  std::atomic<bool> adopted_ = false;
  std::atomic<bool> disk_failing_ = false;
  std::atomic<uint64_t> trial_id_ = 0;
  bool follows_crashed_trial_ = false;  // constant after the start
  mutable std::mutex wait_mutex_;
  mutable std::condition_variable wait_changed_;
  mutable std::atomic<int> waiters_{0};

  // --- the engine's own ---
  Version head_;                      // its build counts heads
  uint64_t forks_ = 0;                // as in Version; it survives Forget
  bool head_changed_ = false;         // since the last build
  uint64_t judged_build_ = 0;         // the last head that was judged, or is being judged
  std::optional<Version> candidate_;  // being judged
  bool candidate_is_void_ = false;    // Its verdict no longer counts.
  std::optional<Claim> head_claim_;   // newest, and the build that it is of
  uint64_t head_claim_build_ = 0;
  std::optional<Claim> candidate_claim_;  // newest that is of candidate_ or before

  Version accepted_;
  Claim claim_;  // of accepted_
  bool usable_ = false;
  bool news_ = false;  // for the observer, whether or not the link changes
  uint64_t refused_revision_ = 0;
  uint64_t refusing_since_ = 0;         // the first of the revisions that were refused in a row
  Hold hold_;                           // of that refusal
  uint64_t last_refused_revision_ = 0;  // It stays when the refusal ends.
  absl::Duration ask_again_wait_ = kAskAgainFirst;
  uint64_t refusals_seen_ = 0;
  uint64_t guards_waived_to_ = 0;  // a revision: somebody has looked
  Excuses excuses_;                // of the head's history
  HeldBefore held_before_{options_.policy.hold_if_grows(), DeletedShareMax(options_.policy)};

  // The keys of a revision that was refused by itself, each with its mod_revision (0: deleted).
  std::map<std::string, uint64_t, std::less<>> refused_keys_;
  std::shared_ptr<const WithdrawnKeys> withdrawn_;
  std::shared_ptr<const WithdrawnKeys> agents_withdrawn_;
  bool withdrawal_unwritten_ = false;  // Then a new generation would serve those keys again.
  uint64_t withdrawn_until_ = 0;       // a revision

  Override own_file_;
  Override agents_file_;
  uint64_t agents_file_id_ = 0;

  Guard adopters_guard_;  // null: not adopted
  std::unique_ptr<Judge> judge_;
  std::vector<Mirror::Changed> changed_;
  LiveKeys lives_;

  Probation probation_{options_.policy.probation()};
  Quarantine quarantine_{options_.policy.quarantine_at_once()};
  absl::Duration take_from_ = -absl::InfiniteDuration();  // see kLiveGrace

  // Also true of the last good set. nullopt: that is of another history, or there is none.
  std::optional<Claim> claim_of_good_;

  RolloutPart rollouts_{base::RandomNonZero()};
  bool forgot_crashed_rollouts_ = false;
  absl::Duration ignore_bad_until_ = -absl::InfiniteDuration();
  absl::Duration withdraw_trial_at_;  // of a committed one that is still being served
  bool trials_ended_ = false;
  bool parse_owed_ = false;  // Live values still show what is no longer served.

  // Disk.
  std::unique_ptr<LastGood> files_;
  DiskKeeper* keeper_ = nullptr;
  size_t slot_ = 0;
  uint64_t written_build_ = 0;
  uint64_t written_revision_ = 0;
  uint64_t loaded_revision_ = 0;
  std::function<Claim()> claim_of_disk_;  // Null unless the age of what was loaded is unknown.
  absl::Duration next_disk_try_;
  bool removal_failed_ = false;
};

}  // namespace holdfast::internal
