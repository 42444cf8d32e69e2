#include "agent/serve/reads.h"

#include <algorithm>
#include <string>
#include <utility>
#include <variant>
#include <vector>

#include <fmt/format.h>

#include "agent/copy/local_read.h"
#include "agent/messages.h"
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

void CountAndLabel(const Parts& parts, bool confirmed, const Freshness& fresh, Metadata* marks) {
  const bool held = fresh.superseded();
  ++(confirmed ? parts.reads.linearizable : held ? parts.reads.held : parts.reads.stale);
  const char* const weaker = fresh.trial() ? "trial" : held ? "held" : "stale";
  marks->emplace_back(kConsistencyKey, confirmed ? "linearizable" : weaker);
}

// Collects the serializable ranges of a request, and finds whether any of its keys must never be
// served stale (Agent R3).
struct StalenessSurvey {
  const Copies& copies;
  std::vector<RangeRequest*> serializable = {};
  bool never_stale = false;

  void Add(RangeRequest* range) {
    never_stale |= copies.NeverStale(KeySpan::Of(range->key(), range->range_end()));
    if (range->serializable()) serializable.push_back(range);
  }
  void Add(TxnRequest* txn) {
    for (const etcdserverpb::Compare& compare : txn->compare()) {
      never_stale |= copies.NeverStale(KeySpan::Of(compare.key(), compare.range_end()));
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
class Reading : public std::enable_shared_from_this<Reading> {
 public:
  Reading(const Parts& parts, std::shared_ptr<Call> call, const grpc::ByteBuffer& bytes,
          std::variant<RangeRequest, TxnRequest> request, bool in_parts)
      : parts_(parts),
        call_(std::move(call)),
        bytes_(bytes),
        request_(std::move(request)),
        in_parts_(in_parts) {}

  void Start();

 private:
  // Checks that the caller may read this data, and then calls Begin.
  void Judge(Wanted wanted);
  void Begin();
  void OnVerdict(Verdict verdict);
  // Handles a read that the cluster has not confirmed. A strict prefix fails with `if_strict`, and
  // any other is served from the mirror.
  void WithoutStore(const absl::Status& if_strict);
  // If `or_mirror` is true, the read may fall back to the mirror when forwarding fails.
  void AskMember(bool or_copy);
  void AnswerFromCopy(bool confirmed);
  // `now` is the mirror's current freshness, whose revision may be later than that of `version`.
  void Answer(Read<MirrorSnapshot> version, const Freshness& now, bool confirmed);
  absl::Status Evaluate(LocalRead& read, const Read<MirrorSnapshot>& version, int64_t newest);
  absl::Status CheckTerms(const Freshness& fresh) const;
  absl::Status NothingKnown() const;
  void SendPart();

  Result<MirrorSnapshot> Look() const {
    return copy_->mirror().SnapshotFor(keys_.begin, keys_.end);
  }
  bool strict() const { return copy_->terms().strict && !plan_.serializable; }
  bool is_of_workers_kv() const { return call_->context().Metadata(kWorkersKvKey).has_value(); }
  // Returns how long to wait for the cluster. It is always finite, because an infinite timeout is
  // reserved for strict prefixes.
  absl::Duration Patience() const {
    return std::min(call_->context().TimeLeft() / 2, absl::Hours(1));
  }

  const Parts& parts_;
  const std::shared_ptr<Call> call_;
  grpc::ByteBuffer bytes_;
  std::variant<RangeRequest, TxnRequest> request_;
  const bool in_parts_;
  const base::ClockSample arrival_ = parts_.runtime.Sample();
  ReadPlan plan_;
  KeySpan keys_;  // Encloses all spans of the plan.
  Copy* copy_ = nullptr;
  uint64_t judged_incarnation_ = 0;
  server::ReadTerms terms_;
  grpc::ByteBuffer answer_;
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
  Metadata marks_;
};

void Reading::Start() {
  auto plan = std::visit([](const auto& request) { return PlanOf(request); }, request_);
  // A stream cannot be sorted. Forward the request, so that a member produces the error.
  if (in_parts_ && std::get<RangeRequest>(request_).sort_order() == RangeRequest::DESCEND)
    plan.reset();
  if (plan.has_value()) {
    plan_ = *std::move(plan);
    keys_ = plan_.spans.front();
    for (const KeySpan& span : plan_.spans) keys_ = keys_.With(span);
    copy_ = parts_.copies.Holding(keys_);
  }
  if (copy_ == nullptr) {
    std::visit(
        [this](auto& request) {
          StalenessSurvey survey = {parts_.copies};
          survey.Add(&request);
          if (!survey.never_stale || survey.serializable.empty()) return;
          for (RangeRequest* const range : survey.serializable) range->set_serializable(false);
          bytes_ = Encode(request);
        },
        request_);
    return AskMember(/*or_copy=*/false);
  }
  const absl::StatusOr<server::ReadTerms> terms = server::ParseReadTerms(call_->context());
  if (!terms.ok()) return call_->Refuse(terms.status());
  terms_ = *terms;
  if (!call_->listener().by_token) return Begin();
  Judge(copy_->Wants({}));
}

void Reading::Judge(Wanted wanted) {
  judged_incarnation_ = wanted.incarnation;
  std::vector<Wanted> all;
  for (const KeySpan& span : plan_.spans) {
    wanted.keys = span;
    all.push_back(wanted);
  }
  parts_.readers.Judge(TokenOf(call_->context()), std::move(all),
                       [self = shared_from_this()](const absl::Status& verdict) {
                         verdict.ok() ? self->Begin() : self->call_->Refuse(verdict);
                       });
}

void Reading::Begin() {
  const Result<MirrorSnapshot> now = Look();
  if (plan_.revision != 0) {
    if (!now.ok()) return AskMember(/*or_copy=*/false);
    const auto newest = static_cast<int64_t>(now->fresh.revision());
    const auto version =
        plan_.revision == newest ? *now : copy_->Kept(now->incarnation, plan_.revision);
    return version ? Answer(*version, now->fresh, /*confirmed=*/false)
                   : AskMember(/*or_copy=*/false);
  }
  const bool is_held =
      now.ok() && now->fresh.superseded() && now->fresh.source() != Source::kOverride;
  if (is_held) {
    if (is_of_workers_kv() && copy_->HoldsBackDeletionIn(keys_)) {
      if (!copy_->terms().validates()) return AskMember(/*or_copy=*/false);
      return call_->Refuse(absl::UnavailableError(fmt::format(
          "holdfast: a deletion is waiting behind an update of {} that this agent has rejected",
          base::Legible(copy_->prefix()))));
    }
  }
  if (absl::IsDataLoss(now.status()) && !copy_->Shields()) return AskMember(/*or_copy=*/true);
  if (plan_.serializable && now.ok() && CheckTerms(now->fresh).ok() &&
      (!is_held || copy_->Shields())) {
    return Answer(*now, now->fresh, /*confirmed=*/false);
  }
  // A serializable read waits too, if the mirror satisfies it only after a confirmation from the
  // cluster.
  copy_->catch_up().AwaitCurrent(strict() ? absl::InfiniteDuration() : Patience(),
                                 [self = shared_from_this()](Verdict v) { self->OnVerdict(v); });
}

void Reading::OnVerdict(Verdict verdict) {
  if (call_->gone()) return call_->Finish(grpc::Status::CANCELLED);
  if (verdict == Verdict::kCurrent) return AnswerFromCopy(/*confirmed=*/true);
  if (verdict == Verdict::kNoQuorum) {
    if (server::WantsLeader(call_->context())) return call_->Refuse(server::ErrNoLeader());
    return WithoutStore(server::ErrNoLeader());
  }
  // The cluster is up, and may have a logout that a mirror over its size limit lacks.
  const bool needs_store = is_of_workers_kv() && copy_->mirror().fresh().superseded();
  if (!copy_->Shields()) return AskMember(/*or_copy=*/!strict() && !needs_store);
  const absl::Status held_back = absl::UnavailableError(
      fmt::format("holdfast: the store has newer data for {}, which this agent has not accepted",
                  base::Legible(copy_->prefix())));
  // The caller has asked not to get stale data. Serving the previous data after a rejection is
  // allowed, because that is the purpose of the check.
  if (server::WantsLeader(call_->context()) && !copy_->mirror().fresh().superseded()) {
    return call_->Refuse(held_back);
  }
  WithoutStore(held_back);
}

void Reading::WithoutStore(const absl::Status& if_strict) {
  strict() ? call_->Refuse(if_strict) : AnswerFromCopy(/*confirmed=*/false);
}

void Reading::AskMember(bool or_copy) {
  Envelope envelope = call_->ToEnvelope(parts_.runtime);
  OnReply then = [self = shared_from_this(), or_copy](const Reply& reply) {
    if (reply.status.ok() || !or_copy || self->call_->gone()) return Relay(*self->call_, reply);
    const bool has_copy = !absl::IsDataLoss(self->Look().status());
    const bool wants_leader = server::WantsLeader(self->call_->context());
    if (reply.sent && (!has_copy || wants_leader)) return Relay(*self->call_, reply);
    if (!has_copy) return self->call_->Refuse(self->NothingKnown());
    if (wants_leader) return self->call_->Refuse(server::ErrNoLeader());
    self->WithoutStore(server::ErrNoLeader());
  };
  if (in_parts_) {
    return PassOnStream(parts_, call_, std::move(envelope),
                        {.request = bytes_, .failed_early = std::move(then)});
  }
  if (or_copy && Look().ok())
    envelope.deadline = parts_.runtime.Now() + std::min(Patience(), CatchUp::kQuestionTimeMax);
  PassOn(parts_, call_, std::move(envelope), bytes_, std::move(then));
}

void Reading::AnswerFromCopy(bool confirmed) {
  const Result<MirrorSnapshot> now = Look();
  if (now.ok()) return Answer(*now, now->fresh, confirmed);
  // The cluster is reachable again, but the mirror has not noticed that yet.
  if (confirmed && !copy_->Shields()) return AskMember(/*or_copy=*/true);
  if (absl::IsDataLoss(now.status())) return call_->Refuse(NothingKnown());
  call_->Refuse({now.status().code(), fmt::format("holdfast: {}", base::Message(now.status()))},
                MarksOf(parts_, BestAvailable(now.status()).value_or(Freshness()), 0));
}

absl::Status Reading::NothingKnown() const {
  const MirrorStatus status = copy_->mirror().status();
  // The reason for a rejection may quote any value of the prefix.
  const bool refused = status.refused_revision != 0 && !call_->listener().by_token;
  const absl::Status& why = refused ? status.refused_why : status.denied;
  return absl::UnavailableError(fmt::format("holdfast: no data for {} yet{}{}",
                                            base::Legible(copy_->prefix()), why.ok() ? "" : ": ",
                                            base::Message(why)));
}

absl::Status Reading::CheckTerms(const Freshness& fresh) const {
  if (std::cmp_less(fresh.revision(), terms_.min_revision)) {
    return server::Behind(static_cast<int64_t>(fresh.revision()), terms_.min_revision);
  }
  if (!terms_.max_age.has_value() || fresh.Within(*terms_.max_age)) return absl::OkStatus();
  const bool proven = fresh.proof() == Proof::kProven;
  return server::TooStale(proven ? std::optional(fresh.MaxAge()) : std::nullopt, *terms_.max_age);
}

absl::Status Reading::Evaluate(LocalRead& read, const Read<MirrorSnapshot>& version,
                               int64_t newest) {
  etcdserverpb::ResponseHeader header;
  header.set_cluster_id(copy_->position().origin.store.cluster_id);
  header.set_revision(newest);
  if (const auto* const txn = std::get_if<TxnRequest>(&request_)) {
    etcdserverpb::TxnResponse response;
    absl::Status status = read.Answer(*txn, &response);
    *response.mutable_header() = header;
    answer_ = Encode(response);
    return status;
  }
  RangeRequest range = std::get<RangeRequest>(request_);
  const int64_t limit = range.count_only() ? 0 : range.limit() > 0 ? range.limit() : INT64_MAX;
  if (in_parts_) range.set_count_only(true);
  RangeResponse response;
  absl::Status status = read.Answer(range, &response);
  *response.mutable_header() = header;
  const auto revision = static_cast<int64_t>(version.fresh.revision());
  // Do not extend the life of a past version, because it keeps all data in memory that was replaced
  // after it.
  if ((response.more() || in_parts_) && revision == newest) copy_->Keep(version);
  if (in_parts_) {
    response.set_more(limit > 0 && response.count() > limit);
    rest_ = {response, keys_, std::min(limit, response.count()), version.incarnation, revision};
  } else {
    answer_ = Encode(response);
  }
  return status;
}

void Reading::Answer(Read<MirrorSnapshot> version, const Freshness& now, bool confirmed) {
  if (call_->listener().by_token && version.incarnation != 0 &&
      version.incarnation != judged_incarnation_) {
    return Judge({{}, version.incarnation});  // The mirror's data was replaced meanwhile.
  }
  const auto newest = static_cast<int64_t>(now.revision());
  const bool past = std::cmp_not_equal(version.fresh.revision(), newest);
  const Source source = version.fresh.source();
  // A caller that requires a leader gets the committed data, and not a trial (Rollout S6).
  if (confirmed && version.fresh.trial() && server::WantsLeader(call_->context())) {
    return AskMember(/*or_copy=*/false);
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
    const internal::Dispatcher& dispatcher = parts_.engine.dispatcher();
    version.fresh =
        internal::FreshnessAccess::Make(claim, dispatcher.clock(), dispatcher.max_clock_slow());
    terms_.max_age.reset();  // The data is as recent as the request itself.
  }
  if (past && terms_.max_age.has_value()) return call_->Refuse(server::PastHasNoAge());
  const Freshness told =
      past ? internal::OfPastRevision(version.fresh, plan_.revision) : version.fresh;

  LocalRead read(version.value, newest);
  absl::Status status = past ? absl::OkStatus() : CheckTerms(told);
  if (status.ok()) status = Evaluate(read, version, newest);
  // A lease expires only with a quorum, so an old mirror would show expired keys forever (Agent
  // R3).
  if (status.ok() && !read.leased_key().empty() && !copy_->terms().keep_leased && !confirmed &&
      !now.Within(kFreshWithin)) {
    status = absl::FailedPreconditionError(fmt::format(
        "holdfast: \"{}\" has a lease, which may have expired: leased keys are served only from "
        "data that is proven to be at most {} old, or with \"leased\": \"keep\"",
        base::Printable(read.leased_key()), absl::FormatDuration(kFreshWithin)));
  }
  marks_ = MarksOf(parts_, told, version.incarnation);
  if (!status.ok()) return call_->Refuse(status, marks_);
  CountAndLabel(parts_, confirmed, version.fresh, &marks_);
  in_parts_ ? SendPart() : call_->Answer(answer_, marks_);
}

// Sends the next message of a RangeStream. Merged together, the messages form the response. The
// last one has `header`, `more` and `count`.
void Reading::SendPart() {
  if (!rest_.has_value()) return;
  Rest& rest = *rest_;
  const auto version = copy_->Kept(rest.incarnation, rest.revision);
  if (!version.has_value()) {
    return call_->Refuse(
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
    return call_->Answer(Encode(part), marks_);
  }
  rest.keys.begin = records.kvs().rbegin()->key() + '\0';
  call_->Write(Encode(part), [self = shared_from_this()](bool ok) {
    ok ? self->SendPart() : self->call_->Finish(grpc::Status::CANCELLED);
  });
}

void StartRange(const Parts& parts, const std::shared_ptr<Call>& call,
                const grpc::ByteBuffer& bytes, bool in_parts) {
  RangeRequest request;
  if (const absl::Status bad = DecodeRequest(bytes, &request); !bad.ok()) return call->Refuse(bad);
  std::make_shared<Reading>(parts, call, bytes, std::move(request), in_parts)->Start();
}

}  // namespace

void ServeRange(const Parts& parts, const std::shared_ptr<Call>& call,
                const grpc::ByteBuffer& bytes) {
  StartRange(parts, call, bytes, /*in_parts=*/false);
}

std::optional<Reply> GetAtOnce(const Parts& parts, const grpc::ByteBuffer& bytes) {
  RangeRequest request;
  if (!Decode(bytes, &request) || !request.range_end().empty()) return std::nullopt;
  const std::optional<ReadPlan> plan = PlanOf(request);
  if (!plan.has_value() || !plan->serializable || plan->revision != 0) return std::nullopt;
  const KeySpan& key = plan->spans.front();
  Copy* const copy = parts.copies.Holding(key);
  if (copy == nullptr) return std::nullopt;
  const Result<MirrorSnapshot> now = copy->mirror().SnapshotFor(key.begin, key.end);
  if (!now.ok() || now->fresh.superseded()) return std::nullopt;
  LocalRead read(now->value, static_cast<int64_t>(now->fresh.revision()));
  RangeResponse response;
  if (!read.Answer(request, &response).ok() || !read.leased_key().empty()) return std::nullopt;
  Reply reply = {.status = {},
                 .body = Encode(response),
                 .trailers = MarksOf(parts, now->fresh, now->incarnation)};
  CountAndLabel(parts, /*confirmed=*/false, now->fresh, &reply.trailers);
  return reply;
}

void ServeRangeStream(const Parts& parts, const std::shared_ptr<Call>& call,
                      const grpc::ByteBuffer& bytes) {
  StartRange(parts, call, bytes, /*in_parts=*/true);
}

void ServeReadingTxn(const Parts& parts, const std::shared_ptr<Call>& call,
                     const grpc::ByteBuffer& bytes, TxnRequest request) {
  std::make_shared<Reading>(parts, call, bytes, std::move(request), /*in_parts=*/false)->Start();
}

}  // namespace holdfast::agent
