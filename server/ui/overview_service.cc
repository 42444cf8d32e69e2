#include "server/ui/overview_service.h"

#include <fmt/format.h>

#include <algorithm>
#include <filesystem>
#include <map>
#include <optional>
#include <string>
#include <string_view>
#include <system_error>
#include <utility>

#include "base/strings.h"
#include "base/version.h"
#include "server/apply/cluster_version.h"
#include "server/doctor/accounts_checkup.h"
#include "server/doctor/restore_checkup.h"
#include "server/peers/peers.h"
#include "server/request/visibility.h"
#include "server/ui/deleted_live_keys.h"
#include "server/ui/write_status.h"
#include "wire/etcd/etcd_errors.h"
#include "wire/grpc/grpc_status.h"

namespace holdfast::server {
namespace {

constexpr PeerRpc<v1::CheckupRequest, v1::Checkup> kAskCheckup = {kCheckupPath};
constexpr size_t kUnreachableReasonBytesMax = 200;
constexpr size_t kStateBytesMax = 8192;
static_assert(kCensusBytesMax + kStateBytesMax <= kPeerRpcBytesMax);

void FillAlarms(const AlarmSet& alarms, v1::OverviewResponse* overview) {
  for (const auto& [member, type] : alarms.alarms()) {
    etcdserverpb::AlarmMember* const alarm = overview->add_alarms();
    alarm->set_memberid(member);
    alarm->set_alarm(static_cast<etcdserverpb::AlarmType>(type));
  }
}

// An undo without a prefix asks about all keys, although its author may have only some of them. In
// that case, this returns the query for the keys that the caller may read.
v1::WriteQuery NarrowedQuery(const CallerPermissions& caller, v1::WriteQuery query) {
  constexpr std::string_view kZero = storage::KeySpan::kZero;
  if (query.ranges_size() != 1 || !caller.CheckUser().ok() || caller.CheckReadPrefix("").ok())
    return query;
  const v1::WriteQuery::Range all = query.ranges(0);
  if (all.key() != kZero || all.range_end() != kZero) return query;
  query.clear_ranges();
  caller.ForEachPermitted(AccessMode::kRead, [&](std::string_view begin, std::string_view end,
                                                 uint64_t /*max_age_ms*/) {
    v1::WriteQuery::Range& range = *query.add_ranges() = all;
    range.set_key(std::string(begin));
    if (!end.empty()) range.set_range_end(std::string(end));
  });
  return query;
}

}  // namespace

std::string UnreachableReason(const absl::Status& status) {
  if (absl::IsDeadlineExceeded(status)) return "no answer within 1 s";
  return base::Printable(base::Message(status), kUnreachableReasonBytesMax);
}

OverviewService::OverviewService(const MemberContext& member, Options options)
    : RpcService("holdfast.v1.Overview"), options_(std::move(options)), member_(member) {
  Serve("Get", &OverviewService::Get);
  kAskOverview.Serve(member.peers->messenger(),
                     std::bind_front(&OverviewService::HandlePeerQuery, this));
  kAskCheckup.Serve(member.peers->messenger(), [this](const PeerCallRef& call,
                                                      const v1::CheckupRequest& request) {
    if (request.cluster_id() != member_.ids.cluster_id)
      return call->Finish(absl::FailedPreconditionError("this is a member of another cluster"));
    const absl::Status posted = peer_query_pool_.Post([this, call] {
      if (!call->ended())
        kAskCheckup.Respond(
            call, TakeCheckup(member_, *metrics_, *options_.client_table, options_.setup));
    });
    if (!posted.ok()) call->Finish(posted);
  });
}

void OverviewService::RegisterMetrics(MetricsRegistry* registry) {
  metrics_ = registry;
  registry->AddSamples(
      "holdfast_problems", "The problems that `holdfastctl doctor` would list, by kind.",
      MetricKind::kGauge, [this] {
        const std::lock_guard lock(mutex_);
        if (const absl::Duration now = member_.runtime->Now(); now >= next_scraped_diagnosis_) {
          next_scraped_diagnosis_ = now + kScrapedDiagnosisSpacing;
          scraped_diagnoses_.Join([](const SharedRounds::Result&) {});
        }
        return problem_counts_;
      });
}

void OverviewService::Stop() {
  waits_.Stop();
  limited_diagnoses_.Stop();
  limited_clients_.Stop();
  scraped_diagnoses_.Stop();
  diagnoses_.Stop();
  with_clients_.Stop();
  without_clients_.Stop();
  peer_query_pool_.Stop();
  write_query_pool_.Stop();
}

UnaryReactor* OverviewService::Get(CallContext* context, const v1::OverviewRequest* request,
                                   v1::OverviewResponse* response) {
  if (absl::Status status = member_.admission->Admit(*context, Admission::Call::kLocal);
      !status.ok()) {
    return FinishWith(context, ToGrpc(status));
  }
  if (request->has_write()) {
    UnaryReactor* const reactor = context->DefaultReactor();
    const absl::Status posted = write_query_pool_.Post([=, this, caller = context->caller()] {
      const v1::WriteQuery query =
          NarrowedQuery(member_.admission->RightsOf(caller, *member_.machine), request->write());
      reactor->Finish(ToGrpc(CollectWriteStatus(caller, query, response->mutable_served())));
    });
    if (!posted.ok()) reactor->Finish(ToGrpc(posted));
    return reactor;
  }
  UnaryReactor* const reactor = context->DefaultReactor();
  const CallerPermissions caller = member_.admission->RightsOf(context->caller(), *member_.machine);
  const bool denied = (request->with_clients() || request->diagnose()) && !caller.CheckRoot().ok();
  if (denied && request->allow_limited() && caller.CheckUser().ok()) {
    JoinLimitedRound(context->caller(), request->diagnose(), response, reactor);
    return reactor;
  }
  SharedRounds& rounds = denied                    ? without_clients_
                         : request->diagnose()     ? diagnoses_
                         : request->with_clients() ? with_clients_
                                                   : without_clients_;
  rounds.Join([denied, response, reactor](const SharedRounds::Result& survey) {
    if (survey.ok()) {
      *response = survey->overview;
      response->set_clients_denied(denied);
    }
    reactor->Finish(ToGrpc(survey.status()));
  });
  return reactor;
}

void OverviewService::JoinLimitedRound(const Caller& caller, bool diagnose,
                                       v1::OverviewResponse* response, UnaryReactor* reactor) {
  SharedRounds& rounds = diagnose ? limited_diagnoses_ : limited_clients_;
  rounds.Join([=, this](const SharedRounds::Result& survey) {
    if (!survey.ok()) return reactor->Finish(ToGrpc(survey.status()));
    const Visibility visibility(member_.admission->RightsOf(caller, *member_.machine));
    *response = survey->overview;
    response->set_limited(true);
    response->clear_clients();
    GroupClients(visibility.PartOf(survey->censuses), response);
    if (diagnose) {
      // It looks for no causes, because those name other prefixes and users.
      DiagnosisOptions how = HowToDiagnose();
      how.is_limited = true;
      *response->mutable_diagnosis() =
          Diagnose(*response, visibility.PartOf(survey->checkups), how);
    }
    reactor->Finish(grpc::Status::OK);
  });
}

absl::Status OverviewService::CollectWriteStatus(const Caller& caller, const v1::WriteQuery& query,
                                                 v1::WriteStatus* result) {
  if (query.ranges_size() > kWriteRangesMax || query.revision() >= INT64_MAX)
    return absl::InvalidArgumentError("holdfast: too many ranges, or the revision is too large");
  const CallerPermissions permissions = member_.admission->RightsOf(caller, *member_.machine);
  for (const v1::WriteQuery::Range& range : query.ranges()) {
    const auto keys = storage::KeySpan::Of(range.key(), range.range_end());
    if (keys.empty()) return absl::InvalidArgumentError("holdfast: a range is empty");
    if (permissions.CheckKeys(AccessMode::kWrite, keys).ok()) continue;
    if (absl::Status read = permissions.CheckKeys(AccessMode::kRead, keys); !read.ok()) return read;
  }
  raft::v1::GlanceRequest request;
  request.set_write(query.SerializeAsString());
  request.set_with_live_keys(true);
  v1::WriteStatus all;
  const auto replies =
      waits_.Await<absl::StatusOr<Peers::Replies<raft::v1::GlanceReply>>>([&](auto on_replies) {
        member_.peers->AskAll(kAskOverview, request,
                              query.prompt() ? kQueryTimeout : kQuickQueryTimeout, on_replies);
        all = LocalWriteStatus(member_, *options_.client_table, query);
        AddLocalLiveKeys(member_, *options_.client_table, query, &all);
      });
  if (!replies.ok()) return replies.status();
  const auto name_of = [this](NodeId id) {
    const std::optional<MemberAttributes> member = member_.machine->member(id.value);
    return member ? member->name : fmt::format("{:x}", id.value);
  };
  all.mutable_members(0)->set_name(name_of(member_.ids.self));
  for (const auto& [id, reply] : *replies) {
    v1::WriteStatus part;
    if (!reply.ok() || !reply->has_served() || !part.ParseFromString(reply->served())) {
      all.add_unknown(name_of(id) + ": it did not respond");
      continue;
    }
    (part.members().empty() ? part.add_members() : part.mutable_members(0))->set_name(name_of(id));
    all.MergeFrom(part);
  }
  MergeLiveKeys(permissions, &all);
  *result = MergeWriteStatus(member_, permissions, query, std::move(all));
  return absl::OkStatus();
}

SharedRounds::Result OverviewService::CollectOverview(bool with_clients) {
  const raft::NodeStatus status = member_.node->status();
  raft::v1::GlanceRequest request;
  request.set_with_clients(with_clients);
  raft::v1::GlanceReply own;
  auto replies =
      waits_.Await<absl::StatusOr<Peers::Replies<raft::v1::GlanceReply>>>([&](auto on_replies) {
        member_.peers->AskAll(kAskOverview, request, kQueryTimeout, on_replies);
        // Reads the local status before waiting, so that all statuses describe the same moment.
        own = LocalStatus(with_clients);
      });
  if (!replies.ok()) return replies.status();
  (*replies)[member_.ids.self] = std::move(own);

  v1::OverviewResponse overview;
  std::vector<raft::v1::ClientCensus> censuses;
  for (auto& [id, reply] : *replies) {
    if (id == member_.ids.self && !status.membership->Contains(id)) continue;
    v1::MemberOverview& member = *overview.add_members() = Describe(id, *status.membership);
    if (reply.ok() && member.mutable_state()->ParseFromString(reply->state())) {
      censuses.push_back(std::move(*reply->mutable_clients()));
      continue;
    }
    member.clear_state();
    member.set_silent_why(reply.ok() ? "cannot parse its response"
                                     : UnreachableReason(reply.status()));
  }

  std::stable_sort(overview.mutable_members()->begin(), overview.mutable_members()->end(),
                   [](const auto& a, const auto& b) { return a.name() < b.name(); });
  GroupClients(censuses, &overview);
  overview.set_critical_site(options_.topology().critical_site.value_or(""));
  FillAlarms(member_.machine->alarms(), &overview);
  FillClusterHeader(member_.ids, status.term, overview.mutable_header());
  overview.mutable_header()->set_revision(member_.machine->applied_state().revision);
  return Survey{std::move(overview), std::move(censuses)};
}

SharedRounds::Result OverviewService::CollectCheckups() {
  SharedRounds::Result survey;
  std::vector<v1::Checkup> checkups;
  auto replies = waits_.Await<absl::StatusOr<Peers::Replies<v1::Checkup>>>([&](auto on_replies) {
    member_.peers->AskAll(kAskCheckup, v1::CheckupRequest(), kQueryTimeout, on_replies);
    checkups.push_back(TakeCheckup(member_, *metrics_, *options_.client_table, options_.setup));
    survey = CollectOverview(/*with_clients=*/false);
  });
  if (!replies.ok()) return replies.status();
  if (!survey.ok()) return survey;
  for (auto& [id, checkup] : *replies) {
    if (checkup.ok()) checkups.push_back(*std::move(checkup));
  }
  // Only this member has the reports of all clients.
  checkups.front().mutable_problems()->MergeFrom(FindUnguardedAccounts(member_, checkups));
  checkups.front().mutable_problems()->MergeFrom(FindLostRevocations(member_, checkups));
  survey->checkups = std::move(checkups);
  return survey;
}

DiagnosisOptions OverviewService::HowToDiagnose() const {
  const raft::NodeStatus status = member_.node->status();
  DiagnosisOptions how = {.platform = options_.setup.platform};
  for (const auto& [joiner, replaced] : status.membership->promotions)
    how.successors[replaced.value] = joiner.value;
  return how;
}

SharedRounds::Result OverviewService::CollectDiagnosis(bool with_causes) {
  SharedRounds::Result survey = CollectCheckups();
  if (!survey.ok()) return survey;
  DiagnosisOptions how = HowToDiagnose();
  if (with_causes) how.find_cause = std::bind_front(&CauseFinder::Find, &causes_);
  v1::OverviewResponse& overview = survey->overview;
  *overview.mutable_diagnosis() = Diagnose(overview, survey->checkups, how);
  std::map<std::string, double> counts;
  for (const auto& problem : overview.diagnosis().problems()) ++counts[problem.kind()];
  const std::lock_guard lock(mutex_);
  problem_counts_.resize(1);  // The series without a kind is always 0.
  for (const auto& [kind, count] : counts) problem_counts_.push_back({{{"kind", kind}}, count});
  return survey;
}

v1::MemberOverview OverviewService::Describe(NodeId id, const raft::Membership& membership) const {
  v1::MemberOverview member;
  member.set_id(id.value);
  if (const std::optional<MemberAttributes> published = member_.machine->member(id.value)) {
    member.set_name(published->name);
    for (const std::string& url : published->client_urls) member.add_client_urls(url);
  }
  if (!membership.IsVoter(id)) {
    member.set_role(membership.promotions.contains(id) ? v1::MemberRole::JOINING
                                                       : v1::MemberRole::LEARNER);
  }
  return member;
}

void OverviewService::HandlePeerQuery(const PeerCallRef& call,
                                      const raft::v1::GlanceRequest& request) {
  if (request.cluster_id() != member_.ids.cluster_id || request.to() != member_.ids.self.value) {
    return call->Finish(absl::FailedPreconditionError(
        fmt::format("its address now belongs to member {:x} of cluster {:x}",
                    member_.ids.self.value, member_.ids.cluster_id)));
  }
  const absl::Status posted = peer_query_pool_.Post([this, call, request] {
    if (call->ended()) return;
    v1::WriteQuery query;
    if (!request.has_write() || !query.ParseFromString(request.write()))
      return kAskOverview.Respond(call, LocalStatus(request.with_clients()));
    v1::WriteStatus served = LocalWriteStatus(member_, *options_.client_table, query);
    if (request.with_live_keys()) AddLocalLiveKeys(member_, *options_.client_table, query, &served);
    // A member of release 1.0.0 would pass the keys on to a caller who may not read them.
    if (member_.machine->level() <= kOldestPeerVersion) {
      for (v1::WriteStatus::Group& group : *served.mutable_groups()) group.clear_key();
    }
    raft::v1::GlanceReply reply;
    reply.set_served(served.SerializeAsString());
    kAskOverview.Respond(call, reply);
  });
  if (!posted.ok()) call->Finish(posted);
}

raft::v1::GlanceReply OverviewService::LocalStatus(bool with_clients) const {
  v1::MemberState state;
  // Reads the age first, so that everything read afterwards is at least that fresh.
  if (const std::optional<absl::Duration> age = member_.admission->Age()) {
    state.set_age_ms(
        static_cast<uint64_t>(absl::ToInt64Milliseconds(absl::Ceil(*age, absl::Milliseconds(1)))));
  }
  const raft::NodeStatus status = member_.node->status();
  const storage::AppliedState applied = member_.machine->applied_state();
  state.set_version(base::Version());
  state.set_leader(status.leader.value);
  state.set_paused(status.is_paused);
  state.set_term(status.term.value);
  state.set_revision(applied.revision);
  state.set_compact_revision(std::max<int64_t>(applied.compact_revision, 0));
  state.set_store_bytes(member_.machine->store()->disk_bytes());
  std::error_code error;
  if (const auto disk = std::filesystem::space(options_.data_dir, error); !error) {
    state.set_disk_free_bytes(disk.available);
    state.set_disk_total_bytes(disk.capacity);
  }
  state.set_clock_ms(absl::ToUnixMillis(member_.runtime->WallTime()));
  state.set_fenced(member_.admission->fenced());
  Topology topology = options_.topology();
  state.set_site(topology.sites[member_.ids.self]);
  for (const auto& [id, time] : topology.round_trips) {
    v1::RoundTrip* const round_trip = state.add_round_trips();
    round_trip->set_member_id(id.value);
    round_trip->set_microseconds(static_cast<uint64_t>(absl::ToInt64Microseconds(time)));
  }

  raft::v1::GlanceReply reply;
  reply.set_state(state.SerializeAsString());
  if (with_clients) *reply.mutable_clients() = TakeCensus(options_.clients);
  return reply;
}

}  // namespace holdfast::server
