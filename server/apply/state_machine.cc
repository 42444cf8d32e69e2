#include "server/apply/state_machine.h"

#include <algorithm>
#include <atomic>
#include <filesystem>
#include <map>
#include <tuple>
#include <utility>

#include <fmt/format.h>

#include "absl/base/thread_annotations.h"
#include "absl/synchronization/mutex.h"
#include "base/burst.h"
#include "base/check.h"
#include "base/log.h"
#include "base/prefetch.h"
#include "base/strings.h"
#include "server/apply/apply_command.h"
#include "server/apply/cluster_version.h"
#include "server/apply/command_keys.h"
#include "server/apply/db_directory.h"
#include "server/apply/epochs.h"
#include "server/apply/prefix_counts.h"
#include "server/apply/pseudo_members.h"
#include "server/apply/schema_check.h"
#include "server/apply/session_table.h"
#include "server/apply/staging_records.h"
#include "server/rights/auth_records.h"
#include "storage/damage.h"

namespace holdfast::server {
namespace {

using command::v1::Command;
using storage::AppliedState;
using storage::MvccStore;

// The keys of so many entries are looked up together. What more would read had left the CPU's
// cache again before it is used.
constexpr size_t kPrefetchedEntries = 256;
// The end of a lease is a small entry with any number of deletions. A commit ends once it has so
// many, or else a member that catches up would hold those of all its entries in memory at once.
constexpr size_t kLeaseKeysPerCommit = 10'000;

// An open store and its directory, which goes with the last reader once it was replaced.
struct OpenStore {
  std::unique_ptr<MvccStore> store;
  std::string dir;
  std::atomic<bool> replaced = false;

