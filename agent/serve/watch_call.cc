#include "agent/serve/watch_call.h"

#include <algorithm>
#include <deque>
#include <map>
#include <optional>
#include <set>
#include <utility>

#include "agent/messages.h"
#include "agent/serve/strand.h"
#include "agent/store/member_call.h"
#include "base/strings.h"
#include "client/call/outcome.h"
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
constexpr absl::Duration kReviewEvery = absl::Seconds(1);
constexpr absl::Duration kCreateAgainAfter = absl::Milliseconds(500);
// With this many unsent responses, the agent stops reading the caller's requests and the member's
// responses, respectively.
constexpr size_t kQueuedForRequests = 64;
constexpr size_t kQueuedForMember = 1;

// One Watch stream. Requests are handled one at a time, because clients match each `created`
// response to their oldest pending create request.
class WatchCall : public OnStrand<WatchCall> {
 public:
  WatchCall(const Parts& parts, std::shared_ptr<Call> call)
      : parts_(parts),
        call_(std::move(call)),
        envelope_(call_->ToEnvelope(parts.runtime)),
        wants_leader_(server::WantsLeader(call_->context())) {}

  void Start();

 private:
  // A watch of a mirrored prefix that starts before the event buffer. A member serves it until it
  // reaches the buffer (Agent W3).
  struct Early {
    WatchCreateRequest request;
    Copy* copy = nullptr;
    int64_t last_event = 0;
  };
  // The stream to a member. The member chooses its own watch ids, so they are mapped in both
  // directions.
  struct Onward {
    std::shared_ptr<MemberStream> stream;
    std::map<int64_t, int64_t> callers_id;
    std::map<int64_t, int64_t> members_id;
    std::map<int64_t, Early> early;  // Keyed by the caller's watch id.
    std::deque<WatchRequest> unsent;  // At most one per watch. The first is being written.
    etcdserverpb::ResponseHeader header;  // The last header received.
    bool open = false;
    bool reading = false;
  };
  // The create request that has no response yet.
  struct Creating {
    WatchCreateRequest request;
    absl::Duration since;
    Copy* copy = nullptr;  // Null if no mirror contains its keys.
    bool at_member = false;
    uint64_t judged_incarnation = 0;
  };

  void Pump();
  void OnWritten(bool ok);
  void OnRequest(const std::optional<grpc::ByteBuffer>& bytes);
  void End(const grpc::Status& status);
  void OnGone() { End(grpc::Status::CANCELLED); }

  void Create();
  void OnJudged(const absl::Status& verdict);
  void CreateHere();
  absl::Status AddToRing(Copy* copy, int64_t id, const WatchCreateRequest& request, bool moved);
  void CreateLater() { parts_.timers.After(kCreateAgainAfter, WeakStep(&WatchCall::Create)); }
  void RefuseCreate(const absl::Status& why);
  int64_t NewId();
  bool Has(int64_t id) const { return local_->Has(id) || onward_.members_id.contains(id); }

  void CreateAtMember();
  void ToMember(const WatchRequest& request);
  // `number` identifies the stream to the member that the callback belongs to.
  void OnOpened(uint64_t number);
  void OnSent(uint64_t number);
  void OnAnswer(uint64_t number, const grpc::ByteBuffer& bytes);
  void OnEnded(uint64_t number, const Reply& reply);
  void OnWatchAnswer(int64_t id, WatchResponse response);
  // Removes the events from `response` that the event buffer will deliver. Returns the revision at
  // which the buffer takes over, if the watch has reached it.
  std::optional<int64_t> CutAtRing(Early& early, WatchResponse& response) const;
  void Cancel(int64_t id);
  void CancelAtMember(int64_t id);
  void DropOnwardIfIdle();
  void OnCreated(WatchResponse response);
  void OnLogin(const WatchResponse& refusal, bool again);
  void OnProgress(WatchResponse response);
  void DropOnward();
  bool IsOnward(uint64_t number) const { return number == onward_number_ && !ended(); }

