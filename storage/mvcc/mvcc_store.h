// The state machine's data on RocksDB: etcd's data model without etcd's in-memory index.
//
// Column families (atomic_flush, WAL off: the Raft log is the one source of truth on disk):
//   current: key -> {create, mod (main, sub), version, lease, value}; a deleted key stays as a
//            tombstone until a compaction passes its revision.
//   history: (main, sub) big endian -> {event: put or delete, kv, previous record}: an undo log in
//            revision order. A read at revision R walks a key back from its current record;
//            compaction is one range delete of a sorted prefix. The events lie in segment files,
//            and this is their index. Only those that store format 2 wrote lie here.
//   meta:    applied {index, term, revision, compact revision}, which keys are attached to which
//            lease, which keys expire when, the notes of revisions, and the state machine's own
//            records.
// A commit goes to a layer in memory, and many of them reach RocksDB in one fold: one WriteBatch,
// with the applied index of its data. docs/internals/store.md has the rules.
//
// Threads: one Writer at a time (the apply thread). Views, Checkpoint, Flush and FreeSpace from
// any thread, beside it.
// Errors: Status with RocksDB's text. A failed Commit or Flush is final: the caller stops the node.
#pragma once

#include <atomic>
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
#include "absl/types/span.h"
#include "base/ids.h"
#include "storage/key_span.h"

namespace rocksdb {
class MemTableRepFactory;
}  // namespace rocksdb

namespace holdfast::storage {

class FileSystem;

struct KeyValue {
  std::string key;
  std::string value;
  int64_t create_revision = 0;
  int64_t mod_revision = 0;
  int64_t version = 0;
  int64_t lease = 0;
  int64_t expires = 0;  // in Unix seconds; 0: never
  std::string metadata = {};
};

// A record in somebody else's memory.
struct KeyValueView {
  std::string_view key;
  std::string_view value;
  int64_t create_revision = 0;
  int64_t mod_revision = 0;
  int64_t version = 0;
  int64_t lease = 0;
  int64_t expires = 0;
  std::string_view metadata = {};
};

// What a put may give a key beside its value and lease.
struct Attributes {
  int64_t expires = 0;
  std::string_view metadata = {};

  bool empty() const { return expires == 0 && metadata.empty(); }
};

// What a store knows of its expiring keys without reading them.
struct ExpiryState {
  bool uses_attributes = false;  // Writer::UseAttributes
  int64_t keys = 0;              // that have an expiry
  int64_t first = 0;             // none of them expires before this second