  ~OpenStore() {
    store.reset();
    if (!replaced.load()) return;
    std::error_code error;
    std::filesystem::remove_all(dir, error);
    // Not lost: the next start removes what `current` does not name.
    if (error) LOG_WARN("cannot remove the replaced database {}: {}", dir, error.message());
  }
};

// What the store's meta records say of the cluster, in memory.
struct ClusterRecords {
  std::optional<uint64_t> cluster_id;
  uint64_t incarnation = 0;
  uint64_t since_ms = 0;
  std::map<uint64_t, MemberAttributes> members;
  AlarmSet alarms;
  uint64_t logged_time_ms = 0;
};

// The revisions in [first, last] belong to the epoch `id`.
struct EpochRun {
  uint64_t id = 0;
  int64_t first = 0;
  int64_t last = 0;
};

MemberAttributes FromProto(const command::v1::MemberAttributes& proto) {
  return {proto.name(), {proto.client_urls().begin(), proto.client_urls().end()}, proto.disk_id()};
}

absl::Status BadRecord(std::string_view key) {
  return storage::DamageError(
      {.part = storage::Damage::Part::kData,
       .what = fmt::format("the meta record '{}' is not in a form this program ever wrote",
                           base::Printable(key))});
}

absl::StatusOr<std::optional<uint64_t>> ReadNumber(const MvccStore::View& view, const char* key) {
  const auto bytes = view.GetMeta(key);
  if (!bytes.ok()) return bytes.status();
  if (!bytes->has_value()) return std::optional<uint64_t>();
  if ((*bytes)->size() != sizeof(uint64_t)) return BadRecord(key);
  return std::optional<uint64_t>(base::ReadBigEndian64(**bytes));
}

absl::StatusOr<ClusterRecords> ReadRecords(const MvccStore& store) {
  const auto view = store.NewView();
  ClusterRecords records;
  const auto cluster_id = ReadNumber(*view, kMetaClusterId);
  if (!cluster_id.ok()) return cluster_id.status();
  records.cluster_id = *cluster_id;
  const auto incarnation = ReadNumber(*view, kMetaIncarnation);
  if (!incarnation.ok()) return incarnation.status();
  records.incarnation = incarnation->value_or(0);
  const auto clock_bytes = view->GetMeta(kMetaSessionClock);
  if (!clock_bytes.ok()) return clock_bytes.status();
  SessionClockRecord clock;
  if (clock_bytes->has_value() && !Decode(**clock_bytes, &clock)) {
    return BadRecord(kMetaSessionClock);
  }
  records.logged_time_ms = clock.now_ms;
  absl::Status bad;
  const absl::Status scanned =
      view->ScanMeta(kMetaMemberPrefix, [&](std::string_view key, std::string_view value) {
        command::v1::MemberAttributes proto;
        if (!proto.ParseFromArray(value.data(), static_cast<int>(value.size()))) {
          bad = BadRecord(key);
          return false;
        }
        records.members[proto.id()] = FromProto(proto);
        if (proto.id() == records.incarnation)
          records.since_ms = StoreRecord::Decode(proto).since_ms;
        return true;
      });
  if (!scanned.ok()) return scanned;
  const absl::Status alarms =
      view->ScanMeta(kMetaAlarmPrefix, [&](std::string_view key, std::string_view /*value*/) {
        AlarmSet::Alarm alarm;
        if (!ParseAlarmMetaKey(key, &alarm)) {
          bad = BadRecord(key);
          return false;
        }
        records.alarms.Raise(alarm);
        return true;
      });
  if (!alarms.ok()) return alarms;
  if (!bad.ok()) return bad;
  return records;
}

absl::Status CheckCluster(const std::string& dir, std::optional<uint64_t> found, uint64_t ours) {
  if (found == ours) return absl::OkStatus();
  return absl::FailedPreconditionError(fmt::format(
      "{} holds {}, but this member belongs to cluster {:x}: use the data directory of this "
      "cluster, or an empty one",
      dir,
      found.has_value() ? fmt::format("data of cluster {:x}", *found) : "data without a cluster ID",
      ours));
}

absl::Status TellLevel(const KvStateMachine::Options& options, uint32_t level) {
  if (!IsKnownStoredVersion(level)) {
    return absl::FailedPreconditionError(
        fmt::format("the cluster version is level {}, and this holdfastd supports up to level {}: "
                    "run a newer version",
                    level, kNewestClusterVersion));
  }
  return level > 0 && options.on_level ? options.on_level(level) : absl::OkStatus();
}

// Of a store that is about to be used.
absl::StatusOr<AuthTables> AdoptAuth(const KvStateMachine::Options& options,
                                     const MvccStore& store) {
  absl::StatusOr<AuthTables> tables = ReadAuthTables(*store.NewView());
  if (!tables.ok()) return tables;
  if (absl::Status status = TellLevel(options, tables->state.level()); !status.ok()) return status;
  if (options.on_revoked) options.on_revoked(tables->revoked);
  return tables;
}

absl::StatusOr<RuleTable> RulesOf(const MvccStore& store, const AuthTables& tables) {
  if (!VersionRules::Of(tables.state.level()).reserves_staging_keys) return RuleTable();
  const auto view = store.NewView();
  return RuleTable::Read(RangesOf(*view));
}

class KvStateMachineImpl : public KvStateMachine {
 public:
  KvStateMachineImpl(const Options& options, DbDirectory directory,
                     std::shared_ptr<OpenStore> store, ClusterRecords records, AuthTables tables,
                     NewestEpoch epoch, RuleTable rules)
      : options_(options),
        directory_(std::move(directory)),
        applied_(store->store->applied().index.value),
        logged_time_ms_(records.logged_time_ms),
        has_attributes_(store->store->expiry().uses_attributes),
        alarms_(records.alarms),
        tables_(std::move(tables)),
        epoch_(std::move(epoch)),
        rules_(std::move(rules)),
        store_(std::move(store)),
        records_(std::move(records)),
        installed_(directory_.installed()),
        auth_(std::make_shared<AuthTables>(tables_)) {
    NewWriter(*store_->store);
    PublishEpoch();
  }

  ~KvStateMachineImpl() override { writer_.reset(); }

  absl::Status Apply(absl::Span<const raft::EntryRef> entries) override;

  Index applied() const override { return Index(applied_.load(std::memory_order_acquire)); }

  bool TakeClientActivity() override {
    return is_watched_.load(std::memory_order_relaxed) ||
           was_read_.exchange(false, std::memory_order_relaxed);
  }
  void NoteClientRead() const override {
    // Readers on many threads share the cache line as long as they do not write to it.
    if (!was_read_.load(std::memory_order_relaxed))
      was_read_.store(true, std::memory_order_relaxed);
  }
  void SetWatched(bool is_watched) override {
    is_watched_.store(is_watched, std::memory_order_relaxed);
  }

