#include "agent/serve/load.h"

#include <algorithm>
#include <functional>
#include <optional>
#include <string>
#include <utility>

#include <fmt/format.h>

#include "agent/common/messages.h"
#include "agent/mirror/local_read.h"
#include "agent/serve/forward.h"
#include "agent/serve/strand.h"
#include "agent/serve/trailers.h"
#include "base/strings.h"
#include "base/user_text.h"
#include "holdfast/client.pb.h"

namespace holdfast::agent {
namespace {

constexpr size_t kLoadPartBytes = size_t{1} << 20;
// How long a load waits for the mirror to catch up. This is well within the 5 s that a starting
// service waits for its data.
constexpr absl::Duration kLoadCatchUpTimeout = absl::Seconds(1);
// A load is limited in time, because the version being sent keeps its records in memory after
// they were replaced.
constexpr absl::Duration kLoadTimeMax = absl::Minutes(2);
constexpr absl::Duration kLoadStallMax = absl::Seconds(30);

class LoadCall : public OnStrand<LoadCall> {
 public:
  LoadCall(const AgentContext& agent, std::shared_ptr<Call> call, const grpc::ByteBuffer& bytes,
           v1::LoadRequest request, AgentMirror* mirror)
      : agent_(agent),
        call_(std::move(call)),
        bytes_(bytes),
        request_(std::move(request)),
        keys_(KeySpan::OfPrefix(request_.prefix())),
        mirror_(*mirror) {}

  void Start() {
    load_class_ =
        server::ParseLoadClass(call_->context().Metadata(server::kLoadClassKey).value_or(""));
    Authorize(mirror_.AccessTo(keys_));
  }

 private:
  bool is_at_site() const { return call_->listener().is_site; }

  // Returns true if the load may go on. Otherwise it has been rejected, or `again` runs later.
  bool IsAllowedAtSite(void (LoadCall::*again)()) {
    if (!is_at_site()) return true;
    const absl::Status verdict = agent_.site_readers->Check(call_->site_reader(), mirror_, keys_);
    if (absl::IsAborted(verdict)) {
      agent_.timers.After(SiteReaders::kRecheckAfter, Step(again));
    } else if (!verdict.ok()) {
      call_->Reject(verdict);
    }
    return verdict.ok();
  }

  void Authorize(const KeyAccess& access) {
    if (!IsAllowedAtSite(&LoadCall::Start)) return;
    authorized_incarnation_ = access.incarnation;
    if (!call_->listener().by_token) return OnAuthorized(absl::OkStatus());
    agent_.authorizer.Authorize(TokenOf(call_->context()), {access}, Step(&LoadCall::OnAuthorized));
  }

  void OnAuthorized(const absl::Status& verdict) {
    if (!verdict.ok()) return call_->Reject(verdict);
    mirror_.catch_up().AwaitCurrent(kLoadCatchUpTimeout, Step(&LoadCall::OnCatchUpDone));
  }

  void OnCatchUpDone(CatchUp::Verdict verdict) {
    auto all = mirror_.impl().ExportRecords();
    if (!IsAllowedAtSite(&LoadCall::Start)) return;
    if (all.ok() && all->info.withdrawn != nullptr && !request_.takes_override()) {
      all = absl::FailedPreconditionError(
          "some of its keys have updates that are blocked by a rejected change");
    }
    if (all.ok() && call_->listener().by_token &&
        all->info.store.incarnation != authorized_incarnation_) {
      return Authorize({keys_, all->info.store.incarnation});
    }
    // Only the cluster can tell whether the caller's mirror or the agent's is the outdated one.
    const bool other_store = all.ok() && request_.incarnation() != all->info.store.incarnation;
    const bool ahead = all.ok() && !other_store && request_.revision() > all->info.revision;
    const bool in_doubt =
        request_.revision() != 0 && (other_store || ahead) && verdict != CatchUp::Verdict::kCurrent;
    if (all.ok() && !in_doubt) return Begin(*all, /*forked=*/ahead);
    if (is_at_site() && ahead) return ResumeUnchecked(*all);
    if (!is_at_site() && !mirror_.ForbidsForwarding() && verdict != CatchUp::Verdict::kNoQuorum) {
      return ForwardStream(agent_, call_, call_->ToEnvelope(agent_.runtime), {.request = bytes_});
    }
    call_->Reject(absl::UnavailableError(fmt::format(
        "holdfast: the agent cannot serve {}: {}", base::EscapeForMessage(request_.prefix()),
        all.ok() ? "the caller's mirror may be newer than the agent's"
                 : base::Message(all.status()))));
  }