  void Review();
  void OnReviewed(const absl::Status& verdict);
  void NotifyProgress();
  bool ended() const { return !local_.has_value(); }

  const Parts& parts_;
  const std::shared_ptr<Call> call_;
  const Envelope envelope_;
  const bool wants_leader_;
  std::optional<WatchHub::Stream> local_;  // Reset when the call ends.
  EndlessStreams::Entry endless_;
  std::set<Copy*> copies_;  // The mirrors that this stream has ever watched.
  std::optional<Creating> creating_;
  int64_t next_id_ = 0;
  Onward onward_;
  uint64_t onward_number_ = 0;
  bool reading_ = false;  // Also stays true once the caller has finished sending.
  bool writing_ = false;
  bool notifying_ = false;
};

void WatchCall::Start() {
  local_.emplace(&parts_.copies.hub(), WeakStep(&WatchCall::Pump));
  endless_ = parts_.endless.Add(WeakStep(&WatchCall::End));
  call_->OnGone(Step(&WatchCall::OnGone));  // This keeps the object alive as long as the call.
  if (wants_leader_ || call_->listener().by_token) OnReviewed(absl::OkStatus());
  Pump();
}

void WatchCall::Pump() {
  if (ended()) return;
  local_->SetShared(!onward_.members_id.empty());
  if (WatchResponse response; !writing_ && local_->Next(&response)) {
    writing_ = true;
    call_->Write(Encode(response), Step(&WatchCall::OnWritten));
  }
  if (!reading_ && !creating_ && onward_.unsent.empty() && local_->queued() < kQueuedForRequests) {
    reading_ = true;
    call_->Read([step = Step(&WatchCall::OnRequest)](const grpc::ByteBuffer* bytes) {
      step(bytes != nullptr ? std::optional(*bytes) : std::nullopt);
    });
  }
  if (onward_.open && !onward_.reading && local_->queued() < kQueuedForMember) {
    onward_.reading = true;
    onward_.stream->Read(std::bind_front(Step(&WatchCall::OnAnswer), onward_number_));
  }
}

void WatchCall::OnWritten(bool ok) {
  writing_ = false;
  ok ? Pump() : OnGone();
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
    creating_ = {create, parts_.runtime.Now(),
                 parts_.copies.Holding(KeySpan::Of(create.key(), create.range_end()))};
    Create();
  } else if (request.has_cancel_request()) {
    Cancel(request.cancel_request().watch_id());
  } else if (request.has_holdfast_mark()) {
    local_->Mark(request.holdfast_mark());
    if (const auto it = onward_.members_id.find(request.holdfast_mark().watch_id());
        it != onward_.members_id.end()) {
      request.mutable_holdfast_mark()->set_watch_id(it->second);
      ToMember(request);
    }
  } else if (request.has_progress_request()) {
    local_->RequestProgress();
    if (!onward_.members_id.empty()) ToMember(request);
  }
  Pump();
}

// The agent responds itself even if a member serves the watch, so that the id is free for the next
// request.
void WatchCall::Cancel(int64_t id) {
  if (!onward_.members_id.contains(id)) return local_->Cancel(id);
  WatchResponse response;
  *response.mutable_header() = onward_.header;
  response.set_watch_id(id);
  response.set_canceled(true);
  local_->Push(std::move(response));
  CancelAtMember(id);
  DropOnwardIfIdle();
}

void WatchCall::End(const grpc::Status& status) {
  if (ended()) return;
  DropOnward();
  local_.reset();
  call_->Finish(status);
}

// --- Creating watches ---

void WatchCall::Create() {
  if (ended() || !creating_.has_value()) return;
  const WatchCreateRequest& request = creating_->request;
  if (request.watch_id() == kNoWatchId) {
    return RefuseCreate(absl::InvalidArgumentError("holdfast: watch ID -1 is not for watches"));
  }
  if (request.watch_id() != 0 && Has(request.watch_id())) {
    return RefuseCreate(
        absl::InvalidArgumentError("mvcc: duplicate watch ID provided on the WatchStream"));
  }
  if (creating_->copy == nullptr) return CreateAtMember();
  if (!call_->listener().by_token) return OnJudged(absl::OkStatus());
  const Wanted wanted = creating_->copy->Wants(KeySpan::Of(request.key(), request.range_end()));
  creating_->judged_incarnation = wanted.incarnation;
  parts_.readers.Judge(envelope_.token, {wanted}, Step(&WatchCall::OnJudged));
}