  absl::Status ReleaseMemory() override {
    Command().Swap(&command_);
    return writer_->ReleaseMemory();
  }

  absl::StatusOr<Index> Flush() override { return store()->Flush(); }

  absl::StatusOr<Checkpoint> TakeCheckpoint() override {
    // directory_ changes only which database is current; the checkpoints' paths do not depend on
    // that, so this may run beside an install.
    const std::string dir = directory_.CheckpointPath(++checkpoints_);
    const auto copied = store()->Checkpoint(dir);
    if (copied.ok()) return Checkpoint{dir, copied->index, copied->term};
    // Half a copy may be what has filled the disk. What stays goes at the next start.
    std::error_code ignored;
    std::filesystem::remove_all(dir, ignored);
    return copied.status();
  }

  absl::Status InstallCheckpoint(const std::string& dir, const storage::LogMark& mark) override;

  std::optional<storage::LogMark> installed_mark() const override {
    absl::MutexLock lock(&mutex_);
    return installed_;
  }

  std::shared_ptr<MvccStore> store() const override {
    absl::MutexLock lock(&mutex_);
    return {store_, store_->store.get()};
  }

  AppliedState applied_state() const override { return store()->applied(); }

  std::optional<MemberAttributes> member(uint64_t id) const override {
    absl::MutexLock lock(&mutex_);
    const auto it = records_.members.find(id);
    if (it == records_.members.end()) return std::nullopt;
    return it->second;
  }

  uint64_t incarnation() const override {
    absl::MutexLock lock(&mutex_);
    return records_.incarnation;
  }

  protocol::StoreId store_id() const override {
    absl::MutexLock lock(&mutex_);
    return {options_.cluster_id, records_.incarnation, records_.since_ms};
  }

  protocol::StoreId served_store() const override {
    absl::MutexLock lock(&mutex_);
    if (records_.incarnation == 0 && provisional_store_.known()) return provisional_store_;
    return {options_.cluster_id, records_.incarnation, records_.since_ms};
  }

  void SetProvisionalStore(const protocol::StoreId& store) override {
    absl::MutexLock lock(&mutex_);
    provisional_store_ = store;
  }

  absl::StatusOr<uint64_t> EpochOf(int64_t revision) const override {
    if (const uint64_t recent = RecentEpochOf(revision); recent != 0) return recent;
    const std::shared_ptr<MvccStore> open = store();
    return EpochAt(*open->NewView(), revision);
  }

  uint64_t RecentEpochOf(int64_t revision) const override {
    absl::MutexLock lock(&mutex_);
    return revision >= recent_.first && revision <= recent_.last ? recent_.id : 0;
  }

  AlarmSet alarms() const override {
    absl::MutexLock lock(&mutex_);
    return records_.alarms;
  }

  uint32_t level() const override { return auth()->state.level(); }
  bool has_attributes() const override { return has_attributes_.load(); }
  uint64_t staging_version() const override { return staging_version_.load(); }
  uint64_t bytes_of_others() const override { return bytes_of_others_.load(); }
  uint64_t logged_time_ms() const override { return logged_time_ms_.load(); }

  std::shared_ptr<const AuthTables> auth() const override {
    absl::MutexLock lock(&mutex_);
    return auth_;
  }

  LimitRules::Shared limits() const override {
    absl::MutexLock lock(&mutex_);
    return limits_;
  }
  SchemaRules::Shared schemas() const override {
    if (!has_schemas_.load()) return nullptr;
    absl::MutexLock lock(&mutex_);
    return schemas_;
  }
  bool is_counting() const override { return is_counting_.load(); }
  // Reads the limits and counts of a store that has just been opened.
  absl::Status LoadCounts();

  Pinned Pin() const override;

  void AddListener(ApplyListener* listener) override { listeners_.push_back(listener); }