  v1::LoadResponse FirstResponse(const internal::VersionInfo& info) const {
    v1::LoadResponse first;
    v1::LoadHead& head = *first.mutable_head();
    head.set_revision(info.revision);
    head.set_incarnation(info.store.incarnation);
    head.set_cluster_id(info.store.cluster_id);
    head.set_since_ms(agent_.members.stores().Complete(info.store).since_ms);
    head.set_epoch(info.epoch);
    return first;
  }

  void Begin(const internal::MirrorImpl::Export& all, bool forked) {
    trailers_ = FreshnessTrailers(agent_, all.fresh, all.info.store.incarnation);
    v1::LoadResponse first = FirstResponse(all.info);
    v1::LoadHead& head = *first.mutable_head();
    head.set_forked(forked && request_.has_epoch());
    if (auto over = DescribeOverride(all.info); over.id() != 0)
      *head.mutable_agent_override() = std::move(over);
    const Position now = PositionOf(all.info);
    const RecordSummary summary = mirror_.summaries().Of(request_.prefix(), all.records, now);
    // As at a member, resuming comes first. UNCHANGED skips revisions, which ends the watches of a
    // caller that is an agent.
    if (!head.has_agent_override() && CanResume(summary, now)) return Resume(first);
    if (!forked && request_.digest() == summary.digest.ToBytes())
      return RespondWithoutRecords(first, v1::LoadHead::UNCHANGED);
    if (is_at_site() &&
        IsDeferred(agent_.site_loads->AdmitFullSync(load_class_, summary.bytes, &place_))) {
      return;
    }
    head.set_records(summary.records);
    head.set_bytes(summary.bytes);
    records_ = all.records;
    agent_.timers.After(kLoadTimeMax, WeakStep(&LoadCall::OnTimeout));
    Write(first);
  }

  // The caller's guards need the single events to judge what it has missed.
  bool CanResume(const RecordSummary& summary, const Position& now) const {
    const auto revision = static_cast<int64_t>(request_.revision());
    if (request_.incarnation() != now.origin.store.incarnation || revision <= 0 ||
        revision >= now.revision) {
      return false;
    }
    const std::optional<RecordSummary> earlier =
        agent_.mirrors.hub().SummaryAt(mirror_.topic(), keys_, summary, now, revision);
    return earlier.has_value() && earlier->digest.ToBytes() == request_.digest();
  }

  // In an outage, a caller from the other site agent may be a little ahead. It keeps its data, and
  // stays here instead of going to a member. It loads again once this mirror has reached it.
  void ResumeUnchecked(const internal::MirrorImpl::Export& all) {
    v1::LoadResponse first = FirstResponse(all.info);
    first.mutable_head()->set_unchecked(true);
    Resume(first);
  }

  void Resume(v1::LoadResponse& first) {
    if (is_at_site() && IsDeferred(agent_.site_loads->AdmitResume())) return;
    first.mutable_head()->set_revision(request_.revision());
    first.mutable_head()->set_epoch(0);
    RespondWithoutRecords(first, v1::LoadHead::RESUME);
  }

