#include "server/replica.h"

#include <fmt/format.h>
#include <unistd.h>

#include <algorithm>
#include <bit>
#include <utility>

#include "absl/synchronization/mutex.h"
#include "base/log.h"
#include "base/steady.h"
#include "base/strings.h"
#include "server/apply/cluster_version.h"
#include "server/config/store_memory.h"
#include "server/members/store_record.h"
#include "server/members/store_replacement.h"
#include "server/peers/peer_snapshot_assembler.h"
#include "server/rights/auth_tables.h"
#include "server/start/first_identity.h"
#include "server/start/force_new_cluster.h"
#include "server/start/outdated_store.h"
#include "server/start/repair.h"
#include "storage/damage.h"
#include "storage/log/segmented_log.h"

namespace holdfast::server {
namespace {

// The Raft core counts time in ticks. They are fine enough to spread out election timeouts, and
// coarse enough that their cost is negligible.
constexpr int kTicksPerHeartbeat = 10;
constexpr absl::Duration kReplayWaitMax = absl::Seconds(1);
constexpr absl::Duration kReplayPoll = absl::Milliseconds(2);

uint64_t DiskBytesOf(const Config& config) {
  const uint64_t bytes = ReadDiskSpace(config.data_dir).value_or(DiskSpace()).total_bytes;
  return bytes > 0 ? bytes : UINT64_MAX;
}

// The log takes about twice this size, with its tail and its spare segments.
uint64_t LogBytesFor(const Config& config) {
  constexpr uint64_t kDiskDivisor = 16;
  if (config.log_bytes > Config().log_bytes) return config.log_bytes;
  return std::min(config.log_bytes, DiskBytesOf(config) / kDiskDivisor);
}

// The log is freed in whole segments, and a member at rest keeps one or two.
uint64_t LogSegmentBytesFor(const Config& config) {
  constexpr uint64_t kBytesMin = uint64_t{4} << 20;
  return std::clamp(std::bit_floor(LogBytesFor(config) / 16), kBytesMin,
                    storage::SegmentedLog::Options().segment_bytes);
}

size_t SpareLogSegmentsFor(const Config& config) {
  constexpr size_t kSparesMax = 8;
  return std::clamp(LogBytesFor(config) / 2 / LogSegmentBytesFor(config), storage::kSpareSegments,
                    kSparesMax);
}

storage::MvccStore::Options StoreOptionsFor(const Config& config) {
  const StoreMemory memory = DivideStoreMemory(config);
  return {.dir = {},
          .block_cache_bytes = memory.block_cache,
          .record_cache_bytes = memory.record_cache,
          .write_buffer_bytes = memory.memtables,
          .layer_bytes = memory.write_buffer,
          .disk_bytes = DiskBytesOf(config)};
}

}  // namespace

absl::StatusOr<std::unique_ptr<Replica>> Replica::Open(Options options) {
  std::unique_ptr<Replica> replica(new Replica(std::move(options)));
  absl::StatusOr<Identity> identity = FindIdentity(
      replica->options_.messenger, replica->options_.config, replica->options_.restore);
  if (!identity.ok()) return identity.status();
  replica->identity_ = *std::move(identity);
  for (const auto step : {&Replica::OpenDataDir, &Replica::OpenMachine, &Replica::OpenLog,
                          &Replica::OpenTransport, &Replica::OpenNode}) {
    if (absl::Status status = (replica.get()->*step)(); !status.ok()) return status;
  }
  return replica;
}

absl::Status Replica::OpenDataDir() {
  const Config& config = options_.config;
  const raft::Membership& bootstrap = identity_.bootstrap;
  const DataDir::Owner owner = {
      .cluster_id = identity_.cluster_id,
      .member_id = identity_.self,
      .name = config.name,
      .bootstrap = bootstrap.voters.empty() ? std::string() : bootstrap.Encode(),
      .level = identity_.level,
      .joined_at = identity_.joined_at,
      .joined = identity_.joined,
      .predecessor = identity_.predecessor};
  absl::StatusOr<std::unique_ptr<DataDir>> data_dir =
      DataDir::Open(options_.runtime, config.data_dir, owner, identity_.is_tentative);
  if (!data_dir.ok()) return data_dir.status();
  data_dir_ = *std::move(data_dir);
  LOG_INFO("{} member {} (id {:x}) of cluster {:x} in {}",
           data_dir_->created() ? "created" : "restarting", config.name, identity_.self.value,
           identity_.cluster_id, config.data_dir);
  if (options_.restore.has_value()) {
    return ImportRestore(*options_.restore, config.data_dir, *data_dir_, identity_,
                         StoreOptionsFor(config));
  }
  RemoveRestoreLeftovers(config.data_dir);
  return absl::OkStatus();
}

absl::Status Replica::RaiseClusterVersion(uint32_t level) {
  if (level <= data_dir_->level()) return absl::OkStatus();
  if (absl::Status status = data_dir_->RaiseLevel(level); !status.ok()) return status;
  LOG_INFO(
      "the cluster version is level {} from now on: a holdfastd that does not support it can no "
      "longer open this data or be a member",
      level);
  return absl::OkStatus();
}

absl::Status Replica::OpenMachine() {
  const Config& config = options_.config;
  pipeline_ = RequestPipeline::Create(options_.runtime,
                                      {.origin = options_.runtime->RandomNonZero(),
                                       .request_timeout = RequestTimeout(config.election_timeout),
                                       .election_timeout = config.election_timeout,
                                       .max_request_bytes = config.max_request_bytes});
  KvStateMachine::Options options;
  options.dir = data_dir_->db_dir();
  options.cluster_id = identity_.cluster_id;
  options.member_id = identity_.self.value;
  const StoreMemory memory = DivideStoreMemory(config);
  space_limits_ = LimitsAtStart(
      {.quota_bytes = config.quota_backend_bytes, .reserve_bytes = config.disk_reserve_bytes},
      ReadDiskSpace(config.data_dir));
  options.store = StoreOptionsFor(config);
  options.store.large_compactions = AllowsLargeCompactions(space_limits_);
  LOG_INFO(
      "the store's budget is {} MiB (--store-memory-bytes); it has a record cache of {} MiB and a "
      "block cache of {} MiB{}, and makes {} compactions",
      memory.budget >> 20, options.store.record_cache_bytes >> 20,
      options.store.block_cache_bytes >> 20, config.cache_bytes != 0 ? " (--cache-bytes)" : "",
      options.store.large_compactions ? "large" : "small");
  options.store.open_files_max = options_.store_files_max;
  options.store.room_for_deleted = [&config] {
    return RoomForDeleted({.reserve_bytes = config.disk_reserve_bytes},
                          ReadDiskSpace(config.data_dir));
  };
  options.pipeline = pipeline_.get();
  options.on_level = std::bind_front(&Replica::RaiseClusterVersion, this);
  options.on_revoked = options_.on_revoked;
  absl::StatusOr<std::unique_ptr<KvStateMachine>> machine = KvStateMachine::Open(options);
  if (!machine.ok()) return storage::Annotate(machine.status(), "cannot open the store");
  machine_ = *std::move(machine);
  pipeline_->SetSchemasOf(machine_.get());
  return absl::OkStatus();
}

absl::Status Replica::OpenLog() {
  const Config& config = options_.config;
  log_segment_bytes_ = LogSegmentBytesFor(config);
  const auto open = [this] {
    absl::StatusOr<std::unique_ptr<storage::LogStore>> log =
        storage::SegmentedLog::Open({.dir = data_dir_->log_dir(),
                                     .segment_bytes = log_segment_bytes_,
                                     .spare_segments = SpareLogSegmentsFor(options_.config)});
    if (!log.ok()) return storage::Annotate(log.status(), "cannot open the Raft log");
    log_ = *std::move(log);
    return absl::OkStatus();
  };
  if (absl::Status status = open(); !status.ok()) return status;
  if (identity_.bootstrap.voters.empty() && log_->recovered().mark.membership.empty()) {
    return absl::FailedPreconditionError(fmt::format(
        "{} was created by an earlier release and never used, and the flags describe another "
        "cluster: set --initial-cluster as at the first start, or remove the directory",
        config.data_dir));
  }
  if (config.force_new_cluster) {
    const absl::StatusOr<bool> forced =
        ForceNewCluster(options_.messenger, config, identity_, log_.get(), *machine_);
    if (!forced.ok()) return storage::Annotate(forced.status(), "cannot force a new cluster");
    if (*forced) {
      log_.reset();
      if (absl::Status status = open(); !status.ok()) return status;
    }
  } else {
    ForgetForcedNewCluster(config.data_dir);
  }
  const absl::StatusOr<OwnStore> own =
      OwnStore::Find(identity_.self, identity_.bootstrap, identity_.joined, *log_, machine_.get());
  if (!own.ok()) return storage::Annotate(own.status(), "cannot read the Raft log");
  own_store_ = *own;
  // A sole voter has its quorum at once.
  if (!own->Get().known() && IsLogOfRestore(log_->recovered()) &&
      identity_.bootstrap.voters.size() > 1) {
    machine_->SetProvisionalStore(
        ProvisionalStoreId(identity_.predecessor.store, identity_.cluster_id));
  }
  history_.emplace(log_.get(), machine_.get());
  known_commit_ = log_->recovered().hard_state.commit;
  has_restarted_ = log_->recovered().last != Index();
  const storage::AppliedState applied = machine_->applied_state();
  LOG_INFO(
      "recovered: applied index {} at revision {}, log from {} to {}{}", applied.index.value,
      applied.revision, log_->recovered().mark.index.value + 1, log_->recovered().last.value,
      log_->recovered().torn_bytes == 0
          ? ""
          : fmt::format(", {} bytes of an unfinished write cut off", log_->recovered().torn_bytes));
  return absl::OkStatus();
}

absl::Status Replica::OpenTransport() {
  PeerTransport::Options options;
  options.runtime = options_.runtime;
  options.self = identity_.self;
  options.cluster_id = identity_.cluster_id;
  options.snapshot_dir = data_dir_->snapshot_dir();
  options.disk_id = data_dir_->disk_id();
  options.store = [this] { return store(); };
  options.history = [this] { return history_->Describe(node_->status().last); };
  options.contradicts = std::bind_front(&HistoryCheck::Contradicts, &*history_);
  options.on_lost_history = [this] {
    admission_->Fence();
    options_.on_fatal(storage::DamageError({.what = raft::kLostHistoryText}));
  };
  options.published_disk = [this](NodeId id) {
    const std::optional<MemberAttributes> published = machine_->member(id.value);
    return published ? published->disk_id : 0;
  };
  options.program_level = kNewestClusterVersion;
  // This does not use the state machine's cluster version, which may rise a moment after a
  // checkpoint already contains the new version.
  options.data_level = [this] { return data_dir_->level(); };
  options.on_level = std::bind_front(&Replica::RaiseClusterVersion, this);
  options.peer_disks_path = data_dir_->peer_disks_path();
  options.on_removed = options_.on_removed;
  options.data_dir = options_.config.data_dir;
  options.on_second_store = [this](NodeId connecting_member) {
    options_.on_fatal(SecondStoreError(options_.config.data_dir, connecting_member));
  };
  options.on_snapshot_too_large = std::bind_front(&Replica::OnSnapshotTooLarge, this);
  options.on_replaced = options_.on_replaced;
  options.is_in_use = [this] { return IsInUse(*machine_, store()); };
  options.on_contested = options_.on_contested;
  options.site = options_.config.site;
  options.traffic = peer_traffic_;
  options.snapshot_bytes_per_second = options_.config.snapshot_rate_bytes;
  absl::StatusOr<std::unique_ptr<PeerTransport>> transport =
      PeerTransport::Create(options, options_.messenger);
  if (!transport.ok()) return transport.status();
  transport_ = *std::move(transport);
  return absl::OkStatus();
}

void Replica::OnSnapshotTooLarge(uint64_t bytes) const {
  const Config& config = options_.config;
  const std::optional<DiskSpace> disk = ReadDiskSpace(config.data_dir);
  if (options_.on_outdated == nullptr || config.repair == RepairMode::kManual || !disk.has_value())
    return;
  // The others must be able to commit the replacement, and this member must have data to give up.
  const raft::NodeStatus status = node_->status();
  if (status.room_of_others == raft::Room::kNoQuorum || status.applied == Index() ||
      !CheckNotRepairedTooOften(config.data_dir, options_.runtime->WallTime()).ok())
    return;
  const uint64_t needed =
      bytes + log_segment_bytes_ +
      std::max(kSnapshotSpaceReserve, ReserveOf(space_limits_, disk->total_bytes));
  if (!MarkStoreOutdated(config.data_dir, needed - std::min(needed, disk->free_bytes))) return;
  LOG_WARN(
      "a snapshot of {} MiB fits only in place of this member's outdated store: restarting to "
      "replace it under a new ID",
      bytes >> 20);
  options_.on_outdated();
}

absl::Status Replica::OpenNode() {
  const Config& config = options_.config;
  raft::NodeOptions options;
  options.core.id = identity_.self;
  options.tick = config.heartbeat_interval / kTicksPerHeartbeat;
  options.core.heartbeat_ticks = kTicksPerHeartbeat;
  options.core.election_ticks =
      static_cast<uint32_t>(absl::FDivDuration(config.election_timeout, options.tick));
  options.clock = options_.runtime;
  options.seed = options_.runtime->Random();
  options.boot = options_.runtime->RandomNonZero();
  options.placement.emplace().priority = config.leader_priority;
  options.core.max_unapplied_bytes =
      std::min(options.core.max_unapplied_bytes, DivideWorkMemory(config).log_entries);
  options.snapshot_count = config.snapshot_count;
  options.snapshot_log_bytes = LogBytesFor(config);
  options.catch_up_bytes = std::min(options.catch_up_bytes, DiskBytesOf(config) / 8);
  freshness_file_ = std::make_unique<raft::FreshnessFile>(data_dir_->freshness_record_path());
  options.freshness_record = freshness_file_.get();
  options.on_fatal = options_.on_fatal;
  measured_log_ = MeasuredLog(log_.get(), &metrics_);
  measured_machine_ = MeasuredMachine(machine_.get(), &metrics_);
  absl::StatusOr<std::unique_ptr<raft::RaftNode>> node =
      raft::RaftNode::Open(std::move(options), identity_.bootstrap, measured_log_.get(),
                           measured_machine_.get(), transport_.get());
  if (!node.ok()) return storage::Annotate(node.status(), "cannot start the Raft node");
  node_ = *std::move(node);
  permissions_index_ = IndexOfPermissions();
  pipeline_->SetNode(node_.get());
  alarm_watch_ = std::make_unique<AlarmWatch>(machine_.get(), identity_.self);
  machine_->AddListener(alarm_watch_.get());
  admission_ = std::make_unique<Admission>(options_.runtime, node_.get(), alarm_watch_.get(),
                                           pipeline_.get());
  return absl::OkStatus();
}

uint64_t Replica::OldLogBytes() const {
  // The tail takes a quarter of the log's size, and may begin and end within a segment.
  const uint64_t tail = std::max(LogBytesFor(options_.config) / 4, log_segment_bytes_);
  const uint64_t kept = tail + (2 + SpareLogSegmentsFor(options_.config)) * log_segment_bytes_;
  const uint64_t bytes = log_->disk_bytes();
  return bytes - std::min(bytes, kept);
}

bool Replica::HasLongLog() const { return log_->disk_bytes() > 2 * log_segment_bytes_; }

protocol::StoreId Replica::store() const { return own_store_->Get(); }

bool Replica::may_have_users() const {
  return !machine_->auth()->never_modified() || machine_->applied() < identity_.joined_at;
}

Index Replica::IndexOfPermissions() const {
  if (!may_have_users()) return Index();
  const raft::NodeStatus status = node_->status();
  // The commit index in the log lags slightly. A sole voter will commit every entry that it has.
  const raft::Membership& members = *status.membership;
  const bool alone = !members.joint() && members.voters.size() == 1 && members.IsVoter(status.id);
  return std::max(identity_.joined_at, alone ? status.last : status.commit);
}

void Replica::Run() {
  node_->Run();
  if (!data_dir_->is_tentative()) transport_->SetNode(node_.get());
}

absl::Status Replica::TakePart() {
  if (absl::Status status = data_dir_->Confirm(); !status.ok()) return status;
  LOG_INFO("the other members have responded: taking part in the new cluster");
  transport_->SetNode(node_.get());
  return absl::OkStatus();
}

void Replica::WaitForReplay() const {
  const absl::Duration deadline = options_.runtime->Now() + kReplayWaitMax;
  while ((machine_->applied() < known_commit_ || awaits_permissions()) &&
         options_.runtime->Now() < deadline) {
    options_.runtime->Sleep(kReplayPoll);
  }
  LOG_INFO("replayed the log to index {} (known to be committed: {})", machine_->applied().value,
           known_commit_.value);
  if (awaits_permissions()) {
    LOG_INFO(
        "clients are refused until index {} is applied, which includes the cluster's users and "
        "roles",
        permissions_index_.value);
  }
}

bool Replica::awaits_permissions() const {
  if (has_permissions_.load()) return false;
  // The node's applied index advances only after the state machine has published a whole batch,
  // including its permission changes.
  if (node_->status().applied < permissions_index_) return true;
  has_permissions_.store(true);
  return false;
}

void Replica::TransferLeadership(absl::Duration timeout) {
  const raft::NodeStatus status = node_->status();
  if (status.role != raft::Role::kLeader || status.membership->voters.size() < 2) return;
  struct Wait {
    absl::Mutex mutex;
    base::SteadyCondVar done;
    std::optional<absl::Status> result;
  };
  auto wait = std::make_shared<Wait>();
  node_->TransferLeadership(NodeId(), timeout, [wait](absl::Status result) {
    absl::MutexLock lock(&wait->mutex);
    wait->result = std::move(result);
    wait->done.Signal();
  });
  absl::MutexLock lock(&wait->mutex);
  // The node enforces the timeout. This longer wait only guards against a node that fails to.
  if (!wait->done.WaitFor(&wait->mutex, 2 * timeout, [&] { return wait->result.has_value(); })) {
    return;
  }
  if (wait->result->ok()) {
    LOG_INFO("handed leadership over to member {:x}", node_->status().leader.value);
  } else {
    LOG_WARN("stopping without a leadership transfer: {}", base::Message(*wait->result));
  }
}

void Replica::Stop() {
  if (pipeline_ != nullptr) pipeline_->Stop();
  if (transport_ != nullptr) transport_->Stop();
  if (node_ != nullptr) node_->Stop();
}

}  // namespace holdfast::server