 private:
  // Applies at least one of the entries in one commit, and removes those from `entries`.
  absl::Status ApplyOneCommit(absl::Span<const raft::EntryRef>& entries);
  // Adds the result to `completions` if the command is this process's own.
  absl::Status ApplyEntry(const storage::Entry& entry, std::vector<Completion>* completions,
                          ApplyEffects* effects);
  void NewWriter(MvccStore& store);
  // True: somebody listens to the events of the batch that begins.
  bool ChooseEventListeners();
  void UpdateEventSink();
  void PublishRules();
  // Looks up at once what the commands will look up one by one.
  void Prefetch(absl::Span<const raft::EntryRef> entries);
  absl::Status ReloadRecords();
  absl::Status PublishAuth(Index since);
  void PublishEpoch();

  const Options options_;
  DbDirectory directory_;  // apply thread, but for CheckpointPath
  std::atomic<uint64_t> checkpoints_ = 0;
  std::atomic<uint64_t> applied_;
  std::atomic<uint64_t> logged_time_ms_;
  std::atomic<uint64_t> bytes_of_others_ = 0;
  std::atomic<bool> has_attributes_;
  std::atomic<uint64_t> staging_version_ = 0;
  std::atomic<bool> is_counting_ = false;
  std::atomic<bool> has_schemas_ = false;
  std::atomic<bool> is_watched_ = false;
  mutable std::atomic<bool> was_read_ = false;
  // Apply thread. Of store_: goes before it.
  std::unique_ptr<MvccStore::Writer> writer_;
  Command command_;                     // apply thread; kept for its memory
  std::vector<std::string_view> keys_;  // apply thread; scratch of Prefetch
  AlarmSet alarms_;                     // apply thread; as the writer's state has them
  AuthTables tables_;                   // the same
  NewestEpoch epoch_;                   // the same
  RuleTable rules_;                     // the same
  PrefixCounts counts_;                 // the same
  bool is_decision_ = false;            // The command that is being applied is one.
  std::vector<ApplyListener*> listeners_;
  // Apply thread: who gets the events of the batch under way, in the order of listeners_.
  std::vector<ApplyListener*> event_listeners_;

