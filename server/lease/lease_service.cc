#include "server/lease/lease_service.h"

#include <algorithm>
#include <string>
#include <utility>

#include "absl/functional/any_invocable.h"
#include "base/check.h"
#include "base/timer.h"
#include "etcd/rpc.pb.h"
#include "server/apply/lease_record.h"
#include "server/lease/lease_stream.h"
#include "server/request/scan_pool.h"
#include "server/request/write_metadata.h"
#include "wire/etcd/call_terms.h"
#include "wire/etcd/etcd_errors.h"
#include "wire/grpc/service.h"

namespace holdfast::server {
namespace {

using command::v1::Command;
using etcdserverpb::LeaseGrantRequest;
using etcdserverpb::LeaseGrantResponse;
using etcdserverpb::LeaseKeepAliveRequest;
using etcdserverpb::LeaseKeepAliveResponse;
using etcdserverpb::LeaseLeasesRequest;
using etcdserverpb::LeaseLeasesResponse;
using etcdserverpb::LeaseRevokeRequest;
using etcdserverpb::LeaseRevokeResponse;
using etcdserverpb::LeaseTimeToLiveRequest;
using etcdserverpb::LeaseTimeToLiveResponse;

// Positive, as etcd chooses them: clients print ids in hex, and some parse them as signed.
int64_t RandomLeaseId(base::Runtime* runtime) {
  int64_t id = 0;
  while (id == 0) id = static_cast<int64_t>(runtime->Random() & INT64_MAX);
  return id;
}

// The memory of a listed key or lease beside its own bytes, as a message and then encoded.
constexpr size_t kListedItemBytes = 64;

absl::Status TooLarge() {
  return absl::ResourceExhaustedError("holdfast: the response exceeds the maximum message size");
}

class LeaseServiceImpl : public LeaseService, public RpcService {
 public:
  LeaseServiceImpl(const MemberContext& member, const Options& options, LeaseRouter* router,
                   LeaseEnds* ends)
      : RpcService("etcdserverpb.Lease"),
        options_(options),
        min_ttl_s_(MinTtlS(options.heartbeat_interval, options.election_timeout)),
        member_(member),
        router_(router),
        ends_(ends),
        scans_(member.runtime, /*threads=*/1, kScansQueuedMax),
        // Coarse: the clients in question wait for three election timeouts anyway.
        leader_watch_(member_.runtime, options.election_timeout / 2, [this] { WatchLeader(); }) {
    Serve("LeaseGrant", &LeaseServiceImpl::LeaseGrant);
    Serve("LeaseRevoke", &LeaseServiceImpl::LeaseRevoke);
    Serve("LeaseKeepAlive", &LeaseServiceImpl::LeaseKeepAlive);
    Serve("LeaseTimeToLive", &LeaseServiceImpl::LeaseTimeToLive);
    Serve("LeaseLeases", &LeaseServiceImpl::LeaseLeases);
  }
  ~LeaseServiceImpl() override { Stop(); }

  RpcService* service() override { return this; }
  void Stop() override;

  UnaryReactor* LeaseGrant(CallContext* context, const LeaseGrantRequest* request,
                           LeaseGrantResponse* response);
  UnaryReactor* LeaseRevoke(CallContext* context, const LeaseRevokeRequest* request,
                            LeaseRevokeResponse* response);
  BidiReactor<LeaseKeepAliveRequest, LeaseKeepAliveResponse>* LeaseKeepAlive(CallContext* context);
  UnaryReactor* LeaseTimeToLive(CallContext* context, const LeaseTimeToLiveRequest* request,
                                LeaseTimeToLiveResponse* response);
  UnaryReactor* LeaseLeases(CallContext* context, const LeaseLeasesRequest* request,
                            LeaseLeasesResponse* response);

 private:
  template <class Response>
  UnaryReactor* Propose(CallContext* context, Command command, Response* response);
  // On the scanning thread; the reactor is finished with the status that `scan` gives.
  void QueueScan(UnaryReactor* reactor, absl::AnyInvocable<absl::Status() &&> scan);
  absl::Status MayRenew(const Caller& caller, int64_t id) const;
  void Renew(const Caller& caller, int64_t id, LeaseRouter::Done done);
  void WatchLeader();

  absl::Status FillTimeToLive(const Caller& caller, int64_t id, bool keys, const LeaseTime& time,
                              LeaseTimeToLiveResponse* response) const;
  absl::Status FillLeases(const Caller& caller, LeaseLeasesResponse* response) const;
  void FillHeader(int64_t revision, etcdserverpb::ResponseHeader* header) const {
    FillClusterHeader(member_.ids, member_.node->status().term, header);
    header->set_revision(revision);
  }
  absl::Status ReadError(absl::Status status) const {
    member_.StopIfDamaged(status);
    return status;
  }

