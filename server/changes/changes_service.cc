#include "server/changes/changes_service.h"

#include <fmt/format.h>

#include <optional>
#include <string>
#include <utility>

#include "base/clock.h"
#include "base/strings.h"
#include "base/user_text.h"
#include "holdfast/changes.pb.h"
#include "server/apply/kv_validate.h"
#include "server/apply/marker_keys.h"
#include "server/changes/differences.h"
#include "server/changes/history_list.h"
#include "server/changes/revision_lookup.h"
#include "server/request/write_metadata.h"
#include "wire/etcd/call_terms.h"
#include "wire/etcd/etcd_errors.h"

namespace holdfast::server {
namespace {

absl::StatusOr<ChangePlan> NothingToWrite(const absl::Status& status) {
  if (!status.ok()) return status;
  return ChangePlan();
}

template <class Request>
absl::Status MayRead(const CallerPermissions& permissions, const Request& request) {
  return permissions.CheckKeys(AccessMode::kRead,
                               KeyScope(request.prefix(), request.one_key()).span());
}

// Returns the error for a call that has run out of attempts. It names the key of the transaction
// that was written most recently after the revision `since`.
absl::Status TooManyConflicts(const storage::MvccStore::View& view,
                              const etcdserverpb::TxnRequest& txn, int64_t since) {
  std::string who = "the keys keep changing";
  for (const etcdserverpb::Compare& compare : txn.compare()) {
    const auto name = [&](const storage::EventView& event) {
      since = event.revision;
      who = fmt::format("'{}' was changed again {}", base::EscapeForMessage(compare.key()),
                        DescribeRevision(view, since));
      return false;
    };
    if (IsMarkerKey(compare.key())) continue;
    if (absl::Status read = view.ScanKeyHistory(compare.key(), since, name); !read.ok())
      return read;
  }
  return absl::AbortedError(
      fmt::format("holdfast: gave up after {} attempts: {}; nothing was written",
                  ChangesService::kAttemptsMax, who));
}

}  // namespace

struct ChangesService::Call {
  CallContext* context = nullptr;
  Reactor* reactor = nullptr;
  CallKind kind = CallKind::kWrite;
  Work work;
  std::function<void(int64_t revision)> on_written;
  std::function<etcdserverpb::ResponseHeader*()> header;
  ReadTerms read_options;
  // The data was at most `age` old at the time `aged_from`. nullopt means that the age is unknown.
  base::ClockSample aged_from;
  std::optional<absl::Duration> age = absl::ZeroDuration();
  // The result of catching up with the leader, for a serializable read that was denied at first.
  std::optional<absl::Status> caught_up;
  // Later attempts reuse this, so that they follow their view without a delay.
  std::optional<CredentialPrefixes> credentials;
  int attempts = 0;
  int64_t planned_at = 0;  // The revision of the last attempt's view.
};

ChangesService::ChangesService(const MemberContext& member, FindCredentials find_credentials)
    : RpcService("holdfast.v1.Changes"),
      member_(member),
      find_credentials_(std::move(find_credentials)) {
  Serve("History", &ChangesService::History);
  Serve("Diff", &ChangesService::Diff);
  Serve("Restore", &ChangesService::Restore);
  Serve("Revert", &ChangesService::Restore);
  Serve("Accept", &ChangesService::Accept);
  Serve("Repairs", &ChangesService::Repairs);
  Serve("Abandon", &ChangesService::Abandon);
}

void ChangesService::Stop() {
  stopping_ = true;
  reads_.Stop();
  plans_.Stop();
}

// ---------------------------------------------------------------- RPC handlers

ChangesService::Reactor* ChangesService::History(CallContext* context,
                                                 const v1::HistoryRequest* request,
                                                 v1::HistoryResponse* response) {
  const CallKind kind = request->serializable() ? CallKind::kSerializable : CallKind::kLinearizable;
  return Begin(context, kind, response, [=](HistorySearch* search, const PlanContext& terms) {
    const absl::Status verdict = MayRead(*terms.permissions, *request);
    return NothingToWrite(verdict.ok() ? ListHistory(search, *request, response) : verdict);
  });
}

ChangesService::Reactor* ChangesService::Diff(CallContext* context, const v1::DiffRequest* request,
                                              v1::DiffResponse* response) {
  const CallKind kind = request->serializable() ? CallKind::kSerializable : CallKind::kLinearizable;
  return Begin(context, kind, response, [=](HistorySearch* search, const PlanContext& terms) {
    const absl::Status verdict = MayRead(*terms.permissions, *request);
    return NothingToWrite(verdict.ok() ? ListDifferences(search, *request, terms.now, response)
                                       : verdict);
  });
}

ChangesService::Reactor* ChangesService::Restore(CallContext* context,
                                                 const v1::RestoreRequest* request,
                                                 v1::RestoreResponse* response) {
  const CallKind read_kind =
      request->serializable() ? CallKind::kSerializable : CallKind::kLinearizable;
  return Begin(
      context, request->dry_run() ? read_kind : CallKind::kWrite, response,
      [=](HistorySearch* search, const PlanContext& terms) {
        return PlanRestore(search, terms, *request, response);
      },
      [response](int64_t revision) { FinishRestore(revision, response); });
}

ChangesService::Reactor* ChangesService::Accept(CallContext* context,
                                                const v1::AcceptRequest* request,
                                                v1::AcceptResponse* response) {
  return Begin(context, CallKind::kWrite, response,
               [=](HistorySearch* search, const PlanContext& terms) {
                 return PlanAccept(search, terms, *request, response);
               });
}

ChangesService::Reactor* ChangesService::Abandon(CallContext* context,
                                                 const v1::AbandonRequest* request,
                                                 v1::AbandonResponse* response) {
  return Begin(context, CallKind::kWrite, response,
               [=](HistorySearch* search, const PlanContext& terms) {
                 return PlanAbandon(*search, terms, *request);
               });
}

ChangesService::Reactor* ChangesService::Repairs(CallContext* context,
                                                 const v1::RepairsRequest* /*request*/,
                                                 v1::RepairsResponse* response) {
  return Begin(context, CallKind::kSerializable, response,
               [=](HistorySearch* search, const PlanContext& terms) {
                 const auto markers = ReadRollbackMarkers(search->view(), terms.incarnation);
                 if (!markers.ok()) return NothingToWrite(markers.status());
                 for (const RollbackMarker& marker : *markers) {
                   if (!terms.permissions->CheckReadPrefix(marker.rollback.prefix()).ok()) continue;
                   *response->add_repairs() = marker.rollback;
                 }
                 return NothingToWrite(absl::OkStatus());
               });
}

// ---------------------------------------------------------------- The steps of a call

template <class Response>
ChangesService::Reactor* ChangesService::Begin(CallContext* context, CallKind kind,
                                               Response* response, Work work,
                                               std::function<void(int64_t)> on_written) {
  const absl::StatusOr<ReadTerms> terms = ParseReadTerms(*context);
  absl::Status admitted = member_.admission->Admit(
      *context, kind == CallKind::kWrite ? Admission::Call::kWrite : Admission::Call::kRead);
  admitted.Update(terms.status());
  if (!admitted.ok()) return FinishWith(context, ToGrpc(admitted));
  const auto call = std::make_shared<Call>();
  call->context = context;
  call->reactor = context->DefaultReactor();
  call->kind = kind;
  call->work = std::move(work);
  call->on_written = std::move(on_written);
  call->header = [response] { return response->mutable_header(); };
  call->read_options = *terms;
  call->aged_from = member_.runtime->Sample();
  AwaitState(call);
  return call->reactor;
}

void ChangesService::AwaitState(const CallPtr& call) {
  if (call->kind == CallKind::kSerializable) return Enqueue(call);
  member_.pipeline->LinearizableRead([this, call](const absl::Status& status) {
    status.ok() ? Enqueue(call) : End(call, status);
  });
}

void ChangesService::Enqueue(const CallPtr& call) {
  ScanPool& pool = call->kind == CallKind::kWrite ? plans_ : reads_;
  if (absl::Status posted = pool.Post([this, call] { Evaluate(call); }); !posted.ok()) {
    End(call, posted);
  }
}

void ChangesService::Evaluate(const CallPtr& call) {
  const auto still_wanted = [this, &call] { return !stopping_ && !call->context->IsCancelled(); };
  if (!still_wanted()) return End(call, ErrStopped());
  if (call->kind == CallKind::kSerializable) {
    call->aged_from = member_.runtime->Sample();
    call->age = member_.admission->Age();
  }
  const Admission::Reading reading =
      member_.admission->BeginReading(call->context->caller(), *member_.machine);
  const int64_t revision = reading.view->applied().revision;
  if (!reading.rights.CheckUser().ok()) return End(call, reading.rights.CheckUser());
  if (revision < call->read_options.min_revision) {
    return End(call, Behind(revision, call->read_options.min_revision));
  }
  HistorySearch search(reading.view.get(), still_wanted);
  const absl::Time now = member_.runtime->WallTime();
  const AttributeGate* const gate = member_.admission->attribute_gate();
  const std::optional<ClusterTime> voted = gate != nullptr ? gate->Now() : std::nullopt;
  const absl::Time cluster_time = voted.has_value() ? voted->earliest : now;
  const auto find_credentials = [this, &call](const std::string& prefix) {
    if (!call->credentials.has_value()) call->credentials = find_credentials_(prefix);
    return *call->credentials;
  };
  absl::StatusOr<ChangePlan> plan = call->work(
      &search,
      {&reading.rights, member_.machine->incarnation(), now, cluster_time, find_credentials});
  if (!plan.ok()) return End(call, absl::IsCancelled(plan.status()) ? ErrStopped() : plan.status());
  if (plan->txn.success().empty()) return End(call, member_.admission->CheckTrust(), revision);
  // A marker key must name an incarnation.
  if (member_.machine->incarnation() == 0) return End(call, ErrNoLeader());
  if (++call->attempts > kAttemptsMax) {
    return End(call, TooManyConflicts(*reading.view, plan->txn, call->planned_at));
  }
  call->planned_at = revision;
  Propose(call, *std::move(plan));
}

void ChangesService::Propose(const CallPtr& call, ChangePlan plan) {
  const Caller& caller = call->context->caller();
  if (Puts(plan.txn)) {
    const absl::Status space = member_.admission->CheckSpaceForCorrection(
        caller, plan.txn.ByteSizeLong(), *member_.machine);
    if (!space.ok()) return End(call, space);
  }
  plan.note.MergeFrom(RevisionMetadataOf(*call->context));
  command::v1::Command command;
  command.mutable_txn()->Swap(&plan.txn);
  command.set_with_marks(true);
  command.set_note(EncodeWithTime(plan.note, member_.runtime->WallTime()));
  Sign(caller, &command);
  const bool is_preparation = plan.is_preparation;
  member_.pipeline->Propose(
      std::move(command), [this, call, is_preparation](const ApplyResult& result) {
        if (!result.status.ok()) return End(call, result.status);
        const auto& txn_response = dynamic_cast<const etcdserverpb::TxnResponse&>(*result.response);
        // The conflicting write is already applied on this member, so there is no need to catch up.
        if (!txn_response.succeeded()) return Enqueue(call);
        if (is_preparation) {
          --call->attempts;
          return Enqueue(call);
        }
        if (call->on_written) call->on_written(txn_response.header().revision());
        End(call, absl::OkStatus(), txn_response.header().revision());
      });
}

void ChangesService::End(const CallPtr& call, absl::Status status, int64_t revision) {
  member_.StopIfDamaged(status);
  if (call->kind == CallKind::kSerializable && absl::IsPermissionDenied(status)) {
    // Newer permissions might allow the call, so catch up with the leader before denying it (Auth
    // P3).
    if (!call->caught_up.has_value()) {
      return member_.admission->CatchUp([this, call](absl::Status caught_up) {
        call->caught_up = std::move(caught_up);
        Enqueue(call);
      });
    }
    status = Admission::Settled(status, *call->caught_up);
  }
  const raft::NodeStatus node = member_.node->status();
  if (call->kind != CallKind::kWrite && status.ok()) {
    std::optional<absl::Duration> age = call->age;
    if (age.has_value()) *age += base::Elapsed(call->aged_from, member_.runtime->Sample());
    AddFreshness(call->context, age, node.role == raft::Role::kLeader);
    if (call->kind == CallKind::kSerializable && call->read_options.TooOld(age)) {
      status = TooStale(age, *call->read_options.max_age);
    }
  }
  AddStore(call->context, member_.machine->store_id());
  FillClusterHeader(member_.ids, node.term, call->header());
  call->header()->set_revision(revision);
  call->reactor->Finish(ToGrpc(status));
}

}  // namespace holdfast::server