void WatchCall::OnJudged(const absl::Status& verdict) {
  if (ended() || !creating_.has_value()) return;
  if (absl::IsUnavailable(verdict)) {
    // Delay the failure, because some clients reconnect without a pause.
    return parts_.timers.After(kCreateAgainAfter,
                               std::bind_front(WeakStep(&WatchCall::End), server::ToGrpc(verdict)));
  }
  if (!verdict.ok()) return RefuseCreate(server::AsCancelReason(verdict));
  const Copy& copy = *creating_->copy;
  const bool early = local_->IsForMember(copy.topic(), creating_->request.start_revision()) &&
                     !local_->StartsAtOpening(copy.topic(), creating_->request);
  early && !copy.Shields() ? CreateAtMember() : CreateHere();
}

void WatchCall::CreateHere() {
  if (!creating_.has_value()) return;
  if (call_->listener().by_token &&
      creating_->copy->Wants({}).incarnation != creating_->judged_incarnation) {
    return Create();  // The mirror's data was replaced meanwhile.
  }
  const absl::Status status =
      AddToRing(creating_->copy, NewId(), creating_->request, /*moved=*/false);
  if (!status.ok()) return RefuseCreate(status);
  creating_.reset();
  Pump();
}

absl::Status WatchCall::AddToRing(Copy* copy, int64_t id, const WatchCreateRequest& request,
                                  bool moved) {
  copies_.insert(copy);
  if (request.progress_notify() && !std::exchange(notifying_, true)) {
    parts_.timers.After(parts_.config.progress_notify_interval,
                        WeakStep(&WatchCall::NotifyProgress));
  }
  return local_->Create(copy->topic(), id, request, moved);
}

void WatchCall::RefuseCreate(const absl::Status& why) {
  WatchResponse response;
  response.mutable_header();
  response.set_watch_id(kNoWatchId);
  response.set_created(true);
  response.set_canceled(true);
  response.set_cancel_reason(std::string(base::Message(why)));
  local_->Push(std::move(response));
  creating_.reset();
  Pump();
}

int64_t WatchCall::NewId() {
  if (creating_.has_value() && creating_->request.watch_id() != 0)
    return creating_->request.watch_id();
  while (Has(next_id_)) ++next_id_;
  return next_id_++;
}

// --- Watches that a member serves ---

void WatchCall::CreateAtMember() {
  if (!creating_.has_value()) return;
  creating_->at_member = true;
  if (onward_.stream == nullptr) {
    onward_.stream = MemberStream::Start(
        &parts_.members, envelope_, std::bind_front(Step(&WatchCall::OnOpened), onward_number_),
        std::bind_front(Step(&WatchCall::OnEnded), onward_number_));
    return;
  }
  WatchRequest request;
  *request.mutable_create_request() = creating_->request;
  request.mutable_create_request()->set_watch_id(0);
  ToMember(request);
}

void WatchCall::ToMember(const WatchRequest& request) {
  onward_.unsent.push_back(request);
  if (onward_.unsent.size() > 1) return;
  onward_.stream->Write(Encode(request), std::bind_front(Step(&WatchCall::OnSent), onward_number_));
}

// Later responses of the member for this watch are dropped, because its id is no longer mapped.
void WatchCall::CancelAtMember(int64_t id) {
  WatchRequest request;
  request.mutable_cancel_request()->set_watch_id(onward_.members_id[id]);
  onward_.callers_id.erase(onward_.members_id[id]);
  onward_.members_id.erase(id);
  onward_.early.erase(id);
  ToMember(request);
}

