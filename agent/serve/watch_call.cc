#include "agent/serve/watch_call.h"

#include <algorithm>
#include <deque>
#include <map>
#include <optional>
#include <set>
#include <utility>

#include "agent/common/messages.h"
#include "agent/serve/reports.h"
#include "agent/serve/resumable_watches.h"
#include "agent/serve/strand.h"
#include "agent/store/member_call.h"
#include "base/strings.h"
#include "client/call/outcome.h"
#include "client/mirror/uplink.h"
#include "wire/etcd/call_terms.h"
#include "wire/etcd/cancel_reason.h"
#include "wire/etcd/etcd_errors.h"

namespace holdfast::agent {
namespace {

using etcdserverpb::WatchCreateRequest;
using etcdserverpb::WatchRequest;
using etcdserverpb::WatchResponse;

// The nonce of the agent's own freshness probe, which asks how far a member has served a watch of a
// mirrored prefix.
constexpr uint64_t kOwnNonce = UINT64_MAX;
constexpr absl::Duration kWatchRecheckInterval = absl::Seconds(1);
constexpr absl::Duration kCreateAgainAfter = absl::Milliseconds(500);
// How long a watch waits if it begins with a difference (Agent W8).
constexpr absl::Duration kDifferenceDelay = absl::Milliseconds(500);
// With this many unsent responses, the agent stops reading the caller's requests and the member's
// responses, respectively.
constexpr size_t kQueuedForRequests = 64;
constexpr size_t kQueuedForMember = 1;
// Beyond so many linearizable probes that wait in one stream, a probe counts as an ordinary one.
constexpr size_t kWaitingProbesMax = 64;

bool FailsClosed(const AgentMirror& mirror) {
  return mirror.impl().policy().rule() == Policy::Rule::kFailClosed;
}

// One Watch stream. Requests are handled one at a time, because clients match each `created`
// response to their oldest pending create request.
class WatchCall : public OnStrand<WatchCall> {
 public:
  WatchCall(const AgentContext& agent, std::shared_ptr<Call> call)
      : agent_(agent),
        call_(std::move(call)),
        envelope_(call_->ToEnvelope(agent.runtime)),
        wants_leader_(server::WantsLeader(call_->context())),
        is_plain_(!is_at_site() && !Find(envelope_.metadata, internal::kClientIdKey)) {}

  void Start();

 private:
  // A watch of a mirrored prefix that starts before the event buffer. A member serves it until it
  // reaches the buffer (Agent W3).
  struct CatchUpWatch {
    WatchCreateRequest request;
    AgentMirror* mirror = nullptr;
    int64_t last_event = 0;
  };
  // The stream to a member. The member chooses its own watch ids, so they are mapped in both
  // directions.
  struct Upstream {
    std::shared_ptr<MemberStream> stream;
    std::map<int64_t, int64_t> callers_id;
    std::map<int64_t, int64_t> members_id;
    std::map<int64_t, CatchUpWatch> catching_up;  // Keyed by the caller's watch id.
    std::deque<WatchRequest> unsent;      // At most one per watch. The first is being written.
    etcdserverpb::ResponseHeader header;  // The last header received.
    // The watches that are being resumed, in the order of their requests. All of these precede
    // that of `pending_create_`. kNoWatchId stands for one that was cancelled meanwhile.
    std::deque<int64_t> resuming;
    bool open = false;
    bool reading = false;
  };
  // The create request that has no response yet.
  struct PendingCreate {
    WatchCreateRequest request;
    absl::Duration since;
    AgentMirror* mirror = nullptr;  // Null if no mirror contains its keys.
    bool at_member = false;
    uint64_t authorized_incarnation = 0;
  };

  bool is_at_site() const { return call_->listener().is_site; }
  // Returns the next response, unless there is none or the caller may not have it now (Site S4).
  std::optional<WatchResponse> NextResponse();
  absl::Status CheckAtSite(const KeySpan& keys) const;
  void OnSiteRecheck();

