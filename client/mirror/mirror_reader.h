// The read path of a mirror, which is an in-memory copy of one prefix. It applies the prefix's
// policy to the published records, and computes their age. Every instance is a MirrorImpl, the
// subclass that publishes the records.
//
// An override is an operator's file that replaces some values. In a trial, the mirror serves the
// uncommitted change of a staged rollout. A key is withdrawn if reads of it fail because its newest
// change waits behind a rejected update.
//
// The policy decides what reads return once the data is too old: the data, an error, or the
// defaults, which are fallback values from the service. The store is the cluster. The public
// methods are thread-safe, and reads never block. The scheduler's thread is the one that updates
// the mirror.
#pragma once

#include <atomic>
#include <condition_variable>
#include <cstdint>
#include <functional>
#include <memory>
#include <mutex>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "base/clock.h"
#include "client/core/rejected_records.h"
#include "client/core/rejection_cause.h"
#include "client/disk/last_good.h"
#include "client/mirror/confirmations.h"
#include "client/mirror/mirror_tap.h"
#include "client/process/process.h"
#include "client/process/scheduler.h"
#include "client/versions/version_store.h"
#include "holdfast/mirror.h"
#include "holdfast/observer.h"
#include "holdfast/policy.h"

namespace holdfast::internal {

class MirrorReader {
 public:
  struct Options {
    std::string prefix;
    Policy policy = Policy::Latest();
    std::shared_ptr<const base::Clock> clock;  // Measures ages.
    // The fraction by which `clock` may run slow.
    double max_clock_slow = base::kDefaultMaxClockSlow;
    std::shared_ptr<Observer> observer;  // May be null.
    // Runs the thread that updates the mirror. It must not be null, and neither must `clock`.
    std::shared_ptr<Scheduler> scheduler;
    // Hooks for a program that serves this mirror to other programs. May be null.
    MirrorTap* tap = nullptr;
    // Reads the wall clock, which stands in for the cluster's time until that is known. May be
    // null.
    std::function<WallReading()> wall = nullptr;
  };
  // Whether a read applies the leases and the expiries of its keys. Ignore them only if the cluster
  // has confirmed the data since the read began, or if no such key can be valid for the caller.
  enum class Lifetimes { kApply, kIgnore };

  const std::string& prefix() const { return options_.prefix; }
  const Policy& policy() const { return options_.policy; }
  const std::shared_ptr<const base::Clock>& clock() const { return options_.clock; }

  // These read the published records, and return their freshness (how old they may be) too. A
  // Result<T> is a StatusOr of a struct with `value` and `fresh`. Visit calls `visit` with the
  // record, or with null if there is none. The record is valid only during that call, which must
  // not block or call this library. Get returns a copy, and Scan copies all records under `prefix`.
  //
  // The errors are InvalidArgument outside the mirror's prefix, DataLoss if there are neither
  // records nor defaults, and FailedPrecondition if the data is too old for the policy or a key is
  // withdrawn. Unless the data is proven fresh, a key that has expired is absent, and a fail-closed
  // policy also fails a read that includes a key with a lease.
  absl::StatusOr<Freshness> Visit(std::string_view key,
                                  absl::FunctionRef<void(const EntryView*)> visit) const;
  Result<std::optional<Entry>> Get(std::string_view key) const;
  Result<std::vector<Entry>> Scan(std::string_view prefix) const;
  Result<MirrorSnapshot> Snapshot(Lifetimes lifetimes = Lifetimes::kApply) const;
  // Returns a snapshot for reading only the keys in [begin, end), where an empty end means no
  // limit. An operator's override of other keys does not affect its age. A single overridden key is
  // served regardless of the policy.
  Result<MirrorSnapshot> SnapshotFor(std::string_view begin, std::string_view end,
                                     Lifetimes lifetimes = Lifetimes::kApply) const;
  // Returns all records of an adopted mirror, whatever their lifetimes. It does not fail for
  // withdrawn keys, so the caller must consult GetRejectedRecords and WithdrawnFromAdopter.
  Result<MirrorSnapshot> SnapshotForAdopter() const {
    return ReadRange("", "", Lifetimes::kIgnore, /*checks_withdrawn=*/false);
  }
  // The data for a mirror that is fed from this one: the store's own records and their age. The
  // override and the withdrawn keys are separate, in `info`. ExportRecords returns DATA_LOSS while
  // only defaults are served.
  struct Export {
    StoreRecords records;
    VersionInfo info;
    Freshness fresh;
  };
  absl::StatusOr<Export> ExportRecords() const;

