// Last-known-good copies of one prefix on disk: written while all is well, read when nothing else
// is there. Format and rules: docs/internals/disk-cache.md; Freshness 7.
//
// A generation is one file with all records at one revision. Later versions are appended to its
// log, as steps, and so are the claims for the newest data. Beside it, a file holds each process's
// *trial*: what it has begun to serve and has not yet proven good. This class only stores them.
// client/core/quarantine.h decides what a crash means.
// A LastGood that is destroyed in an orderly way, or whose process exits with code 0, takes its
// trial back: that is no crash. Another exit code, kill -9 and a power cut are.
//
// Crash safety: a generation is written to a temporary file, fsynced, renamed, the directory
// fsynced; a torn or damaged file is never read as data (CRC32C by block, digest of the whole),
// only passed over. The trial is on disk, in the kernel's cache at least, before the data is
// served: a crash of the process keeps it, a power cut may lose it. Sharing: any number of
// processes read and write, and none waits long for another (client/disk/cache_tip.h). The
// trial is each process's own; what a dead process had on trial is suspect to all.
//
// Threads: one at a time, and calls block on the disk: not for the thread that feeds the mirror.
// The exceptions are NoteTrial and NoteChange: a few microseconds, and from any thread, beside the
// others.
#pragma once

#include <cstdint>
#include <functional>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "absl/functional/function_ref.h"
#include "absl/status/status.h"
#include "absl/status/statusor.h"
#include "absl/time/time.h"
#include "base/clock.h"
#include "base/wall_reading.h"
#include "client/common/claim.h"
#include "client/disk/changed_keys.h"
#include "client/disk/override_file.h"
#include "client/disk/snapshot_summary.h"
#include "client/disk/time_file.h"
#include "client/disk/trial_file.h"
#include "client/process/disk_file.h"
#include "client/versions/record_batch.h"
#include "client/versions/version_store.h"
#include "holdfast/entry.h"
#include "holdfast/snapshot.h"
#include "protocol/record_digest.h"
#include "protocol/store_id.h"

namespace holdfast::internal {

using base::WallReading;

// The clocks, the kernel's boot id and the time namespace. All replaceable in tests.
struct Surroundings {
  std::shared_ptr<const base::Clock> clock;  // not null
  std::function<WallReading()> wall;
  std::string boot_id;         // of the running kernel
  std::string time_namespace;  // "" if the kernel has none

  static Surroundings OfThisMachine();
};

// What is known of a generation beside its records.
struct GenerationInfo {
  protocol::StoreId store = {};  // The file does not keep its time.
  uint64_t revision = 0;
  Claim claim = {};  // of the process that wrote it: in `clock`'s samples
  std::vector<SnapshotSummary> held_before = {};  // `ago`: as of now
  // The newest revision that the writing process has received, served or not. It is not stored.
  uint64_t received_revision = 0;
};

// All records, in key order, given to `visit` until it returns false. It may be called twice.
using RecordVisitor = absl::FunctionRef<bool(const EntryView&)>;
using RecordScan = std::function<void(RecordVisitor visit)>;

// Returns the record of a key, or nullopt if there is none.
using RecordFinder = std::function<std::optional<EntryView>(std::string_view key)>;

// How much a write may wait for.
enum class Urgency {
  kNormal,
  kFlush,       // It does not wait for the pause between two cache files.
  kLastChance,  // Nor does it wait for other processes, because it will not be tried again.
};

// The keys that a mirror does not serve while it rejects an update.
struct Withdrawals {
  using Keys = std::shared_ptr<const WithdrawnKeys>;  // Null if there are none.
  Keys withdrawn = nullptr;
  // Keys whose rejected change Accounts, or an agent's Workers KV, has enforced. Only those readers
  // stop serving them.
  Keys enforced = nullptr;
  uint64_t until = 0;  // They end with the data of this revision.
};

// One version of a mirror's data, for the cache.
struct CacheUpdate {
  GenerationInfo info = {};
  protocol::RecordDigest digest = {};  // Of the records.
  // These keep the records alive. `find` is called only for the changed keys.
  RecordScan scan = nullptr;
  RecordFinder find = nullptr;
  ChangedKeys changed = {};  // Since the update before.
  bool on_trial = false;
  // True if any change may be a revocation. The mirror then calls NoteChange for each, and no start
  // falls back to earlier data.
  bool may_revoke = false;
  Withdrawals withdrawals = {};
};

struct Loaded {
  // The claim as Freshness 7 has it now: proven, estimated or unknown, of Source::kDisk. Its
  // revision may be later than info.revision: up to there no record of the prefix changed.
  GenerationInfo info;
  uint64_t generation = 0;         // its number
  uint32_t step = 0;               // of its log; 0: the file alone
  RecordBatch entries;             // Ascending by key.
  bool good = false;               // past its probation
  protocol::RecordDigest digest;   // of the records
  protocol::RecordDigest content;  // of their keys and values
  // What is wrong with the files that were passed over, for people.
  std::vector<std::string> passed_over;
  bool may_revoke = false;      // See CacheUpdate.
  bool has_old_format = false;  // See old_cache.h.
  Withdrawals withdrawals;
  // Computes info.claim again, which helps once the wall clock is synchronized. May be null.
  std::function<Claim()> claim_now;

