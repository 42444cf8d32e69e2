#include "agent/serve/reads.h"

#include <algorithm>
#include <string>
#include <utility>
#include <variant>
#include <vector>

#include <fmt/format.h>

#include "agent/common/messages.h"
#include "agent/mirror/local_read.h"
#include "agent/serve/forward.h"
#include "agent/serve/trailers.h"
#include "base/strings.h"
#include "base/user_text.h"
#include "client/common/claim.h"
#include "holdfast/error.h"
#include "wire/etcd/call_terms.h"
#include "wire/etcd/etcd_errors.h"

namespace holdfast::agent {
namespace {

using etcdserverpb::RangeRequest;
using etcdserverpb::RangeResponse;
using etcdserverpb::TxnRequest;
using Verdict = CatchUp::Verdict;

constexpr char kConsistencyKey[] = "holdfast-consistency";
constexpr size_t kStreamPartBytes = size_t{1} << 20;

void CountAndLabel(const AgentContext& agent, bool confirmed, const Freshness& fresh,
                   Metadata* trailers) {
  const bool held = fresh.superseded();
  ++(confirmed ? agent.reads.linearizable : held ? agent.reads.held : agent.reads.stale);
  const char* const weaker = fresh.trial() ? "trial" : held ? "held" : "stale";
  trailers->emplace_back(kConsistencyKey, confirmed ? "linearizable" : weaker);
}

// Collects the serializable ranges of a request, and finds whether any of its keys must never be
// served stale (Agent R3).
struct NeverStaleScan {
  const AgentMirrors& mirrors;
  std::vector<RangeRequest*> serializable = {};
  bool never_stale = false;

  void Add(RangeRequest* range) {
    never_stale |= mirrors.OverlapsNeverStale(KeySpan::Of(range->key(), range->range_end()));
    if (range->serializable()) serializable.push_back(range);
  }
  void Add(TxnRequest* txn) {
    for (const etcdserverpb::Compare& compare : txn->compare()) {
      never_stale |= mirrors.OverlapsNeverStale(KeySpan::Of(compare.key(), compare.range_end()));
    }
    for (auto* const branch : {txn->mutable_success(), txn->mutable_failure()}) {
      for (etcdserverpb::RequestOp& op : *branch) {
        if (op.has_request_txn()) Add(op.mutable_request_txn());
        if (op.has_request_range()) Add(op.mutable_request_range());
      }
    }
  }
};

// One read in progress. Each step is the continuation of the previous one, so no two run
// concurrently.
class ReadCall : public std::enable_shared_from_this<ReadCall> {
 public:
  ReadCall(const AgentContext& agent, std::shared_ptr<Call> call, const grpc::ByteBuffer& bytes,
           std::variant<RangeRequest, TxnRequest> request, bool streamed)
      : agent_(agent),
        call_(std::move(call)),
        bytes_(bytes),
        request_(std::move(request)),
        streamed_(streamed) {}

  void Start();

 private:
  // Checks that the caller may read this data, and then calls Begin.
  void Authorize(KeyAccess access);
  void Begin();
  void OnCatchUpDone(Verdict verdict);
  // Handles a read that the cluster has not confirmed. A strict prefix fails with `if_strict`, and
  // any other is served from the mirror.
  void ServeUnconfirmed(const absl::Status& if_strict);
  // If `or_mirror` is true, the read may fall back to the mirror when forwarding fails.
  void ForwardToMember(bool or_mirror);
  void RespondFromMirror(bool confirmed);
  // `now` is the mirror's current freshness, whose revision may be later than that of `version`.
  void Respond(Read<MirrorSnapshot> version, const Freshness& now, bool confirmed);
  absl::Status Evaluate(LocalRead& read, const Read<MirrorSnapshot>& version, int64_t newest);
  absl::Status CheckReadOptions(const Freshness& fresh) const;
  absl::Status NoDataError() const;
  void SendPart();

  // Once the cluster has confirmed the data, only its own deletions end a key.
  Result<MirrorSnapshot> Snapshot(bool confirmed = false) const {
    using Lifetimes = internal::MirrorReader::Lifetimes;
    return mirror_->impl().SnapshotFor(keys_.begin, keys_.end,
                                       confirmed ? Lifetimes::kIgnore : Lifetimes::kApply);
  }
  bool strict() const { return mirror_->settings().strict && !plan_.serializable; }
  bool is_workers_kv_read() const { return call_->context().Metadata(kWorkersKvKey).has_value(); }
  // Returns how long to wait for the cluster. It is always finite, because an infinite timeout is
  // reserved for strict prefixes.
  absl::Duration CatchUpTimeout() const {
    return std::min(call_->context().TimeLeft() / 2, absl::Hours(1));
  }

