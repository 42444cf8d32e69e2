#include "server/server.h"

#include <fmt/format.h>
#include <fmt/ranges.h>

#include <algorithm>
#include <functional>
#include <mutex>
#include <optional>
#include <utility>
#include <vector>

#include "base/log.h"
#include "base/strings.h"
#include "server/auth/auth.h"
#include "server/auth/call_audit.h"
#include "server/auth/jwt_tokens.h"
#include "server/auth/root_password_file.h"
#include "server/changes/changes_service.h"
#include "server/concurrency/coordination.h"
#include "server/config/flags.h"
#include "server/config/store_memory.h"
#include "server/expiry/expiry.h"
#include "server/expiry/part_sweeper.h"
#include "server/http/client_port.h"
#include "server/http/descriptor_plan.h"
#include "server/kv/key_values.h"
#include "server/lease/leases.h"
#include "server/maintenance/maintenance.h"
#include "server/members/first_revision.h"
#include "server/members/members.h"
#include "server/members/new_store_gate.h"
#include "server/members/store_record.h"
#include "server/members/store_replacement.h"
#include "server/members/version_gate.h"
#include "server/metrics/server_metrics.h"
#include "server/mirror/mirror_service.h"
#include "server/peer_metrics.h"
#include "server/peers/address_file.h"
#include "server/peers/peer_port.h"
#include "server/peers/peers.h"
#include "server/replica.h"
#include "server/request/client_access.h"
#include "server/request/slow_requests.h"
#include "server/rollouts/limited_prefixes.h"
#include "server/rollouts/rollouts.h"
#include "server/start/fatal.h"
#include "server/start/first_identity.h"
#include "server/start/force_new_cluster.h"
#include "server/start/founding.h"
#include "server/start/outdated_store.h"
#include "server/start/thread_policy.h"
#include "server/tls/member_tls.h"
#include "server/ui/overview_service.h"
#include "server/ui/page_files.h"
#include "server/watch/watching.h"
#include "storage/damage.h"
#include "wire/etcd/api_version.h"
#include "wire/etcd/etcd_errors.h"

namespace holdfast::server {
namespace {

constexpr std::string_view kClientFlag = "listen-client-urls";
constexpr std::string_view kMetricsFlag = "listen-metrics-urls";
constexpr std::string_view kHttpFlag = "listen-client-http-urls";
// Longer than any pause between two dials of a peer (server/peers/peer_transport.h).
constexpr absl::Duration kFounderWait = absl::Seconds(4);

// A higher --max-txn-ops also allows more fields in other requests, such as a proposed rollout.
constexpr size_t kFieldsPerTxnOp = 40;
// An event on its way to one watch, in a list that grows by doubling.
constexpr size_t kBytesPerDelivery = 48;

class ServerImpl : public Server {
 public:
  ServerImpl(base::Runtime* runtime, const Config& config, std::function<void()> on_removed,
             std::function<void()> on_outdated)
      : runtime_(runtime),
        config_(config),
        on_removed_(on_removed ? std::move(on_removed) : [] {}),
        on_outdated_(std::move(on_outdated)),
        descriptors_(PlanDescriptors(RaiseDescriptorLimit(), config.max_client_connections)) {}
  ~ServerImpl() override { Stop(); }

  // `restore`: what the data directory is to be filled from, if anything.
  absl::Status StartAll(const std::optional<RestorePlan>& restore);
  void Stop() override;
  std::string client_address() const override { return client_port_->bound().front().Address(); }

 private:
  absl::Status CheckPorts() const;
  absl::Status OpenReplica(const std::optional<RestorePlan>& restore);
  absl::Status OpenAuditLog();
  absl::StatusOr<std::string> FoundersHash() const;
  template <class Part>
  Part* Add(std::unique_ptr<Part> component) {
    Part* const added = component.get();
    components_.push_back(std::move(component));
    return added;
  }
  template <class Part, class... Arguments>
  Part* Add(Arguments&&... arguments) {
    return Add(std::make_unique<Part>(member_, std::forward<Arguments>(arguments)...));
  }
  void MakeContext();
  void ObserveClients();
  void ObserveCertificates();
  void MakeComponents(const absl::StatusOr<std::string>& root_hash);
  absl::Status OpenPeerPort();
  absl::Status OpenClientPort();
  HealthSources HealthOf() const;
  void CloseClientPort();
  void OnRemoved() const;
  void OnFoundingDecided(const absl::Status& decision);
  void WaitForFormerPeers() const;