  bool WasWrittenAfter(const Loaded& other) const {
    if (has_old_format != other.has_old_format) return other.has_old_format;
    return generation != other.generation ? generation > other.generation : step > other.step;
  }
};

class LastGood {
 public:
  struct Options {
    std::string dir;  // made if missing, with all above it, mode 0700
    std::string prefix;
    int keep_generations = 3;
    double max_clock_slow = base::kDefaultMaxClockSlow;
    Surroundings surroundings = Surroundings::OfThisMachine();
    base::FileStep before_step = {};  // for tests
    // Load takes the newest data or none.
    bool newest_only = false;
    // The directory that has `dir` as the subdirectory of one cluster, if any. It has the override.
    std::string parent_dir = {};
  };

  // Never fails for what lies in the directory. Not OK: it cannot be made or read at all; the
  // mirror then goes on without a disk.
  static absl::StatusOr<std::unique_ptr<LastGood>> Open(Options options);
  // An orderly end: what was on trial is not suspect for that. A generation written on trial stays
  // unproven.
  virtual ~LastGood() = default;

  // The newest usable generation. NOT_FOUND: none, and why. `rejected`, called with each candidate
  // from the newest on, may pass it over (for instance because a validator refuses it) by a status
  // that says why; null: none is. One that is unproven is on trial from then on.
  // It may take the candidate's entries, which the result then lacks.
  using Rejected = std::function<absl::Status(Loaded&)>;
  virtual absl::StatusOr<Loaded> Load(const Rejected& rejected) = 0;
  // Syncs the loaded changes, if the process that wrote them was killed before it could. In an
  // outage no later write would do that. It does nothing until the next Load.
  virtual void SyncLoaded() = 0;

  // Appends these records' changes if the log can take them, or else writes a new generation;
  // afterwards at most keep_generations sound ones are there. While this one is on trial up to
  // three are, for the newest good one is always among them, and one whose probation ends before
  // this one's. A generation written while `on_trial` counts as good only once MarkGood said so.
  // OK: the cache has these records. Aborted: the write is postponed, as for another process that
  // is writing; try again soon. AlreadyExists: another process has written a revision that this one
  // has yet to receive. ResourceExhausted: the disk is full; others: it failed. Older generations
  // are then untouched.
  virtual absl::Status WriteRecords(CacheUpdate update, Urgency urgency) = 0;