  // Rejects the call, and returns true, if the caller has been told to come back later.
  bool IsDeferred(std::optional<absl::Duration> retry_after) {
    if (!retry_after.has_value()) return false;
    const int64_t ms = absl::ToInt64Milliseconds(*retry_after);
    call_->Reject(absl::ResourceExhaustedError(fmt::format(
                      "holdfast: too many mirrors are loading: try again in {} ms", ms)),
                  {{server::kRetryAfterKey, std::to_string(ms)}});
    return true;
  }

  void RespondWithoutRecords(v1::LoadResponse& first, v1::LoadHead::Kind kind) {
    first.mutable_head()->set_kind(kind);
    first.set_last(true);
    call_->Respond(Encode(first), trailers_);
  }

  void Write(const v1::LoadResponse& response) {
    is_writing_ = true;
    call_->Write(Encode(response), Step(&LoadCall::OnWritten));
    if (is_at_site())
      agent_.timers.After(kLoadStallMax,
                          std::bind_front(WeakStep(&LoadCall::OnStallCheck), ++writes_));
  }

  void OnWritten(bool written) {
    is_writing_ = false;
    if (!written) return call_->Finish(grpc::Status::CANCELLED);
    if (pause_ <= absl::ZeroDuration()) return SendPart();
    agent_.timers.After(pause_, Step(&LoadCall::SendPart));
  }

  // A caller that reads nothing must not keep others from its place.
  void OnStallCheck(uint64_t write) {
    if (is_writing_ && write == writes_) OnTimeout();
  }

  void SendPart() {
    if (!records_.has_value() || !IsAllowedAtSite(&LoadCall::SendPart)) return;
    v1::LoadResponse part;
    part.set_last(true);
    size_t bytes = 0;
    records_->ScanFrom(keys_.begin, [&](const EntryView& record) {
      if (!keys_.Contains(record.key)) return false;
      bytes += sizeof(mvccpb::KeyValue) + record.key.size() + record.value.size() +
               record.metadata.size();
      part.set_last(bytes <= kLoadPartBytes || part.records().empty());
      if (part.last()) FillKeyValue(record, part.add_records());
      return part.last();
    });
    if (is_at_site()) pause_ = agent_.site_loads->ReserveBytes(load_class_, bytes);
    if (part.last()) return call_->Respond(Encode(part), trailers_);
    keys_.begin = part.records().rbegin()->key() + '\0';
    Write(part);
  }

  void OnTimeout() {
    records_.reset();
    place_ = nullptr;
    call_->Reject(
        absl::AbortedError("holdfast: the client read the full sync too slowly: start it again"));
  }

  const AgentContext& agent_;
  const std::shared_ptr<Call> call_;
  const grpc::ByteBuffer bytes_;
  const v1::LoadRequest request_;
  KeySpan keys_;  // The keys that remain to be sent.
  AgentMirror& mirror_;
  uint64_t authorized_incarnation_ = 0;
  std::optional<internal::StoreRecords> records_;
  Metadata trailers_;
  // The rest applies only at a site agent.
  server::LoadClass load_class_ = server::LoadClass::kConfig;
  std::shared_ptr<const void> place_;
  absl::Duration pause_;  // Before the next part.
  uint64_t writes_ = 0;
  bool is_writing_ = false;
};

}  // namespace

void ServeLoad(const AgentContext& agent, const std::shared_ptr<Call>& call,
               const grpc::ByteBuffer& bytes) {
  v1::LoadRequest request;
  if (const absl::Status bad = DecodeRequest(bytes, &request); !bad.ok()) return call->Reject(bad);
  AgentMirror* const mirror = agent.mirrors.Containing(KeySpan::OfPrefix(request.prefix()));
  if (mirror == nullptr && call->listener().is_site)
    return call->Reject(NotMirroredBySiteAgent(request.prefix()));
  if (mirror == nullptr)
    return ForwardStream(agent, call, call->ToEnvelope(agent.runtime), {.request = bytes});
  const auto load = std::make_shared<LoadCall>(agent, call, bytes, std::move(request), mirror);
  load->Run([load] { load->Start(); });
}

}  // namespace holdfast::agent