  bool MayBeDue(int64_t now) const { return keys > 0 && first <= now; }
  friend bool operator==(const ExpiryState&, const ExpiryState&) = default;
};

// One change of one key. `sub` orders the changes of one revision. Of a delete, `kv` has the key
// and the revision (as its mod_revision) alone.
struct EventView {
  int64_t revision = 0;
  uint32_t sub = 0;
  bool is_delete = false;
  KeyValueView kv = {};
  // What the key held before; nullopt: nothing, or it was deleted.
  std::optional<KeyValueView> previous = std::nullopt;
  bool is_decision = false;  // The store never sets it: see server/apply/revision_metadata.h.
};

// What the state machine has said of a revision (Writer::NoteRevisions).
struct RevisionNote {
  int64_t revision = 0;
  std::string bytes;
};

// As of the last committed batch. An empty store is at revision 1, as etcd's is.
struct AppliedState {
  Index index;
  Term term;
  int64_t revision = 1;
  int64_t compact_revision = 0;
};

enum class SortTarget { kKey, kVersion, kCreate, kMod, kValue };
enum class SortOrder { kNone, kAscend, kDescend };

// etcd's RangeRequest. [key, range_end); an empty range_end means `key` alone; "\0" means no end.
struct RangeOptions {
  std::string key;
  std::string range_end;
  int64_t limit = 0;     // 0: none
  int64_t revision = 0;  // <= 0: newest
  SortOrder sort_order = SortOrder::kNone;
  SortTarget sort_target = SortTarget::kKey;
  bool keys_only = false;
  bool count_only = false;
  int64_t min_mod_revision = 0, max_mod_revision = 0;        // 0: no bound
  int64_t min_create_revision = 0, max_create_revision = 0;  // 0: no bound
  // A named limit, not etcd's: the answer's keys and values together. Beyond it ResourceExhausted.
  size_t max_bytes = SIZE_MAX;
  // Asked before the answer grows by so many bytes (in steps of up to 64 KiB); false ends the read
  // with ResourceExhausted. Null: nobody counts.
  std::function<bool(size_t bytes)> take = nullptr;
  // One page of a longer read in key order: what lies behind the answer is not counted (`count` is
  // of what was looked at), and the answer ends, `more` set, at about so many bytes, but not before
  // its first record. 0: no page.
  size_t page_bytes = 0;
  // Fill in RangeResult::bytes, for which every value of the range is read.
  bool sum_bytes = false;
  // Each record counts so many bytes more toward `max_bytes` and `take`.
  size_t record_overhead = 0;
  // If an answer with a `limit` exceeds `max_bytes` or `take`, it is that of a lower limit, with
  // `more` set. The read then fails only if not even one record fits.
  bool may_shorten = false;
  // If set, it gets the records of the answer in their order, and RangeResult::kvs stays empty. An
  // answer in key order is then never copied. After an error, discard what it has got.
  std::function<void(const KeyValueView&)> emit = nullptr;
};

struct RangeResult {
  std::vector<KeyValue> kvs;
  bool more = false;
  int64_t count = 0;  // of the whole range at that revision, before limit and filters
  int64_t bytes = 0;  // the keys and values that were counted, if `sum_bytes` was set
};

// Errors that callers tell apart by code: OutOfRange with payload text exactly
// kCompactedText or kFutureRevisionText.
inline constexpr std::string_view kCompactedText = "required revision has been compacted";
inline constexpr std::string_view kFutureRevisionText = "required revision is a future revision";

// Is told of each step of a read, and ends the read with Aborted by returning false. A unit of work
// is about a nanosecond, or a byte that is read.
using WorkMeter = std::function<bool(size_t work)>;

class MvccStore {
 public:
  struct SegmentOptions {
    uint64_t segment_bytes_min = uint64_t{256} << 10;
    uint64_t segment_bytes_max = uint64_t{64} << 20;
    uint64_t block_bytes = uint64_t{64} << 10;  // a scan reads so much at once
    FileSystem* fs = nullptr;                   // null: the kernel's
  };

  struct Options {
    std::string dir;
    size_t block_cache_bytes = size_t{64} << 20;
    // Of the newest records that were read or written last: what hits here is not looked up.
    size_t record_cache_bytes = size_t{48} << 20;
    size_t write_buffer_bytes = size_t{32}
                                << 20;      // of all column families together, before a flush
    size_t layer_bytes = size_t{16} << 20;  // of commits, before they are folded
    // Overwrites cost less CPU time, but a compaction may take about 1 GiB of the disk.
    bool large_compactions = false;
    // The size of the disk. A small one gets smaller buffers, files and compactions.
    uint64_t disk_bytes = UINT64_MAX;
    int open_files_max = 512;  // of the store's, kept open; others are opened when they are read
    // Null: RocksDB's skip list. A test's own can stop in the middle of a fold.
    std::shared_ptr<rocksdb::MemTableRepFactory> memtables = nullptr;
    SegmentOptions segments = {};
    // How many bytes of deleted values the history may still take; asked once in each commit that
    // deletes. Beyond that they are dropped (Store S8). Null: there is no limit.
    std::function<int64_t()> room_for_deleted = nullptr;
  };

  using MetaVisitor = std::function<bool(std::string_view key, std::string_view value)>;
  using KeyVisitor = std::function<bool(std::string_view key)>;