  // The newest claim for the newest written or loaded generation; info.revision is that
  // generation's, or nothing happens. info.claim.revision may be later, if no record of the prefix
  // has changed since. At most once a second reaches the file; no fsync.
  // Returns DataLoss if the cache no longer keeps that data safely, so it has to be written again.
  virtual absl::Status NoteClaim(const GenerationInfo& info) = 0;

  // These changes are about to be served and not yet proven good; replaces the trial before it.
  // Empty, with no set: nothing is on trial, no generation either.
  // InvalidArgument: too many changes; name the set.
  virtual absl::Status NoteTrial(const std::vector<Suspect>& changes,
                                 const std::optional<protocol::RecordDigest>& set) = 0;
  // While the service hangs, the data that is written to the cache is not added to its record,
  // because that may be later than the cause. Threads: as NoteTrial.
  virtual void NoteHang(bool is_hanging) = 0;
  // This process is about to validate the change of a rollout; an empty mark: it no longer has one.
  // Threads and cost: as NoteTrial.
  virtual absl::Status NoteRollout(const RolloutMark& mark) = 0;
  // The newest revision that this process knows of, for its next record. Threads: as NoteTrial.
  virtual void NoteSeen(const StorePosition& seen) = 0;
  // Returns the records of crashed processes, the newest first, and notes when they were found.
  virtual std::vector<DeadTrial> Crashes() = 0;
  // Returns an error if this process cannot create files in the directory.
  virtual absl::Status CheckWritable() = 0;
  // This data is about to be served, and the next Load shall return nothing older. If that fails,
  // the generations are removed, which needs no space. From now on, WriteRecords writes this data
  // in place of any other, because it is the newest.
  virtual absl::Status NoteChange(CacheUpdate update) = 0;
  // The agent's override, as a serialized LoadHead.Override. Empty: there is none. Any one thread.
  virtual absl::Status NoteOverrideOfAgent(const std::string& bytes) = 0;
  virtual absl::StatusOr<std::string> ReadOverrideOfAgent() const = 0;
  // An encoded LostRevocations (client/mirror/lost_revocations.h). Empty: there is none, or it
  // cannot be read. Threads: as NoteOverrideOfAgent.
  virtual absl::Status SaveLostRevocations(const std::string& bytes) = 0;
  virtual std::string ReadLostRevocations() const = 0;
  // Saves the last valid record of a live value.
  virtual absl::Status SaveLiveValue(const protocol::StoreId& store, const Entry& record) = 0;
  // These save and read the cluster's time.
  virtual void SaveTime(absl::Time at_boot) = 0;
  virtual std::optional<CarriedTime> ReadTime() const = 0;
  // Returns all records of `key` from this store that the directory has, the newest first. Any
  // thread may call it, beside the other methods.
  virtual std::vector<Entry> RecordsOf(const protocol::StoreId& store,
                                       std::string_view key) const = 0;
  // Generations that this process wrote or loaded, of this incarnation and up to this revision, are
  // good. Trials are NoteTrial's.
  virtual absl::Status MarkGood(uint64_t revision) = 0;
  // Suspects of earlier processes need no longer be remembered.
  virtual absl::Status ForgetSuspects() = 0;
  // Removes all that holds keys or values of the prefix, whichever process wrote it; the operator's
  // file stays. Not OK: something is left.
  virtual absl::Status RemoveAll() = 0;

  // The operator's override (R17), if it changed since the last call; nullopt: as before. Not OK:
  // it is there and cannot be used; what was in force stays. The same trouble is told once.
  // A stat, mostly. Format: client/disk/override_file.h, docs/internals/disk-cache.md.
  using Override = internal::Override;
  virtual absl::StatusOr<std::optional<Override>> PollOverride() = 0;
  // Removes the keys of `ended` from the operator's file. It does nothing if another cluster has a
  // cache of the prefix here too, because the override may be meant for that one.
  virtual absl::Status EndOverride(const Override& ended) = 0;
};

}  // namespace holdfast::internal