  void Pump();
  void OnWritten(bool ok);
  void OnRequest(const std::optional<grpc::ByteBuffer>& bytes);
  void AnswerProbe(const etcdserverpb::WatchMark& probe);
  void OnCurrent(const etcdserverpb::WatchMark& probe);
  void End(const grpc::Status& status);
  void OnCallerCancelled();

  void Create();
  void OnAuthorized(const absl::Status& verdict);
  void CreateLocally();
  absl::Status AddLocalWatch(AgentMirror* mirror, int64_t id, const WatchCreateRequest& request,
                             bool moved);
  void CreateLater() { agent_.timers.After(kCreateAgainAfter, WeakStep(&WatchCall::Create)); }
  void RejectCreate(const absl::Status& why);
  int64_t NewId();
  bool IsForwarded(int64_t id) const {
    return upstream_.members_id.contains(id) || resumable_.requests().contains(id);
  }
  bool Has(int64_t id) const { return local_->Has(id) || IsForwarded(id); }

  // These keep the forwarded watches of a plain client alive without a member (Agent W10).
  bool resumes_watches() const { return is_plain_ && !wants_leader_ && !knows_age_; }
  void AwaitMember();
  bool CreateWithoutMember();
  void Resume();
  void OnResumed(const WatchResponse& response);

  void OpenUpstream();
  void CreateAtMember();
  void SendToMember(const WatchRequest& request);
  // `number` identifies the stream to the member that the callback belongs to.
  void OnOpened(uint64_t number);
  void OnSent(uint64_t number);
  void OnResponse(uint64_t number, const grpc::ByteBuffer& bytes);
  void OnEnded(uint64_t number, const Reply& reply);
  void OnWatchResponse(int64_t id, WatchResponse response);
  // Removes the events from `response` that the event buffer will deliver. Returns the revision at
  // which the buffer takes over, if the watch has reached it.
  std::optional<int64_t> TruncateAtBuffer(CatchUpWatch& catching_up, WatchResponse& response) const;
  void Cancel(int64_t id);
  void CancelAtMember(int64_t id);
  void DropUpstreamIfIdle();
  void OnCreated(WatchResponse response);
  void OnLogin(const WatchResponse& rejection, bool again);
  void OnProgress(WatchResponse response);
  void DropUpstream();
  bool IsCurrentUpstream(uint64_t number) const { return number == upstream_number_ && !ended(); }

  void Recheck();
  void OnRechecked(const absl::Status& verdict);
  void NotifyProgress();
  void ReleaseWatches();
  bool ended() const { return !local_.has_value(); }

