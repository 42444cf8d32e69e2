#include "agent/serve/load.h"

#include <algorithm>
#include <optional>
#include <string>
#include <utility>

#include <fmt/format.h>

#include "agent/copy/local_read.h"
#include "agent/messages.h"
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

  void Start() { Authorize(mirror_.AccessTo(keys_)); }

 private:
  void Authorize(const KeyAccess& access) {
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
    if (!mirror_.ForbidsForwarding() && verdict != CatchUp::Verdict::kNoQuorum) {
      return ForwardStream(agent_, call_, call_->ToEnvelope(agent_.runtime), {.request = bytes_});
    }
    call_->Reject(absl::UnavailableError(fmt::format(
        "holdfast: the agent cannot serve {}: {}", base::EscapeForMessage(request_.prefix()),
        all.ok() ? "the caller's mirror may be newer than the agent's"
                 : base::Message(all.status()))));
  }

  void Begin(const internal::MirrorImpl::Export& all, bool forked) {
    trailers_ = FreshnessTrailers(agent_, all.fresh, all.info.store.incarnation);
    v1::LoadResponse first;
    v1::LoadHead& head = *first.mutable_head();
    head.set_revision(all.info.revision);
    head.set_incarnation(all.info.store.incarnation);
    head.set_cluster_id(all.info.store.cluster_id);
    head.set_since_ms(agent_.members.stores().Complete(all.info.store).since_ms);
    head.set_epoch(all.info.epoch);
    head.set_forked(forked && request_.has_epoch());
    if (auto over = DescribeOverride(all.info); over.id() != 0)
      *head.mutable_agent_override() = std::move(over);
    const bool whole = request_.prefix() == mirror_.prefix();
    if (whole && !forked && request_.digest() == all.records.Digest().ToBytes()) {
      return RespondWithoutRecords(first, v1::LoadHead::UNCHANGED);
    }
    if (CanResume(head)) {
      head.set_revision(request_.revision());
      head.set_epoch(0);
      return RespondWithoutRecords(first, v1::LoadHead::RESUME);
    }
    protocol::RecordDigest digest;
    all.records.ScanFrom(keys_.begin, [&](const EntryView& record) {
      if (!keys_.Contains(record.key)) return false;
      if (!whole) digest.Add(internal::DigestOfEntry(record));
      head.set_records(head.records() + 1);
      head.set_bytes(head.bytes() + record.key.size() + record.value.size() +
                     record.metadata.size());
      return true;
    });
    if (!whole && !forked && request_.digest() == digest.ToBytes())
      return RespondWithoutRecords(first, v1::LoadHead::UNCHANGED);
    records_ = all.records;
    agent_.timers.After(kLoadTimeMax, WeakStep(&LoadCall::OnTimeout));
    call_->Write(Encode(first), Step(&LoadCall::SendPart));
  }

  bool CanResume(const v1::LoadHead& head) const {
    return request_.incarnation() == head.incarnation() && request_.revision() != 0 &&
           request_.revision() < head.revision() && !head.has_agent_override() &&
           agent_.mirrors.hub().CanReplayDeletions(mirror_.topic(), keys_,
                                                   static_cast<int64_t>(request_.revision()),
                                                   request_.digest());
  }

  void RespondWithoutRecords(v1::LoadResponse& first, v1::LoadHead::Kind kind) {
    first.mutable_head()->set_kind(kind);
    first.set_last(true);
    call_->Respond(Encode(first), trailers_);
  }

  void SendPart(bool written) {
    if (!records_.has_value()) return;
    if (!written) return call_->Finish(grpc::Status::CANCELLED);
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
    if (part.last()) return call_->Respond(Encode(part), trailers_);
    keys_.begin = part.records().rbegin()->key() + '\0';
    call_->Write(Encode(part), Step(&LoadCall::SendPart));
  }

  void OnTimeout() {
    records_.reset();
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
};

}  // namespace

void ServeLoad(const AgentContext& agent, const std::shared_ptr<Call>& call,
               const grpc::ByteBuffer& bytes) {
  v1::LoadRequest request;
  if (const absl::Status bad = DecodeRequest(bytes, &request); !bad.ok()) return call->Reject(bad);
  AgentMirror* const mirror = agent.mirrors.Containing(KeySpan::OfPrefix(request.prefix()));
  if (mirror == nullptr)
    return ForwardStream(agent, call, call->ToEnvelope(agent.runtime), {.request = bytes});
  const auto load = std::make_shared<LoadCall>(agent, call, bytes, std::move(request), mirror);
  load->Run([load] { load->Start(); });
}

}  // namespace holdfast::agent