void WatchCall::OnOpened(uint64_t number) {
  if (!IsOnward(number)) return;
  onward_.open = true;
  CreateAtMember();
  Pump();
}

void WatchCall::OnSent(uint64_t number) {
  if (!IsOnward(number)) return;
  onward_.unsent.pop_front();
  if (!onward_.unsent.empty()) {
    onward_.stream->Write(Encode(onward_.unsent.front()),
                          std::bind_front(Step(&WatchCall::OnSent), number));
  }
  Pump();
}

void WatchCall::OnAnswer(uint64_t number, const grpc::ByteBuffer& bytes) {
  if (!IsOnward(number)) return;
  onward_.reading = false;
  WatchResponse response;
  if (!Decode(bytes, &response)) return End(server::ToGrpc(Unreadable()));
  onward_.header = response.header();
  if (response.created()) {
    OnCreated(std::move(response));
  } else if (response.watch_id() == kNoWatchId) {
    OnProgress(std::move(response));
  } else if (const auto it = onward_.callers_id.find(response.watch_id());
             it != onward_.callers_id.end()) {
    OnWatchAnswer(it->second, std::move(response));
  }
  DropOnwardIfIdle();
  Pump();
}

void WatchCall::OnWatchAnswer(int64_t id, WatchResponse response) {
  response.set_watch_id(id);
  const auto early = onward_.early.find(id);
  if (early == onward_.early.end() || response.canceled()) {
    if (response.canceled()) CancelAtMember(id);
    return local_->Push(std::move(response));
  }
  const bool had_events = response.events_size() > 0;
  const bool own_mark = response.holdfast_bookmark().nonce() == kOwnNonce;
  const std::optional<int64_t> from = CutAtRing(early->second, response);
  if (had_events ? response.events_size() > 0 : !own_mark) local_->Push(std::move(response));
  if (!from.has_value()) return;
  // Move the watch to the event buffer. At the member, it would receive updates that the guards
  // reject, and would stop working when the cluster is unreachable.
  Early moving = std::move(early->second);
  CancelAtMember(id);
  moving.request.set_start_revision(std::max(*from, moving.request.start_revision()));
  const absl::Status status = AddToRing(moving.copy, id, moving.request, /*moved=*/true);
  if (!status.ok()) End({grpc::StatusCode::UNAVAILABLE, std::string(status.message())});
}

std::optional<int64_t> WatchCall::CutAtRing(Early& early, WatchResponse& response) const {
  const auto of_ring = [&](int64_t revision) {
    return revision > early.last_event && !local_->IsForMember(early.copy->topic(), revision);
  };
  if (response.has_holdfast_bookmark()) {
    const int64_t next = response.holdfast_bookmark().delivered_revision() + 1;
    return of_ring(next) ? std::optional(next) : std::nullopt;
  }
  auto& events = *response.mutable_events();
  for (auto event = events.begin(); event != events.end(); ++event) {
    const int64_t revision = RevisionOf(*event);
    if (of_ring(revision)) {
      events.erase(event, events.end());
      response.set_fragment(false);
      response.mutable_header()->set_revision(revision - 1);
      return revision;
    }
    early.last_event = revision;
  }
  return std::nullopt;
}

void WatchCall::OnCreated(WatchResponse response) {
  if (!creating_.has_value() || !std::exchange(creating_->at_member, false)) {
    return End(server::ToGrpc(Unreadable()));
  }
  if (!response.canceled()) {
    const int64_t id = NewId();
    onward_.callers_id[response.watch_id()] = id;
    onward_.members_id[id] = response.watch_id();
    if (creating_->copy != nullptr) {
      onward_.early[id] = {creating_->request, creating_->copy};
      WatchRequest how_far;
      how_far.mutable_holdfast_mark()->set_watch_id(response.watch_id());
      how_far.mutable_holdfast_mark()->set_nonce(kOwnNonce);
      ToMember(how_far);
    }
    response.set_watch_id(id);
  } else if (creating_->copy != nullptr) {
    return CreateHere();  // The member denies a watch that the mirror allows.
  } else {
    response.set_watch_id(kNoWatchId);
    if (envelope_.identity == Identity::kAgent &&
        internal::AuthWordIn(response.cancel_reason()) == internal::AuthWord::kNoLogin) {
      return onward_.stream->LogInAgain(std::bind_front(Step(&WatchCall::OnLogin), response));
    }
  }
  local_->Push(std::move(response));
  creating_.reset();
}