  const AgentContext& agent_;
  const std::shared_ptr<Call> call_;
  const Envelope envelope_;
  const bool wants_leader_;
  const bool is_plain_;
  std::optional<WatchHub::Stream> local_;  // Reset when the call ends.
  EndlessStreams::Entry endless_;
  std::set<AgentMirror*> mirrors_;  // The mirrors that this stream has ever watched.
  std::optional<PendingCreate> pending_create_;
  int64_t next_id_ = 0;
  Upstream upstream_;
  ResumableWatches resumable_;
  bool awaits_member_ = false;  // A timer for Resume is set.
  uint64_t upstream_number_ = 0;
  size_t waiting_probes_ = 0;
  bool reading_ = false;  // Also stays true once the caller has finished sending.
  bool writing_ = false;
  bool notifying_ = false;
  bool releasing_ = false;  // A timer for ReleaseWatches is set.
  bool knows_age_ = false;  // The caller is a library, which applies its own policy.
  // At a site agent: the keys of each watch, and a response that waits for the table of readers.
  std::multimap<int64_t, KeySpan> site_watches_;
  std::optional<WatchResponse> withheld_;
  bool awaits_site_recheck_ = false;
};

void WatchCall::Start() {
  local_.emplace(&agent_.mirrors.hub(), WeakStep(&WatchCall::Pump));
  if (is_plain_) local_->FollowReads(call_->listener().by_token);
  endless_ = agent_.endless_streams.Add(WeakStep(&WatchCall::End));
  call_->SetCancelCallback(
      Step(&WatchCall::OnCallerCancelled));  // This keeps the object alive as long as the call.
  const auto fails_closed = [](const auto& mirror) { return FailsClosed(*mirror); };
  if (wants_leader_ || call_->listener().by_token ||
      (is_plain_ && std::ranges::any_of(agent_.mirrors.all(), fails_closed)))
    OnRechecked(absl::OkStatus());
  Pump();
}

absl::Status WatchCall::CheckAtSite(const KeySpan& keys) const {
  const AgentMirror* const mirror = agent_.mirrors.Containing(keys);
  if (mirror == nullptr) return NotMirroredBySiteAgent(keys.begin);
  return agent_.site_readers->Check(call_->site_reader(), *mirror, keys);
}

// A library probes every second, so it loses its stream soon even if nothing changes.
std::optional<WatchResponse> WatchCall::NextResponse() {
  if (awaits_site_recheck_) return std::nullopt;
  std::optional<WatchResponse> response = std::exchange(withheld_, std::nullopt);
  if (!response.has_value() && !local_->Next(&response.emplace())) return std::nullopt;
  if (!is_at_site()) return response;
  // An id may be in use again before the responses of its earlier watch have been sent.
  const auto watch = site_watches_.lower_bound(response->watch_id());
  if (watch == site_watches_.end() || watch->first != response->watch_id()) return response;
  const absl::Status verdict = CheckAtSite(watch->second);
  if (verdict.ok()) {
    if (response->canceled()) site_watches_.erase(watch);
    return response;
  }
  if (absl::IsAborted(verdict)) {
    withheld_ = std::move(response);
    awaits_site_recheck_ = true;
    agent_.timers.After(SiteReaders::kRecheckAfter, WeakStep(&WatchCall::OnSiteRecheck));
  } else {
    End({grpc::StatusCode::UNAVAILABLE, std::string(verdict.message())});
  }
  return std::nullopt;
}

void WatchCall::OnSiteRecheck() {
  awaits_site_recheck_ = false;
  Pump();
}

void WatchCall::Pump() {
  if (ended()) return;
  local_->SetHasForwardedWatches(!upstream_.members_id.empty() || !resumable_.requests().empty());
  if (const std::optional<WatchResponse> response = writing_ ? std::nullopt : NextResponse()) {
    writing_ = true;
    call_->Write(Encode(*response), Step(&WatchCall::OnWritten));
  }
  if (ended()) return;
  if (local_->must_resume()) {
    return End({grpc::StatusCode::UNAVAILABLE,
                "holdfast: the store was replaced, so the watch has to be authorized again"});
  }
  if (local_->has_held_watches() && !std::exchange(releasing_, true))
    agent_.timers.After(kDifferenceDelay, WeakStep(&WatchCall::ReleaseWatches));
  if (!reading_ && !pending_create_ && upstream_.unsent.empty() &&
      local_->queued() < kQueuedForRequests) {
    reading_ = true;
    call_->Read([step = Step(&WatchCall::OnRequest)](const grpc::ByteBuffer* bytes) {
      step(bytes != nullptr ? std::optional(*bytes) : std::nullopt);
    });
  }
  if (upstream_.open && !upstream_.reading && local_->queued() < kQueuedForMember) {
    upstream_.reading = true;
    upstream_.stream->Read(std::bind_front(Step(&WatchCall::OnResponse), upstream_number_));
  }
}

void WatchCall::OnWritten(bool ok) {
  writing_ = false;
  ok ? Pump() : OnCallerCancelled();
}

void WatchCall::OnRequest(const std::optional<grpc::ByteBuffer>& bytes) {
  if (ended() || !bytes.has_value()) return;  // Watches continue after the last request.
  reading_ = false;
  WatchRequest request;
  if (const absl::Status bad = DecodeRequest(*bytes, &request); !bad.ok()) {
    return End(server::ToGrpc(bad));
  }
  if (request.has_create_request()) {
    const WatchCreateRequest& create = request.create_request();
    pending_create_ = {create, agent_.runtime.Now(),
                       agent_.mirrors.Containing(KeySpan::Of(create.key(), create.range_end()))};
    Create();
  } else if (request.has_cancel_request()) {
    Cancel(request.cancel_request().watch_id());
  } else if (request.has_holdfast_mark()) {
    knows_age_ = true;
    AnswerProbe(request.holdfast_mark());
    if (const auto it = upstream_.members_id.find(request.holdfast_mark().watch_id());
        it != upstream_.members_id.end()) {
      request.mutable_holdfast_mark()->set_watch_id(it->second);
      SendToMember(request);
    }
  } else if (request.has_progress_request()) {
    local_->RequestProgress();
    if (!upstream_.members_id.empty()) SendToMember(request);
  }
  Pump();
}

// Freshness W7. The linearizable probes of all callers share the mirror's revision queries.
void WatchCall::AnswerProbe(const etcdserverpb::WatchMark& probe) {
  const auto mirror =
      probe.linearizable() && waiting_probes_ < kWaitingProbesMax
          ? std::ranges::find(mirrors_, local_->TopicOf(probe.watch_id()), &AgentMirror::topic)
          : mirrors_.end();
  if (mirror == mirrors_.end()) return local_->RequestBookmark(probe);
  ++waiting_probes_;
  (*mirror)->catch_up().AwaitCurrent(
      internal::Confirmations::kWaitMax,
      [step = WeakStep(&WatchCall::OnCurrent), probe](CatchUp::Verdict) { step(probe); });
}

void WatchCall::OnCurrent(const etcdserverpb::WatchMark& probe) {
  --waiting_probes_;
  if (ended()) return;
  local_->RequestBookmark(probe);
  Pump();
}

// The agent responds itself even if a member serves the watch, so that the id is free for the next
// request.
void WatchCall::Cancel(int64_t id) {
  if (!IsForwarded(id)) return local_->Cancel(id);
  WatchResponse response;
  *response.mutable_header() = upstream_.header;
  response.set_watch_id(id);
  response.set_canceled(true);
  local_->Push(std::move(response));
  CancelAtMember(id);
  DropUpstreamIfIdle();
}

// No member sees this stream end, so writers would go on waiting for the caller's mirrors.
void WatchCall::OnCallerCancelled() {
  if (const auto id = Find(envelope_.metadata, internal::kClientIdKey); id && !ended())
    ReportDisconnect(agent_, *call_, envelope_, *id);
  End(grpc::Status::CANCELLED);
}

void WatchCall::End(const grpc::Status& status) {
  if (ended()) return;
  DropUpstream();
  local_.reset();
  call_->Finish(status);
}

// --- Creating watches ---

void WatchCall::Create() {
  if (ended() || !pending_create_.has_value()) return;
  const WatchCreateRequest& request = pending_create_->request;
  if (request.watch_id() == kNoWatchId) {
    return RejectCreate(absl::InvalidArgumentError("holdfast: watch ID -1 is not for watches"));
  }
  if (request.watch_id() != 0 && Has(request.watch_id())) {
    return RejectCreate(
        absl::InvalidArgumentError("mvcc: duplicate watch ID provided on the WatchStream"));
  }
  if (is_at_site()) {
    const absl::Status verdict = CheckAtSite(KeySpan::Of(request.key(), request.range_end()));
    if (absl::IsAborted(verdict))
      return agent_.timers.After(SiteReaders::kRecheckAfter, WeakStep(&WatchCall::Create));
    return verdict.ok() ? CreateLocally() : RejectCreate(server::AsCancelReason(verdict));
  }
  if (pending_create_->mirror == nullptr) return CreateAtMember();
  if (!call_->listener().by_token) return OnAuthorized(absl::OkStatus());
  const KeyAccess access =
      pending_create_->mirror->AccessTo(KeySpan::Of(request.key(), request.range_end()));
  pending_create_->authorized_incarnation = access.incarnation;
  agent_.authorizer.Authorize(envelope_.token, {access}, Step(&WatchCall::OnAuthorized));
}

void WatchCall::OnAuthorized(const absl::Status& verdict) {
  if (ended() || !pending_create_.has_value()) return;
  if (absl::IsUnavailable(verdict)) {
    // Delay the failure, because some clients reconnect without a pause.
    return agent_.timers.After(kCreateAgainAfter,
                               std::bind_front(WeakStep(&WatchCall::End), server::ToGrpc(verdict)));
  }
  if (!verdict.ok()) return RejectCreate(server::AsCancelReason(verdict));
  const AgentMirror& mirror = *pending_create_->mirror;
  const bool catching_up =
      local_->NeedsMember(mirror.topic(), pending_create_->request.start_revision()) &&
      !local_->StartsAtBaseRevision(mirror.topic(), pending_create_->request) &&
      !local_->KnowsDifference(mirror.topic(), pending_create_->request);
  catching_up && !mirror.ForbidsForwarding() ? CreateAtMember() : CreateLocally();
}

void WatchCall::CreateLocally() {
  if (!pending_create_.has_value()) return;
  if (call_->listener().by_token && pending_create_->mirror->AccessTo({}).incarnation !=
                                        pending_create_->authorized_incarnation) {
    return Create();  // The mirror's data was replaced meanwhile.
  }
  const absl::Status status =
      AddLocalWatch(pending_create_->mirror, NewId(), pending_create_->request, /*moved=*/false);
  if (!status.ok()) return RejectCreate(status);
  pending_create_.reset();
  Pump();
}

absl::Status WatchCall::AddLocalWatch(AgentMirror* mirror, int64_t id,
                                      const WatchCreateRequest& request, bool moved) {
  mirrors_.insert(mirror);
  if (request.progress_notify() && !std::exchange(notifying_, true)) {
    agent_.timers.After(agent_.config.progress_notify_interval,
                        WeakStep(&WatchCall::NotifyProgress));
  }
  absl::Status status = local_->Create(mirror->topic(), id, request, moved);
  if (status.ok() && is_at_site())
    site_watches_.emplace(id, KeySpan::Of(request.key(), request.range_end()));
  return status;
}

void WatchCall::RejectCreate(const absl::Status& why) {
  WatchResponse response;
  response.mutable_header();
  response.set_watch_id(kNoWatchId);
  response.set_created(true);
  response.set_canceled(true);
  response.set_cancel_reason(std::string(base::Message(why)));
  local_->Push(std::move(response));
  pending_create_.reset();
  Pump();
}

int64_t WatchCall::NewId() {
  if (pending_create_.has_value() && pending_create_->request.watch_id() != 0)
    return pending_create_->request.watch_id();
  while (Has(next_id_)) ++next_id_;
  return next_id_++;
}

// --- Watches that a member serves ---

void WatchCall::OpenUpstream() {
  if (upstream_.stream != nullptr) return;
  upstream_.stream = MemberStream::Start(
      &agent_.members, envelope_, std::bind_front(Step(&WatchCall::OnOpened), upstream_number_),
      std::bind_front(Step(&WatchCall::OnEnded), upstream_number_));
}

void WatchCall::CreateAtMember() {
  if (!pending_create_.has_value()) return;
  // While other watches wait for a member, this one must not delay those after it either.
  if (!upstream_.open && !resumable_.requests().empty() && pending_create_->mirror == nullptr &&
      CreateWithoutMember()) {
    return Pump();
  }
  pending_create_->at_member = true;
  if (!upstream_.open) return OpenUpstream();
  WatchRequest request;
  *request.mutable_create_request() = pending_create_->request;
  request.mutable_create_request()->set_watch_id(0);
  SendToMember(request);
}

void WatchCall::SendToMember(const WatchRequest& request) {
  upstream_.unsent.push_back(request);
  if (upstream_.unsent.size() > 1) return;
  upstream_.stream->Write(Encode(request),
                          std::bind_front(Step(&WatchCall::OnSent), upstream_number_));
}

// Later responses of the member for this watch are dropped, because its id is no longer mapped.
void WatchCall::CancelAtMember(int64_t id) {
  resumable_.Remove(id);
  std::ranges::replace(upstream_.resuming, id, kNoWatchId);
  if (!upstream_.members_id.contains(id)) return;
  WatchRequest request;
  request.mutable_cancel_request()->set_watch_id(upstream_.members_id[id]);
  upstream_.callers_id.erase(upstream_.members_id[id]);
  upstream_.members_id.erase(id);
  upstream_.catching_up.erase(id);
  SendToMember(request);
}

void WatchCall::OnOpened(uint64_t number) {
  if (!IsCurrentUpstream(number)) return;
  upstream_.open = true;
  for (const auto& [id, create] : resumable_.requests()) {
    WatchRequest request;
    *request.mutable_create_request() = create;
    upstream_.resuming.push_back(id);
    SendToMember(request);
  }
  if (pending_create_.has_value() && pending_create_->at_member) CreateAtMember();
  Pump();
}

void WatchCall::OnSent(uint64_t number) {
  if (!IsCurrentUpstream(number)) return;
  upstream_.unsent.pop_front();
  if (!upstream_.unsent.empty()) {
    upstream_.stream->Write(Encode(upstream_.unsent.front()),
                            std::bind_front(Step(&WatchCall::OnSent), number));
  }
  Pump();
}

void WatchCall::OnResponse(uint64_t number, const grpc::ByteBuffer& bytes) {
  if (!IsCurrentUpstream(number)) return;
  upstream_.reading = false;
  WatchResponse response;
  if (!Decode(bytes, &response)) return End(server::ToGrpc(MalformedResponseError()));
  upstream_.header = response.header();
  if (response.created() && !upstream_.resuming.empty()) {
    OnResumed(response);
  } else if (response.created()) {
    OnCreated(std::move(response));
  } else if (response.watch_id() == kNoWatchId) {
    OnProgress(std::move(response));
  } else if (const auto it = upstream_.callers_id.find(response.watch_id());
             it != upstream_.callers_id.end()) {
    OnWatchResponse(it->second, std::move(response));
  }
  DropUpstreamIfIdle();
  Pump();
}

void WatchCall::OnWatchResponse(int64_t id, WatchResponse response) {
  response.set_watch_id(id);
  resumable_.Advance(id, response);
  const auto catching_up = upstream_.catching_up.find(id);
  if (catching_up == upstream_.catching_up.end() || response.canceled()) {
    if (response.canceled()) CancelAtMember(id);
    return local_->Push(std::move(response));
  }
  const bool had_events = response.events_size() > 0;
  const bool is_own_probe = response.holdfast_bookmark().nonce() == kOwnNonce;
  const std::optional<int64_t> from = TruncateAtBuffer(catching_up->second, response);
  if (had_events ? response.events_size() > 0 : !is_own_probe) local_->Push(std::move(response));
  if (!from.has_value()) return;
  // Move the watch to the event buffer. At the member, it would receive updates that the guards
  // reject, and would stop working when the cluster is unreachable.
  CatchUpWatch moving = std::move(catching_up->second);
  CancelAtMember(id);
  moving.request.set_start_revision(std::max(*from, moving.request.start_revision()));
  const absl::Status status = AddLocalWatch(moving.mirror, id, moving.request, /*moved=*/true);
  if (!status.ok()) End({grpc::StatusCode::UNAVAILABLE, std::string(status.message())});
}

std::optional<int64_t> WatchCall::TruncateAtBuffer(CatchUpWatch& catching_up,
                                                   WatchResponse& response) const {
  const auto is_buffered = [&](int64_t revision) {
    return revision > catching_up.last_event &&
           !local_->NeedsMember(catching_up.mirror->topic(), revision);
  };
  if (response.has_holdfast_bookmark()) {
    const int64_t next = response.holdfast_bookmark().delivered_revision() + 1;
    return is_buffered(next) ? std::optional(next) : std::nullopt;
  }
  auto& events = *response.mutable_events();
  for (auto event = events.begin(); event != events.end(); ++event) {
    const int64_t revision = RevisionOf(*event);
    if (is_buffered(revision)) {
      events.erase(event, events.end());
      response.set_fragment(false);
      response.mutable_header()->set_revision(revision - 1);
      return revision;
    }
    catching_up.last_event = revision;
  }
  return std::nullopt;
}

void WatchCall::OnCreated(WatchResponse response) {
  if (!pending_create_.has_value() || !std::exchange(pending_create_->at_member, false)) {
    return End(server::ToGrpc(MalformedResponseError()));
  }
  if (!response.canceled()) {
    const int64_t id = NewId();
    upstream_.callers_id[response.watch_id()] = id;
    upstream_.members_id[id] = response.watch_id();
    if (pending_create_->mirror != nullptr) {
      upstream_.catching_up[id] = {pending_create_->request, pending_create_->mirror};
      WatchRequest probe;
      probe.mutable_holdfast_mark()->set_watch_id(response.watch_id());
      probe.mutable_holdfast_mark()->set_nonce(kOwnNonce);
      SendToMember(probe);
    } else if (resumes_watches()) {
      resumable_.Add(id, pending_create_->request, response.header().revision());
    }
    response.set_watch_id(id);
  } else if (pending_create_->mirror != nullptr) {
    return CreateLocally();  // The member denies a watch that the mirror allows.
  } else {
    response.set_watch_id(kNoWatchId);
    if (envelope_.identity == Identity::kAgent &&
        internal::AuthWordIn(response.cancel_reason()) == internal::AuthWord::kNoLogin) {
      return upstream_.stream->LogInAgain(std::bind_front(Step(&WatchCall::OnLogin), response));
    }
  }
  local_->Push(std::move(response));
  pending_create_.reset();
}

void WatchCall::OnLogin(const WatchResponse& rejection, bool again) {
  if (ended()) return;
  if (again) return End(RetryAfterLoginStatus());
  local_->Push(rejection);
  pending_create_.reset();
  Pump();
}

// A member's progress notification covers only the watches that the member serves (Agent W5).
void WatchCall::OnProgress(WatchResponse response) {
  for (const auto& [id, members_id] : upstream_.members_id) resumable_.Advance(id, response);
  if (local_->empty() && upstream_.resuming.empty()) return local_->Push(std::move(response));
  for (const auto& [id, members_id] : upstream_.members_id) {
    response.set_watch_id(id);
    local_->Push(response);
  }
}

void WatchCall::OnEnded(uint64_t number, const Reply& reply) {
  if (!IsCurrentUpstream(number)) return;
  const bool unavailable = reply.status.error_code() == grpc::StatusCode::UNAVAILABLE;
  const bool had_watches = !upstream_.members_id.empty() || !resumable_.requests().empty();
  // A client resumes a watch that was catching up by itself, and that needs no member.
  const bool goes_on =
      unavailable && resumes_watches() && resumable_.CanResume() && upstream_.catching_up.empty();
  DropUpstream();
  if (goes_on) return AwaitMember();
  if (!had_watches && pending_create_.has_value() && pending_create_->at_member) {
    pending_create_->at_member = false;
    if (pending_create_->mirror != nullptr)
      return CreateLocally();  // Fall back to the buffer (Agent W3).
    // During an outage, a create request waits for a member (Agent W6).
    const bool keeps_waiting =
        !wants_leader_ || agent_.runtime.Now() - pending_create_->since < CatchUp::kNoLeaderAfter;
    if (unavailable && keeps_waiting) return CreateLater();
  }
  // If a member ends a watch stream without an error, treat it as stopped anyway.
  grpc::Status status = reply.status.ok() ? server::ToGrpc(server::ErrStopped()) : reply.status;
  if (unavailable && !reply.sent && wants_leader_) status = server::ToGrpc(server::ErrNoLeader());
  if (had_watches) return End(status);
  agent_.timers.After(kCreateAgainAfter, std::bind_front(WeakStep(&WatchCall::End), status));
}

void WatchCall::DropUpstreamIfIdle() {
  if (upstream_.members_id.empty() && resumable_.requests().empty() &&
      !(pending_create_ && pending_create_->at_member)) {
    DropUpstream();
  }
}

void WatchCall::DropUpstream() {
  if (upstream_.stream != nullptr) upstream_.stream->Cancel();
  upstream_ = {};
  ++upstream_number_;
}

// --- Forwarded watches without a member ---

void WatchCall::AwaitMember() {
  if (pending_create_.has_value() && std::exchange(pending_create_->at_member, false)) {
    if (pending_create_->mirror != nullptr) {
      CreateLocally();
    } else if (!CreateWithoutMember()) {
      CreateLater();
    }
  }
  if (!resumable_.requests().empty() && !std::exchange(awaits_member_, true))
    agent_.timers.After(kCreateAgainAfter, WeakStep(&WatchCall::Resume));
  Pump();
}

// Returns false if the agent knows no revision from which the watch could start.
bool WatchCall::CreateWithoutMember() {
  if (!pending_create_.has_value()) return true;
  WatchResponse response;
  etcdserverpb::ResponseHeader& header = *response.mutable_header();
  // The cluster may be further, so the watch may begin with events from before its creation.
  for (const auto& mirror : agent_.mirrors.all()) {
    const Position served = mirror->position();
    if (served.revision <= header.revision()) continue;
    header.set_revision(served.revision);
    header.set_cluster_id(served.origin.store.cluster_id);
  }
  const WatchCreateRequest& request = pending_create_->request;
  if (request.start_revision() > 0) {
    header.set_revision(request.start_revision() - 1);
  } else if (header.revision() == 0) {
    return false;
  }
  response.set_watch_id(NewId());
  response.set_created(true);
  resumable_.Add(response.watch_id(), request, header.revision());
  local_->Push(std::move(response));
  pending_create_.reset();
  return true;
}

void WatchCall::Resume() {
  awaits_member_ = false;
  if (!ended() && !resumable_.requests().empty()) OpenUpstream();
}

void WatchCall::OnResumed(const WatchResponse& response) {
  const int64_t id = upstream_.resuming.front();
  upstream_.resuming.pop_front();
  if (id != kNoWatchId && response.canceled()) {
    // The client then creates the watch itself, with a new token if need be, and learns the reason.
    return End({grpc::StatusCode::UNAVAILABLE, response.cancel_reason()});
  }
  if (id != kNoWatchId) {
    upstream_.callers_id[response.watch_id()] = id;
    upstream_.members_id[id] = response.watch_id();
  } else if (!response.canceled()) {
    WatchRequest request;
    request.mutable_cancel_request()->set_watch_id(response.watch_id());
    SendToMember(request);
  }
}

// --- Periodic checks ---

void WatchCall::Recheck() {
  if (ended()) return;
  const auto has_no_leader = [](AgentMirror* mirror) { return mirror->catch_up().HasNoLeader(); };
  if (wants_leader_ && std::ranges::any_of(mirrors_, has_no_leader)) {
    return End(server::ToGrpc(server::ErrNoLeader()));
  }
  for (const AgentMirror* const mirror : mirrors_) {
    if (is_plain_ && !knows_age_ && FailsClosed(*mirror) && mirror->impl().expired())
      local_->CancelAll(mirror->topic(), "holdfast: the data is older than its max_age");
  }
  Pump();
  if (!call_->listener().by_token || local_->empty()) return OnRechecked(absl::OkStatus());
  std::vector<KeyAccess> access;
  for (const KeySpan& span : local_->Spans())
    access.push_back(agent_.mirrors.Containing(span)->AccessTo(span));
  agent_.authorizer.Authorize(envelope_.token, std::move(access), Step(&WatchCall::OnRechecked));
}

// Ends the stream if a permission was revoked (Agent A2). The client resumes, and then learns which
// of its watches is rejected, and why.
void WatchCall::OnRechecked(const absl::Status& verdict) {
  if (!verdict.ok()) return End({grpc::StatusCode::UNAVAILABLE, std::string(verdict.message())});
  agent_.timers.After(kWatchRecheckInterval, WeakStep(&WatchCall::Recheck));
}

void WatchCall::ReleaseWatches() {
  if (ended()) return;
  releasing_ = false;
  local_->Release();
  Pump();
}

void WatchCall::NotifyProgress() {
  if (ended()) return;
  local_->NotifyProgress();
  agent_.timers.After(agent_.config.progress_notify_interval, WeakStep(&WatchCall::NotifyProgress));
  Pump();
}

}  // namespace

void ServeWatch(const AgentContext& agent, const std::shared_ptr<Call>& call) {
  const auto watch = std::make_shared<WatchCall>(agent, call);
  watch->Run([watch] { watch->Start(); });
}

}  // namespace holdfast::agent