  // An immutable view of one applied index. Cheap; do not keep it for long, for it keeps a RocksDB
  // snapshot and up to three layers.
  // Threads: one at a time. Must not outlive the store.
  class View {
   public:
    virtual ~View() = default;
    virtual const AppliedState& applied() const = 0;
    // Applies to Range and Get from now on.
    virtual void SetWorkMeter(WorkMeter meter) = 0;
    // Never holds more than the answer (a sorted read with a limit keeps `limit` entries; counting
    // keeps none). OutOfRange: kCompactedText if 0 < revision < compact_revision,
    // kFutureRevisionText if revision > applied().revision.
    virtual absl::Status Range(const RangeOptions& options, RangeResult* result) const = 0;
    // nullopt: no such key (or deleted).
    virtual absl::StatusOr<std::optional<KeyValue>> Get(std::string_view key) const = 0;
    // As Get for each key; `visit` is called once for each, in any order, until it returns false.
    // What it is given lives as long as the call; null: no such key. The first error ends it. Holds
    // about a mebibyte, or one record, at a time.
    virtual absl::Status GetMany(
        absl::Span<const std::string_view> keys,
        absl::FunctionRef<bool(size_t index, const KeyValueView* kv)> visit) const;
    virtual absl::StatusOr<std::optional<std::string>> GetMeta(std::string_view key) const = 0;
    // Keys that begin with `prefix` and are not below `from`, in order; `visit` returns false to
    // stop.
    virtual absl::Status ScanMeta(std::string_view prefix, std::string_view from,
                                  const MetaVisitor& visit) const = 0;
    absl::Status ScanMeta(std::string_view prefix, const MetaVisitor& visit) const {
      return ScanMeta(prefix, prefix, visit);
    }

    // The next four hold one record at a time, however many there are. `visit` returns false to
    // stop; what it is given lives as long as the call.
    //   The newest live records from `from` on, in key order.
    virtual absl::Status ScanRecords(
        std::string_view from, const std::function<bool(const KeyValueView&)>& visit) const = 0;
    //   The live records as of `revision`, from `from` on, in key order. OutOfRange as Range's.
    virtual absl::Status ScanRecordsAt(
        int64_t revision, std::string_view from,
        const std::function<bool(const KeyValueView&)>& visit) const = 0;
    //   Every event with a revision >= from_revision, in order. A compacted event is not there:
    //   OutOfRange, kCompactedText, if from_revision < compact_revision. Of the compact revision's
    //   own events `previous` is not told, and of those whose key `with_previous` turns down it may
    //   not be: that saves a read.
    using EventVisitor = absl::FunctionRef<bool(const EventView&)>;
    using KeyFilter = absl::FunctionRef<bool(std::string_view key)>;
    virtual absl::Status ScanHistory(int64_t from_revision, KeyFilter with_previous,
                                     EventVisitor visit) const = 0;
    //   The keys attached to a lease that lie in [from, end), in key order. An empty end is none.
    virtual absl::Status ScanLeaseKeys(int64_t lease, std::string_view from, std::string_view end,
                                       const KeyVisitor& visit) const = 0;
    absl::Status ScanLeaseKeys(int64_t lease, const KeyVisitor& visit) const {
      return ScanLeaseKeys(lease, {}, {}, visit);
    }

    // The past, newest first. As the four above; nothing up to the compact revision is told.
    //   Every event with a revision below `before`.
    virtual absl::Status ScanHistoryBack(int64_t before, KeyFilter with_previous,
                                         EventVisitor visit) const = 0;
    //   The events of one key with a revision above `since`.
    virtual absl::Status ScanKeyHistory(std::string_view key, int64_t since,
                                        EventVisitor visit) const = 0;
    //   In key order: the keys, deleted ones too, whose last event has a revision above `since`.
    using ChangeVisitor = absl::FunctionRef<bool(std::string_view key, int64_t revision)>;
    virtual absl::Status ScanChanged(const KeySpan& keys, int64_t since,
                                     ChangeVisitor visit) const = 0;
    // Of the first revision from this one on that has a note and is not below the compact revision.
    virtual absl::StatusOr<std::optional<RevisionNote>> FindNote(int64_t revision) const = 0;
  };