  // Waits until the data is proven to be at most `max_age` old. Returns DeadlineExceeded after
  // `timeout`. A positive timeout on the scheduler's thread returns FailedPrecondition.
  absl::Status WaitFresh(absl::Duration max_age, absl::Duration timeout) const;
  // Waits until the data includes the write whose revision `token` names. It fails as WaitFresh
  // does, and with FailedPrecondition if the token is from another cluster or incarnation (an id
  // that changes with a restore or a forced recovery).
  absl::Status WaitFor(const Token& token, absl::Duration timeout) const;
  // Waits until the mirror serves this client's own write, or has rejected it. It returns at once
  // if neither can be expected, and on the library's threads, for which the mirror may be waiting.
  void AwaitOwnWrite(const Token& token, absl::Duration timeout) const;
  // Waits until the policy allows the data to be served. Returns false after `timeout`.
  bool WaitServing(absl::Duration timeout) const;
  // Waits until the mirror has caught up with the cluster at its start, or has given up on that.
  bool WaitStarted(absl::Duration timeout) const;
  // Requests bookmarks (watch progress notifications) immediately, until the mirror has reached
  // `revision`. This is needed because a write to other keys causes no event. Zero requests one
  // bookmark.
  void RequestBookmarks(uint64_t revision) const;
  // These let a reader make sure that the mirror is current (confirmations.h). `first` is a result
  // of confirmations().next(). In an outage, and once the budget is spent, Confirm returns false
  // and drops `waiter`, and AwaitConfirmation returns nullopt at once.
  Confirmations& confirmations() const { return confirmations_; }
  bool Confirm(Confirmations::Id first, Confirmations::Waiter waiter) const;
  std::optional<Confirmations::Id> AwaitConfirmation(Confirmations::Id first) const;

  // Records that the service is making progress, and will call this again within `next_within`. If
  // it does not, it counts as hanging, and the time no longer counts as evidence that the data is
  // good. An infinite duration ends the heartbeats.
  void Heartbeat(absl::Duration next_within);
  // Returns true if the next heartbeat is overdue. It is false if the service sends none.
  bool MissesHeartbeat() const;

  MirrorStatus status() const;
  // Returns the status as several lines of text for an operator.
  std::string Dump() const;
  // Returns the freshness of the served data. The defaults have no age.
  Freshness fresh() const;
  // Returns the age of the store's records, even while the defaults are served.
  Freshness RecordsFreshness() const { return FreshnessOf(Info()); }
  // Returns true with data of any age, with an override, or with defaults.
  bool has_data() const;
  // Returns why the store's records are not served, which means that reads fail or return the
  // defaults. Returns nullopt if they are served.
  std::optional<absl::Status> expired() const;
  // Returns the state of the mirror's connection and data, such as kConnecting, kLive or kStale.
  Link link() const { return link_.load(std::memory_order_relaxed); }
  // Returns true if the mirror has deleted its data because the store denied access for too long
  // (Policy::ForgetWhenDenied), until it serves the store's records again.
  bool forgotten() const { return forgotten_; }
  // Implements hf_mark_frozen. It takes no lock, so a forked child may call it.
  void MarkFrozen(std::string_view why);
  // Returns true if the mirror should have a disk cache, but cannot write one.
  bool disk_failing() const { return disk_failing_; }
  // Returns the id of the rollout whose change the mirror is validating or serving, or 0.
  uint64_t trial_id() const { return gauges_.trial; }
  // Returns why the mirror rejects an update, if it does. `until` is the remaining time.
  std::optional<RejectionCause> rejection_cause() const;
  // Returns the newest records that the mirror has received, for at least as long as it serves
  // older ones. They are available only if the mirror has a MirrorTap or is adopted, which means
  // that a reader such as Accounts has replaced its guards, the checks against mass deletions and
  // sudden growth.
  std::optional<RejectedRecords> GetRejectedRecords() const;
  // For a mirror with a MirrorTap, returns the served keys that the store has deleted, except in a
  // rejected mass deletion, or null. The empty key stands for all keys.
  std::shared_ptr<const WithdrawnKeys> EnforcedKeys() const;
  // For an adopted mirror, returns the keys that must not be used, because they have a change that
  // GetRejectedRecords lacks too. Returns null if there are none.
  std::shared_ptr<const WithdrawnKeys> WithdrawnFromAdopter() const {
    return Info().withdrawn_from_adopter;
  }

 private:
  friend class MirrorImpl;