  const AgentContext& agent_;
  const std::shared_ptr<Call> call_;
  grpc::ByteBuffer bytes_;
  std::variant<RangeRequest, TxnRequest> request_;
  const bool streamed_;
  const base::ClockSample arrival_ = agent_.runtime.Sample();
  ReadPlan plan_;
  KeySpan keys_;  // Encloses all spans of the plan.
  AgentMirror* mirror_ = nullptr;
  uint64_t authorized_incarnation_ = 0;
  server::ReadTerms read_options_;
  grpc::ByteBuffer response_;
  // The state of a RangeStream: the content of its last message, and what remains to be sent. It
  // does not hold on to the version, because the caller may never read.
  struct Rest {
    RangeResponse end;
    KeySpan keys;
    int64_t records = 0;
    uint64_t incarnation = 0;
    int64_t revision = 0;
  };
  std::optional<Rest> rest_;
  Metadata trailers_;
};

void ReadCall::Start() {
  auto plan = std::visit([](const auto& request) { return PlanRead(request); }, request_);
  // A stream cannot be sorted. Forward the request, so that a member produces the error.
  if (streamed_ && std::get<RangeRequest>(request_).sort_order() == RangeRequest::DESCEND)
    plan.reset();
  if (plan.has_value()) {
    plan_ = *std::move(plan);
    keys_ = plan_.spans.front();
    for (const KeySpan& span : plan_.spans) keys_ = keys_.ExtendedBy(span);
    mirror_ = agent_.mirrors.Containing(keys_);
  }
  if (mirror_ == nullptr) {
    std::visit(
        [this](auto& request) {
          NeverStaleScan scan = {agent_.mirrors};
          scan.Add(&request);
          if (!scan.never_stale || scan.serializable.empty()) return;
          for (RangeRequest* const range : scan.serializable) range->set_serializable(false);
          bytes_ = Encode(request);
        },
        request_);
    return ForwardToMember(/*or_mirror=*/false);
  }
  const absl::StatusOr<server::ReadTerms> read_options = server::ParseReadTerms(call_->context());
  if (!read_options.ok()) return call_->Reject(read_options.status());
  read_options_ = *read_options;
  if (!call_->listener().by_token) return Begin();
  Authorize(mirror_->AccessTo({}));
}

void ReadCall::Authorize(KeyAccess access) {
  authorized_incarnation_ = access.incarnation;
  std::vector<KeyAccess> all;
  for (const KeySpan& span : plan_.spans) {
    access.keys = span;
    all.push_back(access);
  }
  agent_.authorizer.Authorize(TokenOf(call_->context()), std::move(all),
                              [self = shared_from_this()](const absl::Status& verdict) {
                                verdict.ok() ? self->Begin() : self->call_->Reject(verdict);
                              });
}

void ReadCall::Begin() {
  const Result<MirrorSnapshot> now = Snapshot();
  if (plan_.revision != 0) {
    if (!now.ok()) return ForwardToMember(/*or_mirror=*/false);
    const auto newest = static_cast<int64_t>(now->fresh.revision());
    const auto version =
        plan_.revision == newest ? *now : mirror_->FindVersion(now->incarnation, plan_.revision);
    return version ? Respond(*version, now->fresh, /*confirmed=*/false)
                   : ForwardToMember(/*or_mirror=*/false);
  }
  const bool has_rejected_update =
      now.ok() && now->fresh.superseded() && now->fresh.source() != Source::kOverride;
  if (has_rejected_update) {
    if (is_workers_kv_read() && mirror_->ServesDeletedKeyIn(keys_)) {
      if (!mirror_->settings().validates()) return ForwardToMember(/*or_mirror=*/false);
      return call_->Reject(absl::UnavailableError(fmt::format(
          "holdfast: a deletion is waiting behind an update of {} that this agent has rejected",
          base::EscapeForMessage(mirror_->prefix()))));
    }
  }
  if (absl::IsDataLoss(now.status()) && !mirror_->ForbidsForwarding())
    return ForwardToMember(/*or_mirror=*/true);
  if (plan_.serializable && now.ok() && CheckReadOptions(now->fresh).ok() &&
      (!has_rejected_update || mirror_->ForbidsForwarding())) {
    return Respond(*now, now->fresh, /*confirmed=*/false);
  }
  // A serializable read waits too, if the mirror satisfies it only after a confirmation from the
  // cluster.
  mirror_->catch_up().AwaitCurrent(
      strict() ? absl::InfiniteDuration() : CatchUpTimeout(),
      [self = shared_from_this()](Verdict v) { self->OnCatchUpDone(v); });
}

void ReadCall::OnCatchUpDone(Verdict verdict) {
  if (call_->cancelled()) return call_->Finish(grpc::Status::CANCELLED);
  if (verdict == Verdict::kCurrent) return RespondFromMirror(/*confirmed=*/true);
  if (verdict == Verdict::kNoQuorum) {
    if (server::WantsLeader(call_->context())) return call_->Reject(server::ErrNoLeader());
    return ServeUnconfirmed(server::ErrNoLeader());
  }
  // The cluster is up, and may have a logout that a mirror over its size limit lacks.
  const bool needs_store = is_workers_kv_read() && mirror_->impl().fresh().superseded();
  if (!mirror_->ForbidsForwarding())
    return ForwardToMember(/*or_mirror=*/!strict() && !needs_store);
  const absl::Status not_accepted = absl::UnavailableError(
      fmt::format("holdfast: the store has newer data for {}, which this agent has not accepted",
                  base::EscapeForMessage(mirror_->prefix())));
  // The caller has asked not to get stale data. Serving the previous data after a rejection is
  // allowed, because that is the purpose of the check.
  if (server::WantsLeader(call_->context()) && !mirror_->impl().fresh().superseded()) {
    return call_->Reject(not_accepted);
  }
  ServeUnconfirmed(not_accepted);
}

void ReadCall::ServeUnconfirmed(const absl::Status& if_strict) {
  if (strict()) return call_->Reject(if_strict);
  // Workers KV promises no linearizable reads.
  if (plan_.serializable || is_workers_kv_read() || !mirror_->LacksWriteTo(plan_.spans))
    return RespondFromMirror(/*confirmed=*/false);
  call_->Reject(absl::UnavailableError(fmt::format(
      "holdfast: these keys were written through this agent, but its mirror of {} does not serve "
      "that write: `holdfastctl clients` shows why, and a serializable read returns the older data",
      base::EscapeForMessage(mirror_->prefix()))));
}

void ReadCall::ForwardToMember(bool or_mirror) {
  Envelope envelope = call_->ToEnvelope(agent_.runtime);
  OnReply then = [self = shared_from_this(), or_mirror](const Reply& reply) {
    // `etcdctl endpoint health` reads this key, and takes no other denial as a sign of health.
    if (const auto* const range = std::get_if<RangeRequest>(&self->request_);
        range != nullptr && range->key() == "health" &&
        reply.status.error_message() == server::ErrUserEmpty().message())
      return self->call_->Reject(server::ErrPermissionDenied());
    if (reply.status.ok() || !or_mirror || self->call_->cancelled())
      return Relay(*self->call_, reply);
    const bool has_data = !absl::IsDataLoss(self->Snapshot().status());
    const bool wants_leader = server::WantsLeader(self->call_->context());
    if (reply.sent && (!has_data || wants_leader)) return Relay(*self->call_, reply);
    if (!has_data) return self->call_->Reject(self->NoDataError());
    if (wants_leader) return self->call_->Reject(server::ErrNoLeader());
    self->ServeUnconfirmed(server::ErrNoLeader());
  };
  if (streamed_) {
    return ForwardStream(agent_, call_, std::move(envelope),
                         {.request = bytes_, .failed_early = std::move(then)});
  }
  if (or_mirror && Snapshot().ok())
    envelope.deadline = agent_.runtime.Now() + std::min(CatchUpTimeout(), CatchUp::kQueryTimeMax);
  ForwardUnary(agent_, call_, std::move(envelope), bytes_, std::move(then));
}

void ReadCall::RespondFromMirror(bool confirmed) {
  const Result<MirrorSnapshot> now = Snapshot(confirmed);
  if (now.ok()) return Respond(*now, now->fresh, confirmed);
  // The cluster is reachable again, but the mirror has not noticed that yet.
  if (confirmed && !mirror_->ForbidsForwarding()) return ForwardToMember(/*or_mirror=*/true);
  if (absl::IsDataLoss(now.status())) return call_->Reject(NoDataError());
  call_->Reject({now.status().code(), fmt::format("holdfast: {}", base::Message(now.status()))},
                FreshnessTrailers(agent_, BestAvailable(now.status()).value_or(Freshness()), 0));
}

absl::Status ReadCall::NoDataError() const {
  const MirrorStatus status = mirror_->impl().status();
  // The reason for a rejection may quote any value of the prefix.
  const bool refused = status.refused_revision != 0 && !call_->listener().by_token;
  const absl::Status& why = refused ? status.refused_why : status.denied;
  return absl::UnavailableError(fmt::format("holdfast: no data for {} yet{}{}",
                                            base::EscapeForMessage(mirror_->prefix()),
                                            why.ok() ? "" : ": ", base::Message(why)));
}

absl::Status ReadCall::CheckReadOptions(const Freshness& fresh) const {
  if (std::cmp_less(fresh.revision(), read_options_.min_revision)) {
    return server::Behind(static_cast<int64_t>(fresh.revision()), read_options_.min_revision);
  }
  if (!read_options_.max_age.has_value() || fresh.Within(*read_options_.max_age))
    return absl::OkStatus();
  const bool proven = fresh.proof() == Proof::kProven;
  return server::TooStale(proven ? std::optional(fresh.MaxAge()) : std::nullopt,
                          *read_options_.max_age);
}

absl::Status ReadCall::Evaluate(LocalRead& read, const Read<MirrorSnapshot>& version,
                                int64_t newest) {
  etcdserverpb::ResponseHeader header;
  header.set_cluster_id(mirror_->position().origin.store.cluster_id);
  header.set_revision(newest);
  if (const auto* const txn = std::get_if<TxnRequest>(&request_)) {
    etcdserverpb::TxnResponse response;
    absl::Status status = read.Evaluate(*txn, &response);
    *response.mutable_header() = header;
    response_ = Encode(response);
    return status;
  }
  RangeRequest range = std::get<RangeRequest>(request_);
  const int64_t limit = range.count_only() ? 0 : range.limit() > 0 ? range.limit() : INT64_MAX;
  if (streamed_) range.set_count_only(true);
  RangeResponse response;
  absl::Status status = read.Evaluate(range, &response);
  *response.mutable_header() = header;
  const auto revision = static_cast<int64_t>(version.fresh.revision());
  // Do not extend the life of a past version, because it keeps its records in memory after they
  // were replaced.
  if ((response.more() || streamed_) && revision == newest) mirror_->RetainVersion(version);
  if (streamed_) {
    response.set_more(limit > 0 && response.count() > limit);
    rest_ = {response, keys_, std::min(limit, response.count()), version.incarnation, revision};
  } else {
    response_ = Encode(response);
  }
  return status;
}

void ReadCall::Respond(Read<MirrorSnapshot> version, const Freshness& now, bool confirmed) {
  if (call_->listener().by_token && version.incarnation != 0 &&
      version.incarnation != authorized_incarnation_) {
    return Authorize({{}, version.incarnation});  // The mirror's data was replaced meanwhile.
  }
  const auto newest = static_cast<int64_t>(now.revision());
  const bool past = std::cmp_not_equal(version.fresh.revision(), newest);
  const Source source = version.fresh.source();
  // A caller that requires a leader gets the committed data, and not a trial (Rollout S6).
  if (confirmed && version.fresh.trial() && server::WantsLeader(call_->context())) {
    return ForwardToMember(/*or_mirror=*/false);
  }
  confirmed =
      confirmed && !version.fresh.trial() && (source == Source::kMirror || source == Source::kDisk);
  if (confirmed) {
    // The revision query was sent after the read arrived, so the data is current as of the arrival
    // (Freshness 5).
    internal::Claim claim = internal::FreshnessAccess::ToClaim(version.fresh);
    claim.at = arrival_;
    claim.extra = absl::ZeroDuration();
    claim.proof = Proof::kProven;
    const internal::Dispatcher& dispatcher = agent_.engine.dispatcher();
    version.fresh =
        internal::FreshnessAccess::Make(claim, dispatcher.clock(), dispatcher.max_clock_slow());
    read_options_.max_age.reset();  // The data is as recent as the request itself.
  }
  if (past && read_options_.max_age.has_value()) return call_->Reject(server::PastHasNoAge());
  const Freshness reported =
      past ? internal::OfPastRevision(version.fresh, plan_.revision) : version.fresh;

  LocalRead read(version.value, newest);
  absl::Status status = past ? absl::OkStatus() : CheckReadOptions(reported);
  if (status.ok()) status = Evaluate(read, version, newest);
  trailers_ = FreshnessTrailers(agent_, reported, version.incarnation);
  if (!status.ok()) return call_->Reject(status, trailers_);
  CountAndLabel(agent_, confirmed, version.fresh, &trailers_);
  streamed_ ? SendPart() : call_->Respond(response_, trailers_);
}

// Sends the next message of a RangeStream. Merged together, the messages form the response. The
// last one has `header`, `more` and `count`.
void ReadCall::SendPart() {
  if (!rest_.has_value()) return;
  Rest& rest = *rest_;
  const auto version = mirror_->FindVersion(rest.incarnation, rest.revision);
  if (!version.has_value()) {
    return call_->Reject(
        absl::UnavailableError("holdfast: the client read the stream too slowly, and its snapshot "
                               "is no longer available: read again"));
  }
  etcdserverpb::RangeStreamResponse part;
  RangeResponse& records = *part.mutable_range_response();
  const bool keys_only = std::get<RangeRequest>(request_).keys_only();
  size_t bytes = 0;
  version->value.ScanFrom(rest.keys.begin, [&](const EntryView& record) {
    bytes += sizeof(mvccpb::KeyValue) + record.key.size() + record.metadata.size() +
             (keys_only ? 0 : record.value.size());
    if (rest.records == 0 || !rest.keys.Contains(record.key)) return false;
    if (bytes > kStreamPartBytes && records.kvs_size() > 0) return false;
    FillKeyValue(record, records.add_kvs(), keys_only);
    --rest.records;
    return true;
  });
  if (rest.records == 0 || records.kvs_size() == 0) {
    records.MergeFrom(rest.end);
    return call_->Respond(Encode(part), trailers_);
  }
  rest.keys.begin = records.kvs().rbegin()->key() + '\0';
  call_->Write(Encode(part), [self = shared_from_this()](bool ok) {
    ok ? self->SendPart() : self->call_->Finish(grpc::Status::CANCELLED);
  });
}

void StartRange(const AgentContext& agent, const std::shared_ptr<Call>& call,
                const grpc::ByteBuffer& bytes, bool streamed) {
  RangeRequest request;
  if (const absl::Status bad = DecodeRequest(bytes, &request); !bad.ok()) return call->Reject(bad);
  std::make_shared<ReadCall>(agent, call, bytes, std::move(request), streamed)->Start();
}

}  // namespace

void ServeRange(const AgentContext& agent, const std::shared_ptr<Call>& call,
                const grpc::ByteBuffer& bytes) {
  StartRange(agent, call, bytes, /*streamed=*/false);
}

std::optional<Reply> TryGetFromMirror(const AgentContext& agent, const grpc::ByteBuffer& bytes) {
  RangeRequest request;
  if (!Decode(bytes, &request) || !request.range_end().empty()) return std::nullopt;
  const std::optional<ReadPlan> plan = PlanRead(request);
  if (!plan.has_value() || !plan->serializable || plan->revision != 0) return std::nullopt;
  const KeySpan& key = plan->spans.front();
  AgentMirror* const mirror = agent.mirrors.Containing(key);
  if (mirror == nullptr) return std::nullopt;
  const Result<MirrorSnapshot> now = mirror->impl().SnapshotFor(key.begin, key.end);
  if (!now.ok() || now->fresh.superseded()) return std::nullopt;
  LocalRead read(now->value, static_cast<int64_t>(now->fresh.revision()));
  RangeResponse response;
  if (!read.Evaluate(request, &response).ok()) return std::nullopt;
  Reply reply = {.status = {},
                 .body = Encode(response),
                 .trailers = FreshnessTrailers(agent, now->fresh, now->incarnation)};
  CountAndLabel(agent, /*confirmed=*/false, now->fresh, &reply.trailers);
  return reply;
}

void ServeRangeStream(const AgentContext& agent, const std::shared_ptr<Call>& call,
                      const grpc::ByteBuffer& bytes) {
  StartRange(agent, call, bytes, /*streamed=*/true);
}

void ServeReadOnlyTxn(const AgentContext& agent, const std::shared_ptr<Call>& call,
                      const grpc::ByteBuffer& bytes, TxnRequest request) {
  call->SetReadOnly();
  std::make_shared<ReadCall>(agent, call, bytes, std::move(request), /*streamed=*/false)->Start();
}

}  // namespace holdfast::agent