  const Options options_;
  const int64_t min_ttl_s_;
  const MemberContext member_;
  LeaseRouter* const router_;
  LeaseEnds* const ends_;
  LeaseStreams streams_;
  ScanPool scans_;  // these two last: they use everything above
  base::Ticker leader_watch_;
};

void LeaseServiceImpl::Stop() {
  streams_.Close(ErrStopped());
  leader_watch_.Stop();
  scans_.Stop();
}

// ---------------------------------------------------------------- proposals

template <class Response>
UnaryReactor* LeaseServiceImpl::Propose(CallContext* context, Command command, Response* response) {
  Sign(context->caller(), &command);
  if (command.has_lease_revoke())
    command.set_note(
        EncodeLeaseEndWithTime(RevisionMetadataOf(*context), member_.runtime->WallTime()));
  UnaryReactor* reactor = context->DefaultReactor();
  auto finish = [this, context, response, reactor](ApplyResult result) {
    if (result.status.ok()) {
      AddStore(context, member_.machine->store_id());
      CHECK(result.response != nullptr);
      response->Swap(static_cast<Response*>(result.response.get()));
      FillHeader(response->header().revision(), response->mutable_header());
    }
    reactor->Finish(ToGrpc(result.status));
  };
  command.has_lease_revoke() ? ends_->Propose(std::move(command), finish)
                             : member_.pipeline->Propose(std::move(command), finish);
  return reactor;
}

UnaryReactor* LeaseServiceImpl::LeaseGrant(CallContext* context, const LeaseGrantRequest* request,
                                           LeaseGrantResponse* response) {
  absl::Status status = member_.admission->Admit(*context, Admission::Call::kWrite);
  if (status.ok()) status = member_.admission->CheckSpace();
  if (status.ok() && request->ttl() > kTtlMaxS) status = ErrLeaseTtlTooLarge();
  if (!status.ok()) return FinishWith(context, ToGrpc(status));
  Command command;
  command.mutable_lease_grant()->set_id(request->id() != 0 ? request->id()
                                                           : RandomLeaseId(member_.runtime));
  command.mutable_lease_grant()->set_ttl_s(std::max(request->ttl(), min_ttl_s_));
  return Propose(context, std::move(command), response);
}

UnaryReactor* LeaseServiceImpl::LeaseRevoke(CallContext* context, const LeaseRevokeRequest* request,
                                            LeaseRevokeResponse* response) {
  if (absl::Status status = member_.admission->Admit(*context, Admission::Call::kWrite);
      !status.ok()) {
    return FinishWith(context, ToGrpc(status));
  }
  Command command;
  command.mutable_lease_revoke()->set_id(request->id());
  return Propose(context, std::move(command), response);
}

// ---------------------------------------------------------------- renewals

BidiReactor<LeaseKeepAliveRequest, LeaseKeepAliveResponse>* LeaseServiceImpl::LeaseKeepAlive(
    CallContext* context) {
  if (absl::Status status = member_.admission->Admit(*context, Admission::Call::kWrite);
      !status.ok()) {
    return NewRefusedLeaseStream(status);
  }
  auto renew = std::bind_front(&LeaseServiceImpl::Renew, this, context->caller());
  return NewLeaseStream(member_, std::move(renew), &streams_, WantsLeader(*context));
}

absl::Status LeaseServiceImpl::MayRenew(const Caller& caller, int64_t id) const {
  if (!member_.machine->auth()->enabled()) return absl::OkStatus();
  const auto [store, view, rights] = member_.admission->BeginReading(caller, *member_.machine);
  return ReadError(rights.CheckLease(AccessMode::kWrite, id, *view));
}

void LeaseServiceImpl::Renew(const Caller& caller, int64_t id, LeaseRouter::Done done) {
  if (MayRenew(caller, id).ok()) return router_->Renew(id, std::move(done));
  member_.admission->CatchUp(
      [=, this, done = std::move(done)](const absl::Status& caught_up) mutable {
        const absl::Status verdict = Admission::Settled(MayRenew(caller, id), caught_up);
        verdict.ok() ? router_->Renew(id, std::move(done)) : std::move(done)(verdict);
      });
}

void LeaseServiceImpl::WatchLeader() {
  const raft::NodeStatus status = member_.node->status();
  if (!status.leader && status.leaderless >= kLeaderlessTimeoutsMax * options_.election_timeout) {
    streams_.EndAll(ErrNoLeader(), /*only_leader_wanting=*/true);
  }
}

// ---------------------------------------------------------------- questions

UnaryReactor* LeaseServiceImpl::LeaseTimeToLive(CallContext* context,
                                                const LeaseTimeToLiveRequest* request,
                                                LeaseTimeToLiveResponse* response) {
  if (absl::Status status = member_.admission->Admit(*context, Admission::Call::kRead);
      !status.ok()) {
    return FinishWith(context, ToGrpc(status));
  }
  UnaryReactor* reactor = context->DefaultReactor();
  const Caller caller = context->caller();
  // The leader's word first, then a read that is no older than the call: a lease that went in
  // between is told as gone.
  router_->Times(request->id(), [=, this](absl::StatusOr<LeaseTime> time) {
    if (!time.ok()) return reactor->Finish(ToGrpc(time.status()));
    member_.pipeline->LinearizableRead([=, this, time = *time](absl::Status status) {
      if (!status.ok()) return reactor->Finish(ToGrpc(status));
      if (!request->keys()) {
        return reactor->Finish(
            ToGrpc(FillTimeToLive(caller, request->id(), false, time, response)));
      }
      QueueScan(reactor,
                [=, this] { return FillTimeToLive(caller, request->id(), true, time, response); });
    });
  });
  return reactor;
}

absl::Status LeaseServiceImpl::FillTimeToLive(const Caller& caller, int64_t id, bool keys,
                                              const LeaseTime& time,
                                              LeaseTimeToLiveResponse* response) const {
  const auto [store, view, rights] = member_.admission->BeginReading(caller, *member_.machine);
  absl::Status verdict =
      keys ? rights.CheckLease(AccessMode::kRead, id, *view) : rights.CheckUser();
  if (!verdict.ok()) return ReadError(std::move(verdict));
  const auto record = view->GetMeta(LeaseMetaKey(id));
  if (!record.ok()) return ReadError(record.status());
  FillHeader(view->applied().revision, response->mutable_header());
  response->set_id(id);
  if (!time.found() || !record->has_value()) {
    response->set_ttl(-1);
    return absl::OkStatus();
  }
  response->set_ttl(time.left_ms / 1000);
  response->set_grantedttl(time.granted_s);
  if (!keys) return absl::OkStatus();
  size_t bytes = 0;
  bool fits = true;
  const absl::Status scanned = view->ScanLeaseKeys(id, [&](std::string_view key) {
    bytes += key.size();
    const size_t memory = bytes + kListedItemBytes * static_cast<size_t>(response->keys_size());
    fits = bytes <= kKeysAnswerBytesMax && memory <= options_.response_memory;
    if (fits) response->add_keys(std::string(key));
    return fits;
  });
  if (!scanned.ok()) return ReadError(scanned);
  return fits ? absl::OkStatus() : TooLarge();
}

UnaryReactor* LeaseServiceImpl::LeaseLeases(CallContext* context, const LeaseLeasesRequest*,
                                            LeaseLeasesResponse* response) {
  if (absl::Status status = member_.admission->Admit(*context, Admission::Call::kRead);
      !status.ok()) {
    return FinishWith(context, ToGrpc(status));
  }
  UnaryReactor* reactor = context->DefaultReactor();
  const auto list = [=, this, caller = context->caller()](const absl::Status& caught_up) {
    QueueScan(reactor,
              [=, this] { return Admission::Settled(FillLeases(caller, response), caught_up); });
  };
  // Auth P3. Beforehand for whoever may be denied: a second scan would cost more.
  const bool may_read_all =
      member_.admission->RightsOf(context->caller(), *member_.machine).CheckReadPrefix("").ok();
  may_read_all ? list(absl::OkStatus()) : member_.admission->CatchUp(list);
  return reactor;
}

absl::Status LeaseServiceImpl::FillLeases(const Caller& caller,
                                          LeaseLeasesResponse* response) const {
  const auto [store, view, rights] = member_.admission->BeginReading(caller, *member_.machine);
  FillHeader(view->applied().revision, response->mutable_header());
  const size_t leases_max = std::min(kLeasesAnswerMax, options_.response_memory / kListedItemBytes);
  bool too_many = false;
  const absl::Status scanned =
      view->ScanMeta(kMetaLeasePrefix, [&](std::string_view key, std::string_view) {
        int64_t id = 0;
        if (!ParseLeaseMetaKey(key, &id)) return true;
        too_many = static_cast<size_t>(response->leases_size()) == leases_max;
        if (!too_many) response->add_leases()->set_id(id);
        return !too_many;
      });
  if (!scanned.ok()) return ReadError(scanned);
  absl::Status verdict = rights.CheckUser();
  for (int i = 0; verdict.ok() && i < response->leases_size(); ++i) {
    verdict = rights.CheckLease(AccessMode::kRead, response->leases(i).id(), *view);
  }
  return verdict.ok() && too_many ? TooLarge() : ReadError(std::move(verdict));
}

void LeaseServiceImpl::QueueScan(UnaryReactor* reactor,
                                 absl::AnyInvocable<absl::Status() &&> scan) {
  const absl::Status posted = scans_.Post(
      [reactor, scan = std::move(scan)]() mutable { reactor->Finish(ToGrpc(std::move(scan)())); });
  if (!posted.ok()) reactor->Finish(ToGrpc(posted));
}

}  // namespace

int64_t LeaseService::MinTtlS(absl::Duration heartbeat_interval, absl::Duration election_timeout) {
  const int64_t ticks = election_timeout / heartbeat_interval;
  return static_cast<int64_t>(
      absl::ToDoubleSeconds(absl::Ceil(heartbeat_interval * (3 * ticks / 2), absl::Seconds(1))));
}

std::unique_ptr<LeaseService> LeaseService::Create(const MemberContext& member,
                                                   const Options& options, LeaseRouter* router,
                                                   LeaseEnds* ends) {
  return std::make_unique<LeaseServiceImpl>(member, options, router, ends);
}

}  // namespace holdfast::server