  mutable absl::Mutex mutex_;
  std::shared_ptr<OpenStore> store_ ABSL_GUARDED_BY(mutex_);
  ClusterRecords records_ ABSL_GUARDED_BY(mutex_);
  protocol::StoreId provisional_store_ ABSL_GUARDED_BY(mutex_);
  EpochRun recent_ ABSL_GUARDED_BY(mutex_);
  LimitRules::Shared limits_ ABSL_GUARDED_BY(mutex_);
  SchemaRules::Shared schemas_ ABSL_GUARDED_BY(mutex_);
  std::optional<storage::LogMark> installed_ ABSL_GUARDED_BY(mutex_);
  std::shared_ptr<const AuthTables> auth_ ABSL_GUARDED_BY(mutex_);
  // What auth_ took the place of, for views from before its batch; null: there is none.
  std::shared_ptr<const AuthTables> auth_before_ ABSL_GUARDED_BY(mutex_);
};

absl::Status KvStateMachineImpl::Apply(absl::Span<const raft::EntryRef> entries) {
  absl::Status status;
  while (status.ok() && !entries.empty()) status = ApplyOneCommit(entries);
  return status;
}

absl::Status KvStateMachineImpl::ApplyOneCommit(absl::Span<const raft::EntryRef>& entries) {
  std::vector<Completion> completions;
  ApplyEffects effects;
  const bool events = ChooseEventListeners();
  const auto milestones = [this] {
    return std::tuple(tables_.never_modified(), tables_.state.token_key_number(),
                      tables_.state.recoveries(), tables_.state.certificate_changes());
  };
  const auto milestones_before = milestones();
  Index last = applied();
  size_t i = 0;
  for (; i < entries.size() && effects.lease_keys < kLeaseKeysPerCommit; ++i) {
    if (i % kPrefetchedEntries == 0) Prefetch(entries.subspan(i, kPrefetchedEntries));
    const raft::EntryRef& entry = entries[i];
    // Nothing is applied twice, and nothing is left out.
    CHECK(entry->index == last + 1);
    last = entry->index;
    if (entry->type != storage::EntryType::kNormal) continue;
    if (absl::Status status = ApplyEntry(*entry, &completions, &effects); !status.ok()) {
      return status;
    }
  }
  const Term term = entries[i - 1]->term;
  entries.remove_prefix(i);
  has_attributes_ = writer_->expiry().uses_attributes;
  if (effects.auth_changed) {
    if (absl::Status status = PublishAuth(last); !status.ok()) return status;
  }
  if (absl::Status status = writer_->Commit(last, term); !status.ok()) {
    return status;
  }
  if (effects.staging_changed || is_counting_) PublishRules();
  if (effects.staging_changed) ++staging_version_;
  PublishEpoch();
  // The log's commit hint lags by a heartbeat: killed now and restarted alone, it would be open,
  // or without a key. Each `auth enable` brings a new one. And a recovery is told of only once.
  // Whether there are users must be known before the log is replayed (Auth G4), and so must
  // the revoked certificates.
  if (milestones() != milestones_before) {
    if (absl::Status status = Flush().status(); !status.ok()) return status;
  }
  if (effects.logged_time_ms != 0) logged_time_ms_ = effects.logged_time_ms;
  if (effects.members_changed || effects.alarms_changed) {
    if (absl::Status status = ReloadRecords(); !status.ok()) return status;
  }
  base::Burst burst;  // events and answers wake a loop once
  if (!listeners_.empty()) {
    const AppliedState state = store()->applied();
    for (ApplyListener* listener : listeners_) {
      const bool listened = events && std::find(event_listeners_.begin(), event_listeners_.end(),
                                                listener) != event_listeners_.end();
      listener->OnApplied(state, effects, listened);
    }
  }
  applied_.store(last.value, std::memory_order_release);
  if (!completions.empty()) options_.pipeline->Complete(std::move(completions));
  return absl::OkStatus();
}

absl::Status KvStateMachineImpl::ApplyEntry(const storage::Entry& entry,
                                            std::vector<Completion>* completions,
                                            ApplyEffects* effects) {
  // Committed bytes that do not parse: corruption, or a newer version. To go on without them would
  // be to differ from the members that can read them.
  if (!command_.ParseFromString(entry.payload)) {
    return absl::DataLossError(
        fmt::format("log entry {} is not a command that this release can read", entry.index.value));
  }
  const bool own = options_.pipeline != nullptr && command_.origin() == options_.pipeline->origin();
  if (!own) bytes_of_others_.fetch_add(entry.payload.size(), std::memory_order_relaxed);
  const ApplyContext context = {.index = entry.index,
                                .term = entry.term,
                                .alarms = &alarms_,
                                .effects = effects,
                                .auth = &tables_,
                                .epoch = &epoch_,
                                .rules = &rules_,
                                .is_decision = &is_decision_,
                                .counts = &counts_};
  const bool had_no_limits = counts_.empty();
  absl::StatusOr<ApplyResult> result = ApplyCommand(command_, own, context, *writer_);
  is_decision_ = false;
  if (!result.ok()) {
    return storage::Annotate(result.status(),
                             fmt::format("cannot apply entry {}", entry.index.value));
  }
  counts_.Store(*writer_);
  if (counts_.empty() != had_no_limits) UpdateEventSink();
  if (own && IsOutdatedSchemaCheck(result->status))
    result->response = std::make_unique<Command>(command_);
  if (own) completions->push_back({command_.sequence(), *std::move(result)});
  return absl::OkStatus();
}

void KvStateMachineImpl::NewWriter(MvccStore& store) {
  writer_ = store.NewWriter();
  event_listeners_.clear();
}

bool KvStateMachineImpl::ChooseEventListeners() {
  std::vector<ApplyListener*> wanting;
  for (ApplyListener* listener : listeners_) {
    if (listener->WantsEvents()) wanting.push_back(listener);
  }
  if (wanting != event_listeners_) {
    event_listeners_ = wanting;
    UpdateEventSink();
  }
  return !event_listeners_.empty();
}

void KvStateMachineImpl::UpdateEventSink() {
  if (event_listeners_.empty() && counts_.empty()) return writer_->SetEventSink(nullptr);
  writer_->SetEventSink([this](storage::EventView event) {
    counts_.OnEvent(event);
    event.is_decision = is_decision_;
    for (ApplyListener* listener : event_listeners_) listener->OnEvent(event);
  });
}

absl::Status KvStateMachineImpl::LoadCounts() {
  counts_ = PrefixCounts();
  if (VersionRules::Of(tables_.state.level()).enforces_limits) {
    if (absl::Status status = counts_.Load(*writer_); !status.ok()) return status;
  }
  UpdateEventSink();
  PublishRules();
  return absl::OkStatus();
}

void KvStateMachineImpl::PublishRules() {
  is_counting_ = counts_.is_counting();
  LimitRules::Shared other = counts_.empty() ? nullptr : counts_.rules();
  SchemaRules::Shared schemas =
      VersionRules::Of(tables_.state.level()).enforces_schemas ? rules_.schemas() : nullptr;
  absl::MutexLock lock(&mutex_);
  limits_.swap(other);
  schemas_.swap(schemas);
  has_schemas_ = schemas_ != nullptr;
}

void KvStateMachineImpl::Prefetch(absl::Span<const raft::EntryRef> entries) {
  // A small one has few keys; a large one may be a transaction of thousands.
  constexpr size_t kLoneBytesMin = 4096;
  if (entries.size() < 2 && entries.front()->payload.size() < kLoneBytesMin) return;
  // Another thread has written the entries.
  constexpr size_t kUsualPayloadBytes = 384;
  for (const raft::EntryRef& entry : entries) base::PrefetchMemory(entry.get(), sizeof(*entry));
  for (const raft::EntryRef& entry : entries) {
    base::PrefetchMemory(entry->payload.data(),
                         std::min(entry->payload.size(), kUsualPayloadBytes));
  }
  keys_.clear();
  for (const raft::EntryRef& entry : entries) {
    if (entry->type == storage::EntryType::kNormal) AppendCommandKeys(entry->payload, &keys_);
  }
  writer_->Prefetch(keys_);
}

absl::Status KvStateMachineImpl::ReloadRecords() {
  auto records = ReadRecords(*store());
  if (!records.ok()) return records.status();
  absl::MutexLock lock(&mutex_);
  records_ = *std::move(records);
  return absl::OkStatus();
}

void KvStateMachineImpl::PublishEpoch() {
  absl::MutexLock lock(&mutex_);
  recent_ = {.id = epoch_.id(), .first = epoch_.since(), .last = writer_->revision()};
}

// Before the batch is committed: whoever sees its data finds its rights.
absl::Status KvStateMachineImpl::PublishAuth(Index since) {
  if (tables_.state.level() != level()) {
    if (absl::Status told = TellLevel(options_, tables_.state.level()); !told.ok()) return told;
  }
  if (options_.on_revoked) options_.on_revoked(tables_.revoked);
  tables_.valid_from = since;
  std::shared_ptr<const AuthTables> other = std::make_shared<AuthTables>(tables_);
  absl::MutexLock lock(&mutex_);
  auth_.swap(other);
  auth_before_.swap(other);
  return absl::OkStatus();
}

// The view's index chooses the tables, so nobody waits for a commit. Begins anew only if a
// snapshot, or two changes, came in between.
KvStateMachine::Pinned KvStateMachineImpl::Pin() const {
  for (;;) {
    std::shared_ptr<MvccStore> open = store();
    std::unique_ptr<MvccStore::View> view = open->NewView();
    absl::MutexLock lock(&mutex_);
    for (const auto* tables : {&auth_, &auth_before_}) {
      if (*tables != nullptr && (*tables)->valid_from <= view->applied().index) {
        return {std::move(open), std::move(view), *tables};
      }
    }
  }
}

absl::StatusOr<std::shared_ptr<OpenStore>> OpenAt(const KvStateMachine::Options& options,
                                                  const std::string& dir) {
  MvccStore::Options store_options = options.store;
  store_options.dir = dir;
  auto store = MvccStore::Open(store_options);
  if (!store.ok()) return store.status();
  auto open = std::make_shared<OpenStore>();
  open->store = *std::move(store);
  open->dir = dir;
  return open;
}

absl::Status KvStateMachineImpl::InstallCheckpoint(const std::string& dir,
                                                   const storage::LogMark& mark) {
  const auto path = directory_.Adopt(dir);
  if (!path.ok()) return path.status();
  auto opened = OpenAt(options_, *path);
  if (!opened.ok()) return opened.status();
  // Until `current` names it, the new directory goes with `opened`.
  (*opened)->replaced = true;
  auto records = ReadRecords(*(*opened)->store);
  if (!records.ok()) return records.status();
  if (absl::Status status = CheckCluster(dir, records->cluster_id, options_.cluster_id);
      !status.ok()) {
    return status;
  }
  const AppliedState state = (*opened)->store->applied();
  if (state.index != mark.index || state.term != mark.term) {
    return absl::DataLossError(
        fmt::format("the checkpoint in {} has index {} term {}, but index {} term {} was announced",
                    dir, state.index.value, state.term.value, mark.index.value, mark.term.value));
  }
  absl::StatusOr<AuthTables> tables = AdoptAuth(options_, *(*opened)->store);
  if (!tables.ok()) return tables.status();
  absl::StatusOr<NewestEpoch> epoch = NewestEpoch::Of(*(*opened)->store->NewView());
  if (!epoch.ok()) return epoch.status();
  absl::StatusOr<RuleTable> rules = RulesOf(*(*opened)->store, *tables);
  if (!rules.ok()) return rules.status();
  // Should the next step fail, either of the two may be the named one: both stay.
  (*opened)->replaced = false;
  if (absl::Status status = directory_.Use(*path, mark); !status.ok()) return status;

  has_attributes_ = (*opened)->store->expiry().uses_attributes;
  NewWriter(*(*opened)->store);
  epoch_ = *std::move(epoch);
  rules_ = *std::move(rules);
  PublishEpoch();
  alarms_ = records->alarms;
  logged_time_ms_ = records->logged_time_ms;
  std::swap(tables_, *tables);  // the old ones are freed outside of the lock
  std::shared_ptr<OpenStore> other = *std::move(opened);
  {
    absl::MutexLock lock(&mutex_);
    store_.swap(other);
    records_ = *std::move(records);
    installed_ = mark;
    auth_ = std::make_shared<AuthTables>(tables_);
    auth_before_.reset();
  }
  other->replaced = true;
  if (absl::Status status = LoadCounts(); !status.ok()) return status;
  ++staging_version_;
  for (ApplyListener* listener : listeners_) listener->OnReplaced(state);
  applied_.store(state.index.value, std::memory_order_release);
  return absl::OkStatus();
}

// Gives a new store its cluster, durably, before it holds anything.
absl::Status StampCluster(MvccStore& store, uint64_t cluster_id) {
  const AppliedState state = store.applied();
  CHECK(state.index.value == 0);
  const auto writer = store.NewWriter();
  std::string bytes;
  base::AppendBigEndian64(bytes, cluster_id);
  writer->PutMeta(kMetaClusterId, bytes);
  if (absl::Status status = writer->Commit(state.index, state.term); !status.ok()) return status;
  return store.Flush().status();
}

}  // namespace

absl::StatusOr<std::unique_ptr<KvStateMachine>> KvStateMachine::Open(const Options& options) {
  auto directory = DbDirectory::Open(options.dir);
  if (!directory.ok()) return directory.status();
  auto store = OpenAt(options, directory->current());
  if (!store.ok()) return store.status();
  auto records = ReadRecords(*(*store)->store);
  if (!records.ok()) return records.status();
  if (!records->cluster_id.has_value() && (*store)->store->applied().index.value == 0) {
    if (absl::Status status = StampCluster(*(*store)->store, options.cluster_id); !status.ok()) {
      return status;
    }
    records->cluster_id = options.cluster_id;
  }
  if (absl::Status status =
          CheckCluster(directory->current(), records->cluster_id, options.cluster_id);
      !status.ok()) {
    return status;
  }
  absl::StatusOr<AuthTables> tables = AdoptAuth(options, *(*store)->store);
  if (!tables.ok()) return tables.status();
  absl::StatusOr<NewestEpoch> epoch = NewestEpoch::Of(*(*store)->store->NewView());
  if (!epoch.ok()) return epoch.status();
  absl::StatusOr<RuleTable> rules = RulesOf(*(*store)->store, *tables);
  if (!rules.ok()) return rules.status();
  auto machine = std::make_unique<KvStateMachineImpl>(
      options, *std::move(directory), *std::move(store), *std::move(records), *std::move(tables),
      *std::move(epoch), *std::move(rules));
  if (absl::Status status = machine->LoadCounts(); !status.ok()) return status;
  return machine;
}

}  // namespace holdfast::server