void WatchCall::OnLogin(const WatchResponse& refusal, bool again) {
  if (ended()) return;
  if (again) return End(LoggedInAgain());
  local_->Push(refusal);
  creating_.reset();
  Pump();
}

// A member's progress notification covers only the watches that the member serves (Agent W5).
void WatchCall::OnProgress(WatchResponse response) {
  if (local_->empty()) return local_->Push(std::move(response));
  for (const auto& [id, members_id] : onward_.members_id) {
    response.set_watch_id(id);
    local_->Push(response);
  }
}

void WatchCall::OnEnded(uint64_t number, const Reply& reply) {
  if (!IsOnward(number)) return;
  const bool away = reply.status.error_code() == grpc::StatusCode::UNAVAILABLE;
  const bool had_watches = !onward_.members_id.empty();
  DropOnward();
  if (!had_watches && creating_.has_value() && creating_->at_member) {
    creating_->at_member = false;
    if (creating_->copy != nullptr) return CreateHere();  // Fall back to the buffer (Agent W3).
    // During an outage, a create request waits for a member (Agent W6).
    const bool patient =
        !wants_leader_ || parts_.runtime.Now() - creating_->since < CatchUp::kNoLeaderAfter;
    if (away && patient) return CreateLater();
  }
  // If a member ends a watch stream without an error, treat it as stopped anyway.
  grpc::Status status = reply.status.ok() ? server::ToGrpc(server::ErrStopped()) : reply.status;
  if (away && !reply.sent && wants_leader_) status = server::ToGrpc(server::ErrNoLeader());
  if (had_watches) return End(status);
  parts_.timers.After(kCreateAgainAfter, std::bind_front(WeakStep(&WatchCall::End), status));
}

void WatchCall::DropOnwardIfIdle() {
  if (onward_.members_id.empty() && !(creating_ && creating_->at_member)) DropOnward();
}

void WatchCall::DropOnward() {
  if (onward_.stream != nullptr) onward_.stream->Cancel();
  onward_ = {};
  ++onward_number_;
}

// --- Periodic checks ---

void WatchCall::Review() {
  if (ended()) return;
  const auto has_no_leader = [](Copy* copy) { return copy->catch_up().HasNoLeader(); };
  if (wants_leader_ && std::ranges::any_of(copies_, has_no_leader)) {
    return End(server::ToGrpc(server::ErrNoLeader()));
  }
  if (!call_->listener().by_token || local_->empty()) return OnReviewed(absl::OkStatus());
  std::vector<Wanted> wanted;
  for (const KeySpan& span : local_->Spans())
    wanted.push_back(parts_.copies.Holding(span)->Wants(span));
  parts_.readers.Judge(envelope_.token, std::move(wanted), Step(&WatchCall::OnReviewed));
}

// Ends the stream if a permission was revoked (Agent A2). The client resumes, and then learns which
// of its watches is rejected, and why.
void WatchCall::OnReviewed(const absl::Status& verdict) {
  if (!verdict.ok()) return End({grpc::StatusCode::UNAVAILABLE, std::string(verdict.message())});
  parts_.timers.After(kReviewEvery, WeakStep(&WatchCall::Review));
}

void WatchCall::NotifyProgress() {
  if (ended()) return;
  local_->NotifyProgress();
  parts_.timers.After(parts_.config.progress_notify_interval, WeakStep(&WatchCall::NotifyProgress));
  Pump();
}

}  // namespace

void ServeWatch(const Parts& parts, const std::shared_ptr<Call>& call) {
  const auto watch = std::make_shared<WatchCall>(parts, call);
  watch->Run([watch] { watch->Start(); });
}

}  // namespace holdfast::agent