  // Collects the effect of many log entries and commits them at once.
  // Reads through it see what it wrote. Revisions: BeginRevision(), writes, EndRevision(); a
  // revision in which nothing was written is given back, so that a delete of nothing bumps nothing.
  class Writer {
   public:
    virtual ~Writer() = default;
    // The revision the next write would get is revision() + 1; inside BeginRevision..EndRevision
    // revision() stays the last finished one and every write shares revision() + 1 with rising sub.
    virtual int64_t revision() const = 0;
    virtual int64_t compact_revision() const = 0;
    virtual void BeginRevision() = 0;
    // True if anything was written (then revision() is one more).
    virtual bool EndRevision() = 0;
    // Keeps these bytes with the revisions behind `since`, for as long as their history. Equal
    // notes in a row take the room of one. They are no part of the state: no digest and no backup
    // has them. REQUIRES: no revision is open; those are not committed, and have no note yet.
    virtual void NoteRevisions(int64_t since, std::string_view note) = 0;

    // Records may have attributes from now on; from the next commit on the store has format 4.
    virtual void UseAttributes() = 0;
    virtual const ExpiryState& expiry() const = 0;

    // A hint, between two revisions: these keys are about to be written or read. Looks up at once
    // what the commands of a batch would look up one by one. An error shows when they do.
    virtual void Prefetch(absl::Span<const std::string_view> keys) { static_cast<void>(keys); }

    // REQUIRES: between BeginRevision and EndRevision. `prev`, if not null, gets the record before.
    // REQUIRES too: `attributes` is empty, or UseAttributes was called; `expires` is not negative.
    virtual absl::Status Put(std::string_view key, std::string_view value, int64_t lease,
                             const Attributes& attributes, std::optional<KeyValue>* prev) = 0;
    absl::Status Put(std::string_view key, std::string_view value, int64_t lease,
                     std::optional<KeyValue>* prev) {
      return Put(key, value, lease, Attributes(), prev);
    }
    // Deletes keys that expire at the second `until` or earlier, the earliest first, and returns
    // their number. Stops at `max_keys`, or once their records add up to `max_bytes`.
    virtual absl::StatusOr<int64_t> Expire(int64_t until, size_t max_keys, size_t max_bytes) = 0;
    // Deletes every live key in the range (RangeOptions' rules for range_end); `prev`, if not null,
    // gets the deleted records in key order.
    virtual absl::StatusOr<int64_t> DeleteRange(std::string_view key, std::string_view range_end,
                                                std::vector<KeyValue>* prev) = 0;
    virtual absl::StatusOr<std::optional<KeyValue>> Get(std::string_view key) const = 0;
    // As View::Range, over the base and what was written so far (also inside an open revision,
    // where "newest" includes it).
    virtual absl::Status Range(const RangeOptions& options, RangeResult* result) const = 0;
    // Logical at once: reads below `revision` answer kCompactedText from this batch on. Space is
    // freed in the background. OutOfRange: kCompactedText if revision <= compact_revision(),
    // kFutureRevisionText if revision > revision().
    virtual absl::Status Compact(int64_t revision) = 0;
    // Goes on at this revision, with everything before it compacted. REQUIRES: it is above
    // revision(), and no revision is open.
    virtual void SkipTo(int64_t revision) = 0;
    virtual void PutMeta(std::string_view key, std::string_view value) = 0;
    // The same, and the caller knows that there is no such record: should it be deleted again
    // before its fold, nothing of it is written.
    virtual void PutNewMeta(std::string_view key, std::string_view value) { PutMeta(key, value); }
    virtual void DeleteMeta(std::string_view key) = 0;
    virtual absl::StatusOr<std::optional<std::string>> GetMeta(std::string_view key) const = 0;
    // As View's, over the base and what was written so far. `visit` must not write.
    virtual absl::Status ScanMeta(std::string_view prefix, std::string_view from,
                                  const MetaVisitor& visit) const = 0;
    absl::Status ScanMeta(std::string_view prefix, const MetaVisitor& visit) const {
      return ScanMeta(prefix, prefix, visit);
    }
    virtual absl::Status ScanRecords(
        std::string_view from, const std::function<bool(const KeyValueView&)>& visit) const = 0;
    virtual absl::Status ScanLeaseKeys(int64_t lease, std::string_view from, std::string_view end,
                                       const KeyVisitor& visit) const = 0;
    absl::Status ScanLeaseKeys(int64_t lease, const KeyVisitor& visit) const {
      return ScanLeaseKeys(lease, {}, {}, visit);
    }