  base::Runtime* const runtime_;
  const Config config_;
  const std::function<void()> on_removed_;
  const std::function<void()> on_outdated_;
  const DescriptorPlan descriptors_;
  const WorkMemory memory_ = DivideWorkMemory(config_);

  // In the order of their creation; stopped the other way round, and destroyed when nothing runs.
  const std::shared_ptr<ClientAccess> access_ = std::make_shared<ClientAccess>(runtime_);
  std::unique_ptr<MemberTls> tls_;
  std::unique_ptr<AuditLog> audit_;  // may be null
  std::unique_ptr<Messenger> messenger_;
  std::unique_ptr<Replica> replica_;
  std::unique_ptr<Peers> peers_;
  std::unique_ptr<VersionGate> version_gate_;  // null if the store needs none
  std::unique_ptr<NewStoreGate> gate_;
  MemberContext member_;
  std::unique_ptr<ServerMetrics> metrics_;
  std::vector<std::unique_ptr<Component>> components_;
  Auth* auth_ = nullptr;                    // one of them
  Maintenance* maintenance_ = nullptr;      // likewise
  StoreReplacement* succession_ = nullptr;  // likewise
  std::unique_ptr<Founding> founding_;      // null unless the member has started tentatively
  PeerPort peer_port_;
  std::unique_ptr<ClientPort> client_port_;
  std::unique_ptr<ThreadPolicy> thread_policy_;
  std::once_flag stop_once_;
};

absl::Status ServerImpl::StartAll(const std::optional<RestorePlan>& restore) {
  AddressFile::Load(config_.data_dir);
  // A port that is taken, or a bad certificate or key, shows before the disk is touched.
  if (absl::Status status = CheckPorts(); !status.ok()) return status;
  if (const auto jwt = JwtTokens::Open(config_.auth_token); !jwt.ok()) return jwt.status();
  absl::StatusOr<std::unique_ptr<MemberTls>> tls = MemberTls::Open(runtime_, config_);
  if (!tls.ok()) return tls.status();
  tls_ = *std::move(tls);
  ObserveCertificates();
  if (absl::Status status = OpenAuditLog(); !status.ok()) return status;
  if (descriptors_.limit < DescriptorPlan::kEnough) {
    LOG_WARN("{}: too few for a member under load; raise LimitNOFILE (ulimit -n)",
             descriptors_.ToString());
  } else {
    LOG_INFO("{}", descriptors_.ToString());
  }
  absl::StatusOr<std::unique_ptr<Messenger>> messenger =
      Messenger::Start({.tls = tls_->peer_connecting(), .runtime = runtime_});
  if (!messenger.ok()) return messenger.status();
  messenger_ = *std::move(messenger);
  if (absl::Status status = OpenReplica(restore); !status.ok()) return status;
  const absl::StatusOr<std::string> root_hash = FoundersHash();
  // One that joins, or was repaired, gets its users from the others: its file may be long gone.
  if (!root_hash.ok() && !replica_->may_have_users()) return root_hash.status();
  MakeContext();
  metrics_ = std::make_unique<ServerMetrics>(member_, replica_->log(), replica_->metrics(),
                                             descriptors_.clients_end);
  const auto auth_enabled = [this] { return replica_->machine()->auth()->enabled(); };
  tls_->RegisterMetrics(metrics_->registry(), auth_enabled);
  metrics_->registry()->AddGauge(
      "holdfast_store_contested",
      "1 if this new store has met its running source, and waits for the operator.",
      [this] { return CheckNotContested(*member_.machine).ok() ? 0.0 : 1.0; });
  ObserveClients();
  MakeComponents(root_hash);
  for (const auto& component : components_) component->RegisterMetrics(metrics_->registry());
  replica_->Run();
  if (replica_->data_dir().is_tentative()) {
    founding_ = std::make_unique<Founding>(messenger_.get(), config_, replica_->identity(),
                                           std::bind_front(&ServerImpl::OnFoundingDecided, this));
  }
  if (absl::Status status = OpenPeerPort(); !status.ok()) return status;
  replica_->WaitForReplay();
  if (replica_->data_dir().created() && !restore.has_value()) WaitForFormerPeers();
  tls_->WarnOfExposures(auth_enabled() || !auth_->CheckSetUp().ok());
  if (absl::Status status = OpenClientPort(); !status.ok()) return status;
  if (config_.batch_scheduling) {
    thread_policy_ = std::make_unique<ThreadPolicy>(
        runtime_,
        [this] {
          return ApplyCounts{.calls = replica_->metrics()->log_append.values().total,
                             .entries = replica_->machine()->applied().value,
                             .reads = replica_->pipeline()->linearizable_reads()};
        },
        std::bind_front(&raft::RaftNode::SetGathering, replica_->node()));
  }
  return absl::OkStatus();
}

void ServerImpl::OnFoundingDecided(const absl::Status& decision) {
  if (decision.ok()) {
    if (const absl::Status status = replica_->TakePart(); !status.ok()) DieOf(status);
    return;
  }
  // The next start finds an empty directory again, and rebuilds the member or explains the error.
  if (on_outdated_ == nullptr) DieOf(decision);
  LOG_WARN("starting again: {}", base::Message(decision));
  on_outdated_();
}

// The founder of a cluster that has grown since has flags that name nobody else. On an empty disk
// it can learn of the others only by being dialed, and it serves no client before they had the
// time.
void ServerImpl::WaitForFormerPeers() const {
  const auto& urls = config_.initial_advertise_peer_urls;
  const bool alone = replica_->node()->status().membership->All().size() == 1;
  const auto is_default_host = [](const Url& url) {
    return url.host == "localhost" || url.host == "127.0.0.1" || url.host == "::1";
  };
  if (!alone || std::ranges::all_of(urls, is_default_host)) return;
  LOG_INFO("bootstrapping a cluster: waiting {} in case this member already belongs to one",
           absl::FormatDuration(kFounderWait));
  runtime_->Sleep(kFounderWait);
}

void ServerImpl::OnRemoved() const {
  LOG_ERROR(
      "this member was removed from the cluster: stopping. Its data directory {} can no longer be "
      "used: delete it before you add the member again",
      config_.data_dir);
  on_removed_();
}

absl::Status ServerImpl::CheckPorts() const {
  for (const auto& [flag, urls] : {std::pair{kClientFlag, &config_.listen_client_urls},
                                   {kMetricsFlag, &config_.listen_metrics_urls},
                                   {kHttpFlag, &config_.listen_client_http_urls},
                                   {PeerPort::kFlag, &config_.listen_peer_urls}}) {
    if (absl::Status status = CheckCanListen(flag, *urls); !status.ok()) return status;
  }
  return absl::OkStatus();
}

absl::Status ServerImpl::OpenAuditLog() {
  if (config_.audit_log.empty()) return absl::OkStatus();
  absl::StatusOr<std::unique_ptr<AuditLog>> audit =
      AuditLog::Open(runtime_, config_.audit_log, config_.name);
  if (!audit.ok()) return audit.status();
  audit_ = *std::move(audit);
  audit_->Start();
  AuditHandshakes("client", tls_->context().get(), audit_.get());
  AuditHandshakes("peer", tls_->peer_accepting().get(), audit_.get());
  return absl::OkStatus();
}

// Auth F1. Empty once there are users.
absl::StatusOr<std::string> ServerImpl::FoundersHash() const {
  if (config_.root_password_file.empty() || !replica_->machine()->auth()->never_modified())
    return "";
  return HashRootPasswordFile(config_.root_password_file, config_.bcrypt_cost,
                              config_.password_min_length);
}

// A member that finds damage is repaired once, and starts as the new one that it has become.
absl::Status ServerImpl::OpenReplica(const std::optional<RestorePlan>& restore) {
  const auto open = [&]() -> absl::Status {
    absl::StatusOr<std::unique_ptr<Replica>> replica = Replica::Open(
        {.runtime = runtime_,
         .config = config_,
         .messenger = messenger_.get(),
         .store_files_max = descriptors_.store_files,
         .restore = restore,
         .on_removed = [this] { OnRemoved(); },
         .on_replaced = [this](const auto& newer) { succession_->ShutDownAsReplaced(newer); },
         .on_contested = [this](const auto& source) { gate_->OnRunningSource(source); },
         .on_fatal = DieIn(runtime_, config_.data_dir),
         .on_outdated = on_outdated_,
         .on_revoked = std::bind_front(&MemberTls::SetRevoked, tls_.get())});
    if (!replica.ok()) return replica.status();
    replica_ = *std::move(replica);
    return absl::OkStatus();
  };
  absl::Status status = DataDir::DiscardIfTentative(config_.data_dir);
  if (config_.force_new_cluster) WarnIfForcedBefore(config_);
  if (status.ok() && !WillForceNewCluster(config_)) status = CheckNotReplaced(config_.data_dir);
  if (status.ok())
    ReplaceIfOutdated(config_.data_dir,
                      [this] { return ReplaceIntactSelf(messenger_.get(), config_); });
  if (status.ok()) status = CheckForDamage(config_.data_dir);
  if (status.ok()) status = open();
  const std::optional<storage::Damage> damage = storage::DamageOf(status);
  if (!damage.has_value()) return status;
  LOG_ERROR("{}", base::Message(status));
  if (config_.force_new_cluster) {
    return absl::FailedPreconditionError(fmt::format(
        "--force-new-cluster needs intact data, and this member's data is damaged: {}. "
        "Choose another surviving member. If the cluster has a quorum, remove the flag, "
        "and this member repairs itself",
        Describe(*damage)));
  }
  if (status = RebuildSelf(messenger_.get(), config_, *damage); !status.ok()) return status;
  return open();
}

void ServerImpl::MakeContext() {
  messenger_->SetIncarnation([this] { return replica_->store().incarnation; });
  peers_ = std::make_unique<Peers>(replica_->ids(), replica_->node(), messenger_.get(),
                                   std::bind_front(&Replica::NextHop, replica_.get()));
  member_ = {.runtime = runtime_,
             .ids = replica_->ids(),
             .node = replica_->node(),
             .machine = replica_->machine(),
             .pipeline = replica_->pipeline(),
             .admission = replica_->admission(),
             .peers = peers_.get(),
             .on_fatal = DieIn(runtime_, config_.data_dir)};
  member_.access = access_.get();
  member_.freshness_file = replica_->freshness_file();
  if (config_.slow_request > absl::ZeroDuration()) member_.slow_request = config_.slow_request;
  if (VersionGate::IsNeeded(*member_.machine)) {
    version_gate_ = std::make_unique<VersionGate>(member_);
    member_.pipeline = version_gate_.get();
  }
  gate_ = std::make_unique<NewStoreGate>(member_, [this] { return replica_->store(); });
  const protocol::StoreId store = replica_->store();
  if (store.known() ? store.since_ms != 0 && !IsInUse(*member_.machine, store)
                    : replica_->predecessor() != Predecessor())
    member_.pipeline = gate_.get();
}

void ServerImpl::ObserveClients() {
  for (const auto& rpc : metrics_->rpcs()->methods()) {
    // These wait for as long as their caller wishes.
    if (rpc->type != "unary" || rpc->method == "Lock" || rpc->method == "Campaign") continue;
    rpc->slow_after = member_.slow_request;
    rpc->on_slow =
        std::bind_front(LogSlowRequest, std::cref(member_), rpc->service + "/" + rpc->method);
  }
}

void ServerImpl::ObserveCertificates() {
  if (tls_->peer_accepting() != nullptr) {
    tls_->peer_accepting()->OnPresented([access = access_](const TlsContext::Presented& one) {
      access->RecordCheck("peer", one.name, RemoteAddress::Of(one.fd).ToString(), one.rejection);
      return nullptr;
    });
  }
  if (tls_->context() == nullptr) return;
  tls_->context()->OnPresented([access = access_](const TlsContext::Presented& one) {
    const std::string peer = RemoteAddress::Of(one.fd).ToString();
    access->RecordCheck("certificate", one.name, peer, one.rejection);
    return one.rejection.empty() ? access->AddConnection(one.name, peer, one.end) : nullptr;
  });
}

// Whoever waits in one may call those above it, and is stopped first.
void ServerImpl::MakeComponents(const absl::StatusOr<std::string>& root_hash) {
  const auto own_store = [this] { return replica_->store(); };
  auto* const board = Add<RolloutCache>();
  const auto resolve_revision = std::bind_front(ResolveFirstRevision, member_.machine);
  const size_t client_factor = ClientLimitFactor();
  ClientTable::Options clients;
  clients.clients *= client_factor;
  clients.bytes *= client_factor;
  clients.has_restarted = replica_->has_restarted();
  WatchLimits watches;
  for (size_t* const bytes : {&watches.pending_bytes, &watches.recent_bytes, &watches.total_bytes})
    *bytes = std::min(*bytes, memory_.watch_queue);
  watches.large_responses_bytes = std::min(watches.large_responses_bytes, memory_.watch_queue);
  watches.deliveries = std::min(watches.deliveries, memory_.watch_queue / kBytesPerDelivery);
  watches.revision_bytes = memory_.connections;
  Add<Watching>(WatchHub::Options{.limits = watches,
                                  .max_request_bytes = config_.max_request_bytes,
                                  .progress_interval = config_.watch_progress_interval,
                                  .election_timeout = config_.election_timeout,
                                  .fence = [this] { return member_.admission->CheckTrust(); },
                                  .seed = runtime_->Random(),
                                  .admission = member_.admission,
                                  .rollouts = std::bind_front(&RolloutCache::BookmarkValue, board),
                                  .mirrors = clients.watches,
                                  .resolve_revision = resolve_revision});
  MirrorService* const mirrors = Add(MirrorService::Create(
      member_, {.limits = {.snapshots = static_cast<int>(config_.mirror_loads),
                           .bytes_per_second = config_.mirror_rate_bytes},
                .clients = clients,
                .resume_from = [this] { return maintenance_->history_horizon(); },
                .seed = runtime_->Random()}));
  maintenance_ = Add<Maintenance>(Maintenance::Options{
      .data_dir = config_.data_dir,
      .space = replica_->space_limits(),
      .compaction = config_.compaction,
      .history_bytes = config_.history_bytes,
      .needed_from = std::bind_front(&RolloutCache::OldestNeededRevision, board),
      .old_log_bytes = std::bind_front(&Replica::OldLogBytes, replica_.get()),
      .has_long_log = replica_->HasLongLog(),
      .has_joined = replica_->has_joined()});
  Add<Members>(Members::Options{.election_timeout = config_.election_timeout,
                                .data_dir = &replica_->data_dir(),
                                .name = config_.name,
                                .disk_id = replica_->data_dir().disk_id(),
                                .listen_client_urls = config_.listen_client_urls,
                                .advertise_client_urls = config_.advertise_client_urls,
                                .peer_tls = tls_->peer_connecting() != nullptr,
                                .store = own_store,
                                .predecessor = replica_->predecessor(),
                                .ungated_pipeline = gate_->pipeline_behind()});
  const auto served_store = [this] {
    const protocol::StoreId own = replica_->store();
    if (own.known()) return own;
    return member_.machine->incarnation() == 0 ? member_.machine->served_store()
                                               : replica_->store();
  };
  auth_ = Add(std::make_unique<Auth>(
      AuthHost{member_, [this] { return replica_->awaits_permissions(); }, audit_.get(),
               /*bootstraps_auth=*/!config_.root_password_file.empty(),
               config_.auth_open_member_list, served_store,
               [this] { return replica_->data_dir().is_tentative(); }},
      Auth::Options{.data_dir = config_.data_dir,
                    .identities = {.auth_token = config_.auth_token,
                                   .token_ttl = config_.auth_token_ttl,
                                   .by_certificate = config_.client_tls.client_cert_auth},
                    .bcrypt_cost = config_.bcrypt_cost,
                    .password_min_length = config_.password_min_length,
                    .root_hash = root_hash,
                    .tls = {tls_->context(), tls_->peer_accepting()}}));
  Rollouts* const rollouts =
      Add<Rollouts>(config_.site, config_.max_request_bytes,
                    std::bind_front(&ClientTable::FindRevocations, mirrors->client_table()), board,
                    client_factor * CheckIns::kMirrorsDefault);
  Add<ChangesService>(std::bind_front(&Rollouts::FindCredentials, rollouts));
  Add<LimitedPrefixes>();
  Add<Leases>(Leases::Options{
      .heartbeat_interval = config_.heartbeat_interval,
      .election_timeout = config_.election_timeout,
      .response_memory = memory_.response,
      .ends = {.write_memory = memory_.write, .max_request_bytes = config_.max_request_bytes}});
  member_.admission->SetAttributeGate(Add<Expiry>());
  Add<PartSweeper>();
  Add<KeyValues>(KeyValues::Options{.max_txn_ops = config_.max_txn_ops,
                                    .max_request_bytes = config_.max_request_bytes,
                                    .response_memory = memory_.response,
                                    .responses_memory = memory_.responses,
                                    .write_memory = memory_.write,
                                    .session_ttl = config_.session_ttl,
                                    .election_timeout = config_.election_timeout,
                                    .resolve_revision = resolve_revision});
  Add<OverviewService>(OverviewService::Options{
      .data_dir = config_.data_dir,
      .clients = std::bind_front(&ClientTable::VisitWithCurrentLinks, mirrors->client_table()),
      .topology = [this] { return replica_->topology(); },
      .client_table = mirrors->client_table(),
      .setup = {.platform = config_.is_in_kubernetes ? kKubernetes : kSystemd,
                .has_joined = replica_->has_joined(),
                .forces_new_cluster = [this] { return SettingsForceNewCluster(config_); },
                .omits_check_ins = std::bind_front(&Rollouts::OmitsCheckIns, rollouts)}});
  Add<Coordination>(kStopGrace);
  succession_ = Add<StoreReplacement>(StoreReplacement::Options{
      .data_dir = config_.data_dir,
      .store = own_store,
      .reject_clients = [this] { member_.admission->Fence(); },
      .stop = on_removed_,
      .on_running_source = std::bind_front(&NewStoreGate::OnRunningSource, gate_.get())});
}

absl::Status ServerImpl::OpenPeerPort() {
  AddPeerMetrics(config_, replica_.get(), messenger_.get(), metrics_->registry());
  const auto connections = static_cast<size_t>(descriptors_.peer_connections);
  absl::StatusOr<PeerPort> port =
      PeerPort::Open(config_.listen_peer_urls, messenger_.get(), tls_->peer_accepting(),
                     {.max_undecided = connections,
                      .fds_end = descriptors_.peers_end,
                      .max_http2 = connections,
                      .counts = metrics_->peers()});
  if (!port.ok()) return port.status();
  peer_port_ = *std::move(port);
  LOG_INFO("listening for peers on {}", fmt::join(ToStrings(peer_port_.bound), " "));
  return absl::OkStatus();
}

HealthSources ServerImpl::HealthOf() const {
  return {.alarms =
              [this] {
                // In this order, because it stops being due only once it is in force.
                const bool due = maintenance_->space_alarm_is_due();
                AlarmSet alarms = replica_->machine()->alarms();
                if (due) alarms.Raise({replica_->ids().self.value, AlarmType::kNoSpace});
                return alarms;
              },
          .has_leader = [this] { return static_cast<bool>(replica_->node()->status().leader); },
          .is_learner = [this] { return replica_->node()->status().is_learner; },
          .read =
              [this](bool serializable, HealthSources::ReadDone done) {
                if (replica_->admission()->fenced()) return std::move(done)(ErrCorrupt());
                if (!serializable) {
                  absl::Status shut = auth_->CheckSetUp();
                  shut.Update(CheckNotContested(*member_.machine));
                  if (!shut.ok()) return std::move(done)(shut);
                  return member_.pipeline->LinearizableRead(std::move(done));
                }
                // One lookup: a range, as etcd's check has it, would count every key here.
                const std::shared_ptr<storage::MvccStore> store = replica_->machine()->store();
                std::move(done)(store->NewView()->Get("health").status());
              },
          .stalls = [this] { return replica_->node()->stalls(); },
          .founding = [this] { return founding_ ? founding_->status() : absl::OkStatus(); }};
}

absl::Status ServerImpl::OpenClientPort() {
  ClientPort::Options options = {
      .runtime = runtime_,
      .flag = kClientFlag,
      .urls = config_.listen_client_urls,
      .metrics_flag = kMetricsFlag,
      .metrics_urls = config_.listen_metrics_urls,
      .http_flag = kHttpFlag,
      .http_urls = config_.listen_client_http_urls,
      .tls = tls_->context(),
      .services = {},
      .guard = std::bind_front(&AuthInterceptor::Install, auth_->interceptor()),
      .screen = std::bind_front(&MemberTls::CheckBrowserRequest, tls_.get()),
      .files = config_.ui ? ServeWebUiFile : nullptr,
      .max_request_bytes = config_.max_request_bytes,
      .max_request_fields =
          std::max<size_t>(kRequestFieldsMax, kFieldsPerTxnOp * config_.max_txn_ops),
      .memory_bytes = memory_.connections,
      .health = HealthOf(),
      .rpc_metrics = metrics_->rpcs(),
      .metrics = metrics_->registry(),
      .fds_end = descriptors_.clients_end,
      .connection_counts = metrics_->clients(),
      .member_id = member_.ids.self.value,
      .pause_state =
          [this] {
            const raft::NodeStatus status = member_.node->status();
            return TurnAwayRule::State{.is_paused = status.is_paused,
                                       .hears_leader = status.hears_leader,
                                       .is_leader = status.role == raft::Role::kLeader,
                                       .data_age = member_.admission->Age()};
          },
      .election_timeout = config_.election_timeout};
  for (const auto& component : components_) {
    for (RpcService* service : component->client_services()) options.services.push_back(service);
  }
  absl::StatusOr<std::unique_ptr<ClientPort>> port = ClientPort::Open(options);
  if (!port.ok()) return port.status();
  client_port_ = *std::move(port);
  const std::shared_ptr<LocalChannel>& self = client_port_->local_channel();
  for (const auto& component : components_) component->OnServing(client_port_->bound(), self);
  LOG_INFO("enabled capabilities for version {}", kEtcdClusterVersion);
  // With or without a leader: reads of local data are answered from here on, the rest waits for
  // one.
  LOG_INFO("ready to serve client requests on {}",
           fmt::join(ToStrings(client_port_->bound()), " "));
  if (!client_port_->http_bound().empty()) {
    LOG_INFO("serving HTTP on {}", fmt::join(ToStrings(client_port_->http_bound()), " "));
  }
  if (!client_port_->metrics_bound().empty()) {
    LOG_INFO("serving metrics on {}", fmt::join(ToStrings(client_port_->metrics_bound()), " "));
  }
  return absl::OkStatus();
}

// Calls under way get kStopGrace to finish; then the pipeline answers those that wait for a leader
// or a quorum, so that the port has none left.
void ServerImpl::CloseClientPort() {
  if (client_port_ != nullptr) client_port_->Drain(kStopGrace);
  if (gate_ != nullptr) gate_->Stop();
  if (version_gate_ != nullptr) version_gate_->Stop();
  replica_->pipeline()->Stop();
  if (client_port_ != nullptr) client_port_->Shutdown(kStopGrace);
}

void ServerImpl::Stop() {
  std::call_once(stop_once_, [this] {
    if (replica_ == nullptr) return;
    if (founding_ != nullptr) founding_->Stop();
    replica_->TransferLeadership(kHandOverMax);
    if (thread_policy_ != nullptr) thread_policy_->Stop();
    std::for_each(components_.rbegin(), components_.rend(), std::mem_fn(&Component::Stop));
    CloseClientPort();
    peer_port_.acceptor.reset();
    replica_->DisconnectPeers();
    messenger_->Stop();
    replica_->Stop();
  });
}

}  // namespace

absl::StatusOr<std::unique_ptr<Server>> Server::Start(base::Runtime* runtime, const Config& config,
                                                      std::function<void()> on_removed,
                                                      std::function<void()> on_outdated) {
  const absl::StatusOr<std::optional<RestorePlan>> restore = ReadRestorePlan(config.data_dir);
  if (!restore.ok()) return restore.status();
  const absl::StatusOr<Config> effective =
      restore->has_value() ? ConfigFor(**restore, config) : absl::StatusOr<Config>(config);
  if (!effective.ok()) return effective.status();
  auto server = std::make_unique<ServerImpl>(runtime, *effective, std::move(on_removed),
                                             std::move(on_outdated));
  if (absl::Status status = server->StartAll(*restore); !status.ok()) return status;
  return server;
}

}  // namespace holdfast::server