  struct Gauges {
    std::atomic<uint64_t> updates = 0, rejections = 0, loads = 0, resumes = 0, trial = 0;
    std::atomic<size_t> memory_total = 0, memory_retired = 0;  // As of the last tick.
  };
  // The state that is reported to other threads. Only the scheduler's thread writes it, so that
  // thread may read it without the lock.
  struct ReportedState {
    std::mutex mutex;
    uint64_t rejected_revision = 0;
    RejectionCause cause;
    absl::Status denied;
    RejectedRecords rejected_records;
  };
  // Signs that the service is alive. The times are in nanoseconds, by the scheduler's clock.
  struct Liveness {
    std::atomic<bool> was_read = false;  // Since the last tick.
    std::atomic<int64_t> heartbeat = INT64_MAX, heartbeat_due = INT64_MAX;
  };
  struct Waiters {
    std::mutex mutex;
    std::condition_variable changed;
    std::atomic<int> count = 0;
  };

  explicit MirrorReader(Options options);
  ~MirrorReader() { delete frozen_why_.load(); }

  VersionInfo Info() const;
  absl::Duration AgeOf(const Claim& claim) const;
  absl::Duration Uptime() const { return absl::Nanoseconds(options_.clock->Sample().boot_ns); }
  bool IsFresh(const Claim& claim) const;

  // What the reads of one version return at this moment.
  struct ReadRule {
    bool serves_defaults = false;
    bool serves_leases = true;
    int64_t expired_until = 0;  // Keys that have expired by this time are absent.
  };
  // Every read goes through this function, which applies the policy and then the keys' lifetimes.
  absl::StatusOr<ReadRule> RuleFor(const VersionInfo& info, Lifetimes lifetimes) const;
  // Its two parts. MayServe returns true if the records may be served, and false if the defaults
  // are served instead.
  absl::StatusOr<bool> MayServe(const VersionInfo& info) const;
  int64_t ExpiredUntil(const VersionInfo& info) const;
  bool ServesDefaults(const VersionInfo& info) const { return !MayServe(info).value_or(true); }

  struct KeyRead {
    Freshness fresh;
    bool has_record = false;  // The read returns the version's record.
    bool is_default = false;  // It returns what the defaults have.
  };
  // Reads one key of the version that `info` describes. `record` is null if that lacks the key.
  absl::StatusOr<KeyRead> ReadKey(std::string_view key, const EntryView* record,
                                  const VersionInfo& info) const;
  Result<MirrorSnapshot> ReadRange(std::string_view begin, std::string_view end,
                                   Lifetimes lifetimes, bool checks_withdrawn) const;
  using EntryVisitor = absl::FunctionRef<void(const EntryView* entry, uint64_t incarnation)>;
  absl::StatusOr<Freshness> VisitWith(std::string_view key, EntryVisitor visitor) const;
  absl::Status CheckUnderPrefix(std::string_view key) const;
  absl::Status LeaseError(std::string_view key, const Freshness& fresh) const;
  // Fails if a key in [begin, end) is withdrawn. An empty end means no limit.
  absl::Status CheckWithdrawn(std::string_view begin, std::string_view end,
                              const VersionInfo& info) const;
  // `trial` says whether the keys that are read include a proposed change.
  Freshness FreshnessOf(const VersionInfo& info, bool trial) const;
  Freshness FreshnessOf(const VersionInfo& info) const {
    return FreshnessOf(info, info.trial != nullptr);
  }
  // Returns the freshness of a value that is not in the store's newest revision, and therefore has
  // no age (Freshness W6).
  Freshness FreshnessWithoutAge(Source source, const VersionInfo* info = nullptr) const;
  const MirrorSnapshot& DefaultsOf(const VersionInfo& info) const;
  absl::Status CheckMayWait(absl::Duration timeout) const;
  template <class Ready>
  absl::Status WaitUntil(Ready ready, absl::Duration timeout, const char* what) const;
  void WakeWaiters() const;
  void NoteRead() const {
    if (!liveness_.was_read.load(std::memory_order_relaxed)) liveness_.was_read = true;
  }
  void NoteRead(std::string_view key, const VersionInfo& info) const;
  // In a forked child, no thread updates the mirror.
  bool IsInForkedChild() const { return process_ != ProcessGeneration(); }

  const Options options_;
  // These two are constant after the start, and may be null.
  std::function<void(uint64_t revision)> request_bookmarks_;
  std::function<void()> request_confirmation_;
  VersionStore store_;
  const MirrorSnapshot defaults_;
  const uint64_t process_ = ProcessGeneration();
  std::atomic<Link> link_ = Link::kConnecting;
  std::atomic<bool> forgotten_ = false;
  std::atomic<bool> adopted_ = false;
  std::atomic<const std::string*> frozen_why_ = nullptr;  // Owned. It is set at most once.
  std::atomic<bool> has_started_ = false;
  std::atomic<bool> disk_failing_ = false;
  Gauges gauges_;
  mutable Liveness liveness_;
  mutable ReportedState reported_;
  mutable Waiters waiters_;
  mutable Confirmations confirmations_;
};

}  // namespace holdfast::internal