    // Called for each event as it is written, in order, before it is committed; null: for none.
    // What it is given lives as long as the call.
    using EventSink = std::function<void(const EventView&)>;
    virtual void SetEventSink(EventSink sink) = 0;

    // Everything at once, the applied state included; views made after this see it. Then the
    // writer may be used again. One that goes without a commit leaves nothing.
    virtual absl::Status Commit(Index index, Term term) = 0;
    // Frees the writer's buffers, and has the commits in memory folded so that theirs go too. An
    // error is final, as Commit's. REQUIRES: nothing was written since the last commit.
    virtual absl::Status ReleaseMemory() = 0;
  };

  virtual ~MvccStore() = default;

  // Creates the directory if missing. FailedPrecondition: in use by another process, or written by
  // a newer format. DataLoss: corrupt.
  static absl::StatusOr<std::unique_ptr<MvccStore>> Open(const Options& options);

  virtual AppliedState applied() const = 0;          // of the last Commit
  virtual ExpiryState expiry() const { return {}; }  // likewise
  virtual std::unique_ptr<View> NewView() const = 0;
  virtual std::unique_ptr<Writer> NewWriter() = 0;

  // Writes layers and memtables to synced files; on success everything applied before the call
  // survives a power cut, and the log may be compacted up to the returned index.
  virtual absl::StatusOr<Index> Flush() = 0;
  // Whether the disk has room for that. Postpone a flush that is only meant to free space until
  // then.
  virtual bool FlushFits() const { return true; }

  // Gives back the room of history that a flushed compaction has passed and no view needs (Store
  // S6), one segment a call. True: there may be more. A failure only costs room.
  enum class Pace { kGently, kAtOnce };
  virtual bool FreeSpace(Pace /*pace*/) { return false; }

  // A consistent copy (hard links where possible) in `dir`, which must not exist; returns what it
  // holds. It opens with MvccStore::Open.
  virtual absl::StatusOr<AppliedState> Checkpoint(const std::string& dir) = 0;

  // Flushes, and gives back what deleted keys and compacted history still take. Reads and writes go
  // on meanwhile. Rewrites a few files at a time, and skips those for which the disk has no
  // room; `stop`, once set, ends it early, with OK. A failure to write is final, as Flush's.
  virtual absl::Status Defragment(std::atomic<bool>* stop) = 0;

  // Postpones the compactions of files that do not fit into the disk's present free space. Call it
  // regularly. Returns the space that the next one may need, or 0 if the disk has ample room.
  virtual uint64_t FitCompactions() { return 0; }

  // The newest revision that dropped deleted values; 0: none did. A read
  // that needs one is OutOfRange, kCompactedText. Compacting to this revision makes that regular.
  virtual int64_t last_dropping_revision() const { return 0; }

  // The keys, records and state that were committed since the store was opened.
  virtual uint64_t written_bytes() const { return 0; }
  virtual uint64_t disk_bytes() const = 0;  // files, and what is on its way to them
  // The same without what is kept only for those who still read it: what a quota counts.
  virtual uint64_t current_bytes() const { return disk_bytes(); }
  virtual uint64_t in_use_bytes() const = 0;  // estimated live data
  // About what the history from this revision on takes, in files and in memory.
  virtual uint64_t history_bytes(int64_t from_revision) const = 0;
};

}  // namespace holdfast::storage
