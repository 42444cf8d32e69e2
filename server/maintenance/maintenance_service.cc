#include "server/maintenance/maintenance_service.h"
#include "server/apply/pseudo_members.h"

#include <fstream>
#include <memory>
#include <optional>
#include <string>
#include <utility>

#include <fmt/format.h>

#include "base/check.h"
#include "base/log.h"
#include "base/strings.h"
#include "base/user_text.h"
#include "base/version.h"
#include "protocol/backup_rules.h"
#include "server/apply/apply_command.h"
#include "server/config/data_dir.h"
#include "server/maintenance/downgrade.h"
#include "server/maintenance/state_hash.h"
#include "wire/etcd/api_version.h"
#include "wire/etcd/call_terms.h"
#include "wire/etcd/etcd_errors.h"

namespace holdfast::server {
namespace {

// Has one line with the Unix time of the last backup.
constexpr std::string_view kLastBackupFile = "last_backup";

// Returns 0 if the file is missing or damaged.
int64_t ReadLastBackup(const std::string& data_dir) {
  std::ifstream in(fmt::format("{}/{}", data_dir, kLastBackupFile));
  int64_t seconds = 0;
  return in >> seconds ? seconds : 0;
}

std::string StorageVersion() { return fmt::format("{}.0", kEtcdClusterVersion); }

// As Go prints the message, the space at its end included: etcdctl shows it as it comes.
std::string AlarmText(const AlarmSet::Alarm& alarm) {
  std::string text;
  if (alarm.first != 0) text += fmt::format("memberID:{} ", alarm.first);
  text +=
      fmt::format("alarm:{} ",
                  etcdserverpb::AlarmType_Name(static_cast<etcdserverpb::AlarmType>(alarm.second)));
  return text;
}

}  // namespace

MaintenanceService::MaintenanceService(const MemberContext& member, const Options& options)
    : RpcService("etcdserverpb.Maintenance"),
      member_(member),
      options_(options),
      snapshots_(member.runtime,
                 {.version = StorageVersion(),
                  .on_damage = member.on_fatal,
                  .permits =
                      [this](const Caller& caller) {
                        return member_.admission->RightsOf(caller, *member_.machine).CheckRoot();
                      },
                  .measure_room = options.measure_room}) {
  if (!options.data_dir.empty()) backed_up_at_ = ReadLastBackup(options.data_dir);
  Serve("Status", &MaintenanceService::Status);
  Serve("Alarm", &MaintenanceService::Alarm);
  Serve("Defragment", &MaintenanceService::Defragment);
  Serve("Hash", &MaintenanceService::Hash);
  Serve("HashKV", &MaintenanceService::HashKV);
  Serve("Snapshot", &MaintenanceService::Snapshot);
  Serve("MoveLeader", &MaintenanceService::MoveLeader);
  Serve("Downgrade", &MaintenanceService::Downgrade);
}

void MaintenanceService::Stop() {
  stopping_ = true;
  snapshots_.Stop();
  hasher_.Stop();
  defragmenter_.Stop();
}

grpc::Status MaintenanceService::Admit(const CallContext& context, Admission::Call call) const {
  return ToGrpc(member_.admission->Admit(context, call));
}

void MaintenanceService::FillHeader(etcdserverpb::ResponseHeader* header) const {
  FillClusterHeader(member_.ids, member_.node->status().term, header);
}

void MaintenanceService::StopIfFatal(const absl::Status& status) const {
  if (!status.ok()) member_.on_fatal(status);
}

absl::StatusOr<etcdserverpb::DowngradeInfo> MaintenanceService::ReadDowngrade() const {
  const std::shared_ptr<storage::MvccStore> store = member_.machine->store();
  const auto record = store->NewView()->GetMeta(kMetaDowngrade);
  if (!record.ok()) return record.status();
  etcdserverpb::DowngradeInfo info;
  command::v1::Downgrade stored;
  if (record->has_value() && stored.ParseFromString(**record)) {
    info.set_enabled(stored.enabled());
    info.set_targetversion(stored.target_version());
  }
  return info;
}

void MaintenanceService::SetBackupTime(int64_t unix_seconds) {
  backed_up_at_ = unix_seconds;
  const auto save = [this] {
    const absl::Status saved =
        DataDir::WriteFile(options_.data_dir, kLastBackupFile, fmt::format("{}\n", backed_up_at()));
    if (!saved.ok()) LOG_WARN("{}", base::Message(saved));
  };
  // If the pool is full, a restart falls back to the time of an earlier backup.
  if (!options_.data_dir.empty()) hasher_.Post(save).IgnoreError();
}

absl::Status MaintenanceService::RecordBackup(const CallContext& context) {
  const auto store = context.Metadata(protocol::kBackedUpKey);
  if (!store.has_value()) return absl::OkStatus();
  absl::Status status = member_.admission->RightsOf(context.caller(), *member_.machine).CheckRoot();
  if (status.ok() && protocol::StoreId::Parse(*store) == member_.machine->store_id()) {
    SetBackupTime(absl::ToUnixSeconds(member_.runtime->WallTime()));
  }
  return status;
}

UnaryReactor* MaintenanceService::Status(CallContext* context, const etcdserverpb::StatusRequest*,
                                         etcdserverpb::StatusResponse* response) {
  if (grpc::Status status = Admit(*context, Admission::Call::kLocal); !status.ok()) {
    return FinishWith(context, status);
  }
  if (absl::Status status = RecordBackup(*context); !status.ok()) {
    return FinishWith(context, ToGrpc(status));
  }
  // The claim first: the state looked at after it is at least as new.
  const std::optional<raft::Claim> claim = member_.node->claim();
  const raft::NodeStatus status = member_.node->status();
  const storage::AppliedState applied = member_.machine->applied_state();
  const std::shared_ptr<storage::MvccStore> store = member_.machine->store();

  FillClusterHeader(member_.ids, status.term, response->mutable_header());
  response->mutable_header()->set_revision(applied.revision);
  response->set_version(std::string(kEtcdApiVersion));
  response->set_dbsize(static_cast<int64_t>(store->disk_bytes()));
  response->set_dbsizeinuse(static_cast<int64_t>(store->in_use_bytes()));
  response->set_leader(status.leader.value);
  response->set_raftindex(status.commit.value);
  response->set_raftterm(status.term.value);
  response->set_raftappliedindex(applied.index.value);
  response->set_islearner(status.is_learner);
  response->set_storageversion(StorageVersion());
  response->set_dbsizequota(options_.quota_bytes);
  if (auto downgrade = ReadDowngrade(); downgrade.ok()) {
    *response->mutable_downgradeinfo() = *std::move(downgrade);
  } else {
    response->add_errors(std::string(base::Message(downgrade.status())));
  }
  if (status.is_paused) {
    response->add_errors("holdfast: this member has paused, because its disk is short of space");
  }
  if (!status.leader && !status.is_paused)
    response->add_errors(std::string(base::Message(ErrNoLeader())));
  const AlarmSet alarms = member_.machine->alarms();
  for (const AlarmSet::Alarm& alarm : alarms.alarms()) response->add_errors(AlarmText(alarm));
  if (const absl::Status contested = member_.admission->CheckStore(); !contested.ok())
    response->add_errors(std::string(base::Message(contested)));
  if (member_.admission->fenced()) response->add_errors(std::string(base::Message(ErrCorrupt())));
  std::optional<absl::Duration> age;
  if (claim.has_value()) age = claim->AgeAt(member_.runtime->Sample());
  AddStore(context, member_.machine->store_id());
  context->AddTrailingMetadata("holdfast-release", base::Version());
  context->AddTrailingMetadata("holdfast-level", fmt::to_string(member_.machine->level()));
  context->AddTrailingMetadata("holdfast-store-format",
                               fmt::to_string(member_.machine->store_format()));
  const AttributeGate* const gate = member_.admission->attribute_gate();
  const auto tell = [context](const char* key, absl::Time time) {
    context->AddTrailingMetadata(key, fmt::to_string(absl::ToUnixMillis(time)));
  };
  if (const std::optional<ClusterTime> now = gate != nullptr ? gate->Now() : std::nullopt) {
    tell(now->IsAgreed() ? kTimeKey : kLatestTimeKey, now->latest);
    if (!now->IsAgreed()) tell(kEarliestTimeKey, now->earliest);
  }
  AddFreshness(context, age, status.role == raft::Role::kLeader);
  return FinishWith(context, grpc::Status::OK);
}

UnaryReactor* MaintenanceService::Alarm(CallContext* context,
                                        const etcdserverpb::AlarmRequest* request,
                                        etcdserverpb::AlarmResponse* response) {
  if (grpc::Status status = Admit(*context, Admission::Call::kAdmin); !status.ok()) {
    return FinishWith(context, status);
  }
  command::v1::Command command;
  Sign(context->caller(), &command);
  command::v1::Alarm* alarm = command.mutable_alarm();
  alarm->set_action(static_cast<command::v1::Alarm::Action>(request->action()));
  alarm->set_member_id(request->memberid());
  alarm->set_type(static_cast<uint32_t>(request->alarm()));
  UnaryReactor* reactor = context->DefaultReactor();
  member_.pipeline->Propose(std::move(command), [this, response, reactor](ApplyResult result) {
    if (result.status.ok()) {
      CHECK(result.response != nullptr);
      response->Swap(static_cast<etcdserverpb::AlarmResponse*>(result.response.get()));
      FillHeader(response->mutable_header());
    }
    reactor->Finish(ToGrpc(result.status));
  });
  return reactor;
}

UnaryReactor* MaintenanceService::Defragment(CallContext* context,
                                             const etcdserverpb::DefragmentRequest*,
                                             etcdserverpb::DefragmentResponse*) {
  if (grpc::Status status = Admit(*context, Admission::Call::kAdmin); !status.ok()) {
    return FinishWith(context, status);
  }
  UnaryReactor* reactor = context->DefaultReactor();
  const auto finish = [reactor](const absl::Status& status) { reactor->Finish(ToGrpc(status)); };
  if (const absl::Status started = StartDefragment(finish); !started.ok()) finish(started);
  return reactor;
}

absl::Status MaintenanceService::StartDefragment(std::function<void(const absl::Status&)> done) {
  if (stopping_) return ErrStopped();
  if (!member_.machine->store()->FlushFits())
    return absl::ResourceExhaustedError(
        "holdfast: the disk is too full to defragment: free some space outside the data directory");
  if (defragmenting_.exchange(true)) return ErrTooManyRequests();
  return defragmenter_.Post([this, done = std::move(done)] {
    if (stopping_) return done(ErrStopped());
    const absl::Status status = member_.machine->store()->Defragment(&stopping_);
    if (status.ok()) options_.on_defragmented();
    StopIfFatal(status);
    // Before the answer, so that a caller who asks again at once is not refused.
    defragmenting_ = false;
    // What was rewritten stays; the caller is told that it was not all.
    done(status.ok() && stopping_ ? ErrStopped() : status);
  });
}

template <class Run>
UnaryReactor* MaintenanceService::OnHashThread(CallContext* context, Run run) {
  UnaryReactor* reactor = context->DefaultReactor();
  const absl::Status posted = hasher_.Post([this, context, reactor, run] {
    if (stopping_) return reactor->Finish(ToGrpc(ErrStopped()));
    const auto [store, view, rights] =
        member_.admission->BeginReading(context->caller(), *member_.machine);
    const auto stopped = [this, context] { return stopping_ || context->IsCancelled(); };
    absl::Status status = rights.CheckRoot();
    if (status.ok()) status = run(*view, stopped);
    member_.StopIfDamaged(status);
    reactor->Finish(ToGrpc(stopping_ ? ErrStopped() : status));
  });
  if (!posted.ok()) reactor->Finish(ToGrpc(posted));
  return reactor;
}

UnaryReactor* MaintenanceService::Hash(CallContext* context, const etcdserverpb::HashRequest*,
                                       etcdserverpb::HashResponse* response) {
  if (grpc::Status status = Admit(*context, Admission::Call::kAdmin); !status.ok()) {
    return FinishWith(context, status);
  }
  return OnHashThread(context,
                      [this, response](const storage::MvccStore::View& view, StopScan stop) {
                        const absl::StatusOr<uint32_t> hash = HashState(view, stop);
                        if (!hash.ok()) return hash.status();
                        response->set_hash(*hash);
                        FillHeader(response->mutable_header());
                        response->mutable_header()->set_revision(view.applied().revision);
                        return absl::OkStatus();
                      });
}

UnaryReactor* MaintenanceService::HashKV(CallContext* context,
                                         const etcdserverpb::HashKVRequest* request,
                                         etcdserverpb::HashKVResponse* response) {
  if (grpc::Status status = Admit(*context, Admission::Call::kAdmin); !status.ok()) {
    return FinishWith(context, status);
  }
  return OnHashThread(context, [this, request, response](const storage::MvccStore::View& view,
                                                         StopScan stop) {
    const absl::StatusOr<uint32_t> hash = HashRecords(view, request->revision(), stop);
    if (!hash.ok()) return hash.status();
    const storage::AppliedState& applied = view.applied();
    response->set_hash(*hash);
    // etcd says -1 where nothing was ever compacted.
    response->set_compact_revision(applied.compact_revision > 0 ? applied.compact_revision : -1);
    response->set_hash_revision(request->revision() > 0 ? request->revision() : applied.revision);
    FillHeader(response->mutable_header());
    response->mutable_header()->set_revision(applied.revision);
    return absl::OkStatus();
  });
}

WriteReactor<etcdserverpb::SnapshotResponse>* MaintenanceService::Snapshot(
    CallContext* context, const etcdserverpb::SnapshotRequest*) {
  absl::Status status = member_.admission->Admit(*context, Admission::Call::kAdmin);
  status.Update(member_.admission->CheckStore());
  if (!status.ok()) {
    return SnapshotStreams::Refuse(status);
  }
  const bool auth_only = context->Metadata(protocol::kAuthOnlyKey).has_value();
  const auto after =
      base::ParseInteger<int64_t>(context->Metadata(protocol::kTimesAfterKey).value_or("0"), 0);
  if (!after.ok()) return SnapshotStreams::Refuse(after.status());
  // A member publishes its attributes after it has joined, so they prove that it once caught up.
  if (!member_.machine->member(member_.ids.self.value).has_value() &&
      !member_.node->claim().has_value() && member_.node->status().role != raft::Role::kLeader) {
    return SnapshotStreams::Refuse(absl::UnavailableError(
        "holdfast: this member has not yet received the cluster's data: use another member"));
  }
  return snapshots_.Start(context, [this, auth_only, after = *after] {
    auto [store, view, auth] = member_.machine->Pin();
    const StoreRecord record =
        StoreRecord::Read(*member_.machine, member_.machine->incarnation()).value_or(StoreRecord());
    LOG_INFO("sending a backup of revision {}", view->applied().revision);
    return SnapshotExport::Create(
        std::move(store), std::move(view),
        {.store = member_.machine->store_id(),
         .version = base::Version(),
         .wall_time_unix_ms = absl::ToUnixMillis(member_.runtime->WallTime()),
         .auth = std::move(auth),
         .auth_only = auth_only,
         .peer_urls = member_.node->status().membership->AllPeerUrls(),
         .given_up = record.abandoned_urls,
         .times_after = after});
  });
}

UnaryReactor* MaintenanceService::MoveLeader(CallContext* context,
                                             const etcdserverpb::MoveLeaderRequest* request,
                                             etcdserverpb::MoveLeaderResponse*) {
  if (grpc::Status status = Admit(*context, Admission::Call::kAdmin); !status.ok()) {
    return FinishWith(context, status);
  }
  const raft::NodeStatus status = member_.node->status();
  if (status.role != raft::Role::kLeader) return FinishWith(context, ToGrpc(ErrNotLeader()));
  const NodeId to(request->targetid());
  // 0 would be anybody to the node; etcd knows no such wish.
  if (!to || !status.membership->voters.contains(to)) {
    return FinishWith(context, ToGrpc(ErrBadLeaderTransferee()));
  }
  UnaryReactor* reactor = context->DefaultReactor();
  member_.node->TransferLeadership(to, kTransferWaitMax, [reactor](absl::Status moved) {
    if (absl::IsFailedPrecondition(moved)) moved = ErrNotLeader();
    if (absl::IsNotFound(moved)) moved = ErrBadLeaderTransferee();
    if (absl::IsUnavailable(moved) || absl::IsDeadlineExceeded(moved)) {
      moved = ErrTimeoutLeaderTransfer();
    }
    reactor->Finish(ToGrpc(moved));
  });
  return reactor;
}

void MaintenanceService::ProposeDowngrade(const Caller& caller, UnaryReactor* reactor, bool enabled,
                                          std::string target,
                                          etcdserverpb::DowngradeResponse* response) {
  command::v1::Command command;
  Sign(caller, &command);
  command.mutable_downgrade()->set_enabled(enabled);
  command.mutable_downgrade()->set_target_version(std::move(target));
  member_.pipeline->Propose(std::move(command), [this, reactor, response](ApplyResult result) {
    if (result.status.ok()) {
      CHECK(result.response != nullptr);
      response->Swap(static_cast<etcdserverpb::DowngradeResponse*>(result.response.get()));
      FillHeader(response->mutable_header());
      response->set_version(StorageVersion());
    }
    reactor->Finish(ToGrpc(result.status));
  });
}

UnaryReactor* MaintenanceService::Downgrade(CallContext* context,
                                            const etcdserverpb::DowngradeRequest* request,
                                            etcdserverpb::DowngradeResponse* response) {
  using Request = etcdserverpb::DowngradeRequest;
  if (grpc::Status status = Admit(*context, Admission::Call::kAdmin); !status.ok()) {
    return FinishWith(context, status);
  }
  const Request::DowngradeAction action = request->action();
  if (action != Request::VALIDATE && action != Request::ENABLE && action != Request::CANCEL) {
    return FinishWith(context, ToGrpc(ErrUnknownMethod()));
  }
  std::string target;
  if (action != Request::CANCEL) {
    absl::StatusOr<std::string> checked =
        CheckDowngradeTarget(request->version(), kEtcdClusterVersion);
    if (!checked.ok()) return FinishWith(context, ToGrpc(checked.status()));
    target = *std::move(checked);
  }
  UnaryReactor* reactor = context->DefaultReactor();
  const Caller caller = context->caller();
  member_.pipeline->LinearizableRead(
      [this, caller, action, reactor, target, response](absl::Status status) mutable {
        if (!status.ok()) return reactor->Finish(ToGrpc(status));
        const absl::StatusOr<etcdserverpb::DowngradeInfo> info = ReadDowngrade();
        if (!info.ok()) return reactor->Finish(ToGrpc(info.status()));
        if (action == Request::CANCEL) {
          if (!info->enabled()) return reactor->Finish(ToGrpc(ErrNoInflightDowngrade()));
          return ProposeDowngrade(caller, reactor, false, "", response);
        }
        if (info->enabled()) return reactor->Finish(ToGrpc(ErrDowngradeInProcess()));
        if (action == Request::ENABLE) {
          return ProposeDowngrade(caller, reactor, true, std::move(target), response);
        }
        FillHeader(response->mutable_header());
        response->mutable_header()->set_revision(member_.machine->applied_state().revision);
        response->set_version(StorageVersion());
        reactor->Finish(grpc::Status::OK);
      });
  return reactor;
}

}  // namespace holdfast::server
