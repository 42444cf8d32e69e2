#include "server/mirror/load_stream.h"

#include <fmt/format.h>
#include <grpc/support/time.h>

#include <algorithm>
#include <utility>

#include "base/prefix_end.h"
#include "server/apply/kv_codec.h"
#include "wire/etcd/call_terms.h"
#include "wire/etcd/etcd_errors.h"

namespace holdfast::server {
namespace {

constexpr size_t kDigestBytes = 16;
// Jobs: callers that wait are limited by admission, these by it too (prefixes, parts).
constexpr size_t kMaxWaitingScans = 8192;
// An end of the call or of the service is noticed within this while a part waits for its turn.
constexpr absl::Duration kPaceStep = absl::Milliseconds(100);
const char kAllKeys[] = {'\0'};

}  // namespace

LoadHost::LoadHost(const MemberContext& member, const MirrorService::Options& opts)
    : MemberContext(member),
      options(opts),
      summaries(machine,
                {.keep = opts.keep_summaries,
                 .fence = [this] { return admission->CheckTrust(); },
                 .on_damage = [this](const absl::Status& status) { StopIfDamaged(status); },
                 .clock = runtime}),
      load_admission_(opts.limits, opts.seed),
      auth_scans_(runtime, 1, kMaxWaitingScans),
      scans_(runtime, opts.scan_threads, kMaxWaitingScans) {}

void LoadHost::Add(LoadStream* stream) {
  std::lock_guard lock(mutex_);
  streams_.insert(stream);
}

void LoadHost::Remove(LoadStream* stream) {
  std::lock_guard lock(mutex_);
  streams_.erase(stream);
}

void LoadHost::CutStalled(absl::Duration now) {
  std::lock_guard lock(mutex_);
  for (LoadStream* stream : streams_) stream->CutIfStalled(now);
}

void LoadHost::Stop() {
  stopping_.store(true, std::memory_order_release);
  auth_scans_.Stop();
  scans_.Stop();
}

LoadStream::LoadStream(CallContext* context, const v1::LoadRequest* request, LoadHost* host)
    : context_(context),
      request_(request),
      host_(host),
      store_at_start_(host->machine->served_store()) {
  Begin();
}

void LoadStream::Begin() {
  if (absl::Status status = Check(); !status.ok()) return Fail(status);
  if (const auto named = context_->Metadata(kLoadClassKey)) class_ = ParseLoadClass(*named);
  JudgeCopy(/*caught_up=*/false);
}

absl::Status LoadStream::Check() const {
  if (absl::Status status = host_->admission->Admit(*context_, Admission::Call::kRead);
      !status.ok()) {
    return status;
  }
  if (host_->stopping()) return ErrStopped();
  if (request_->prefix().size() > MirrorService::kPrefixBytesMax) {
    return absl::InvalidArgumentError(
        fmt::format("holdfast: the prefix has {} bytes, and the limit is {}",
                    request_->prefix().size(), MirrorService::kPrefixBytesMax));
  }
  if (!request_->digest().empty() && request_->digest().size() != kDigestBytes) {
    return absl::InvalidArgumentError(
        fmt::format("holdfast: the digest has {} bytes: it must have {} or be empty",
                    request_->digest().size(), kDigestBytes));
  }
  // Its data is nobody's yet: a copy of it would look like a store that was emptied.
  if (!store_at_start_.known()) {
    return absl::UnavailableError(
        "holdfast: this member has no data of the cluster yet: ask another member");
  }
  // A backup is usually behind what a mirror has. Only a quorum decides that it replaces that.
  if (host_->machine->incarnation() == 0 && request_->revision() != 0 &&
      request_->incarnation() != store_at_start_.incarnation) {
    return ErrNoLeader();
  }
  return absl::OkStatus();
}

// Entries whose commit it has not heard of may hold what the caller has seen, a revision each.
// After an outage every member begins so: who was turned away would ask everybody, and then wait.
bool LoadStream::MayReach(uint64_t revision, const storage::AppliedState& state) const {
  const uint64_t last = std::max(host_->node->status().last.value, state.index.value);
  return revision - static_cast<uint64_t>(state.revision) <= last - state.index.value;
}

void LoadStream::JudgeCopy(bool caught_up) {
  if (request_->revision() == 0 ||
      request_->incarnation() != host_->machine->served_store().incarnation) {
    return AskForSummary(0);
  }
  const storage::AppliedState state = host_->machine->applied_state();
  if (request_->revision() > static_cast<uint64_t>(state.revision)) {
    return JudgeNewerCopy(caught_up);
  }
  const auto revision = static_cast<int64_t>(request_->revision());
  // What a watch from the next revision on needs (server/watch/watch_hub.h).
  const auto& resume_from = host_->options.resume_from;
  if (revision + 1 < state.compact_revision ||
      (resume_from != nullptr && revision + 1 < resume_from())) {
    return AskForSummary(revision);
  }
  const absl::StatusOr<uint64_t> epoch = host_->machine->EpochOf(revision);
  if (!epoch.ok()) return Fail(epoch.status());
  if (*epoch != 0 && *epoch == request_->epoch()) return Resume(*epoch);
  if (!request_->digest().empty()) return CompareDigest(*epoch);
  if (!request_->has_epoch()) return Resume(*epoch);  // It offers nothing to check.
  forked_ = *epoch != 0 && request_->epoch() != 0;
  AskForSummary(revision);
}

// A copy holds only what was committed. If it is still ahead once this member has caught up, then
// the store has lost those revisions.
void LoadStream::JudgeNewerCopy(bool caught_up) {
  if (caught_up && request_->has_epoch()) {
    forked_ = true;
    return AskForSummary(0);
  }
  if (caught_up) return FailAsBehind();
  host_->admission->CatchUp([this](const absl::Status& status) {
    status.ok() ? JudgeCopy(/*caught_up=*/true) : ResumeUncheckedOrFail();
  });
}

void LoadStream::ResumeUncheckedOrFail() {
  const storage::AppliedState state = host_->machine->applied_state();
  if (request_->revision() <= static_cast<uint64_t>(state.revision)) {
    return JudgeCopy(/*caught_up=*/false);
  }
  if (!MayReach(request_->revision(), state)) return FailAsBehind();
  unchecked_ = true;
  Resume(/*epoch=*/0);
}

void LoadStream::FailAsBehind() {
  Fail(absl::FailedPreconditionError(
      fmt::format("holdfast: this member is at revision {}, below the {} of the caller's copy: "
                  "ask another member",
                  host_->machine->applied_state().revision, request_->revision())));
}

void LoadStream::CompareDigest(uint64_t epoch) {
  if (!BeginWaiting()) return;
  const absl::Status posted = host_->pool(class_)->Post([this, epoch] {
    const auto revision = static_cast<int64_t>(request_->revision());
    const absl::StatusOr<bool> same =
        context_->IsCancelled()
            ? absl::CancelledError()
            : host_->summaries.Confirms(request_->prefix(), revision, request_->digest());
    EndWaiting();
    if (!same.ok() && !absl::IsOutOfRange(same.status())) return Fail(same.status());
    if (same.value_or(false)) return Resume(epoch);
    forked_ = same.ok();
    AskForSummary(revision);
  });
  if (posted.ok()) return;
  EndWaiting();
  Fail(posted);
}

void LoadStream::Resume(uint64_t epoch) {
  const std::optional<absl::Duration> refused = host_->WithAdmission(
      [this](LoadAdmission& admission) { return admission.AdmitResume(host_->runtime->Now()); });
  if (refused.has_value()) return Refuse(*refused, "too many mirrors are resuming at once");
  host_->counters.resumed.Add();
  FillHead(v1::LoadHead::RESUME, static_cast<int64_t>(request_->revision()),
           request_->incarnation(), epoch);
  AnswerHead();
}

bool LoadStream::BeginWaiting() {
  const std::optional<absl::Duration> refused =
      host_->WithAdmission([this](LoadAdmission& admission) {
        return admission.AdmitWaiting(class_, host_->runtime->Now());
      });
  if (refused.has_value()) Refuse(*refused, "too many mirrors are waiting for a sync");
  return !refused.has_value();
}

void LoadStream::EndWaiting() {
  host_->WithAdmission([this](LoadAdmission& admission) {
    admission.LeaveWaiting(class_);
    return 0;
  });
}

void LoadStream::AskForSummary(int64_t min_revision) {
  if (!BeginWaiting()) return;
  host_->summaries.Get(request_->prefix(), min_revision, host_->pool(class_),
                       [this](const absl::StatusOr<PrefixSummary>& summary) {
                         EndWaiting();
                         OnSummary(summary);
                       });
}

void LoadStream::OnSummary(const absl::StatusOr<PrefixSummary>& summary) {
  if (context_->IsCancelled()) return Finish(grpc::Status::CANCELLED);
  if (!summary.ok()) return Fail(summary.status());
  if (absl::Status trust = host_->admission->CheckTrust(); !trust.ok()) return Fail(trust);
  // Auth P5: the summary may be newer than the rights that the door saw.
  const CallerPermissions rights = host_->admission->RightsOf(context_->caller(), *host_->machine);
  if (absl::Status may = rights.CheckReadPrefix(request_->prefix()); !may.ok()) return Fail(may);
  summary_ = *summary;
  const absl::StatusOr<uint64_t> epoch = host_->machine->EpochOf(summary_.revision);
  if (!epoch.ok()) return Fail(epoch.status());
  epoch_ = *epoch;
  AddAge();
  if (!request_->digest().empty() && request_->digest() == summary_.digest.ToBytes()) {
    host_->counters.unchanged.Add();
    FillHead(v1::LoadHead::UNCHANGED, summary_.revision, summary_.incarnation, epoch_);
    return AnswerHead();
  }
  BeginSnapshot();
}

// Freshness W3, F3: of the data at the summary's revision, whatever has come since.
void LoadStream::AddAge() {
  const std::optional<raft::Claim> claim = host_->node->ClaimFor(summary_.index);
  std::optional<absl::Duration> age;
  if (claim.has_value()) age = claim->AgeAt(host_->runtime->Sample());
  AddFreshness(context_, age, host_->node->status().role == raft::Role::kLeader);
}

void LoadStream::BeginSnapshot() {
  const std::optional<absl::Duration> refused =
      host_->WithAdmission([this](LoadAdmission& admission) {
        return admission.AdmitSnapshot(class_, summary_.bytes, host_->runtime->Now());
      });
  if (refused.has_value()) return Refuse(*refused, "too many full syncs are in progress");
  host_->counters.snapshots.Add();
  sends_records_ = true;
  host_->Add(this);
  FillHead(v1::LoadHead::SNAPSHOT, summary_.revision, summary_.incarnation, epoch_);
  response_.mutable_head()->set_records(summary_.records);
  response_.mutable_head()->set_bytes(summary_.bytes);
  if (summary_.records == 0) return AnswerHead();
  next_key_ = request_->prefix().empty() ? std::string(kAllKeys, 1) : request_->prefix();
  Write();
}

void LoadStream::PostPart() {
  if (absl::Status posted = host_->pool(class_)->Post([this] { ReadPart(); }); !posted.ok()) {
    Fail(posted);
  }
}

void LoadStream::ReadPart() {
  if (context_->IsCancelled()) return Finish(grpc::Status::CANCELLED);
  response_.Clear();
  if (absl::Status status = FillPart(); !status.ok()) {
    host_->StopIfDamaged(status);
    return Fail(status);
  }
  Pace(host_->WithAdmission([this](LoadAdmission& admission) {
    return admission.Send(class_, part_bytes_, host_->runtime->Now());
  }));
}

absl::Status LoadStream::FillPart() {
  if (absl::Status status = host_->admission->CheckTrust(); !status.ok()) return status;
  const auto [store, view, rights] =
      host_->admission->BeginReading(context_->caller(), *host_->machine);
  if (absl::Status may = rights.CheckReadPrefix(request_->prefix()); !may.ok()) return may;
  const absl::StatusOr<uint64_t> incarnation = IncarnationOf(*view);
  if (!incarnation.ok()) return incarnation.status();
  storage::RangeOptions range;
  range.key = next_key_;
  range.range_end = base::PrefixEnd(request_->prefix());
  range.revision = summary_.revision;
  range.page_bytes = host_->options.part_bytes;
  storage::RangeResult part;
  const absl::Status read = view->Range(range, &part);
  if (*incarnation != summary_.incarnation || absl::IsOutOfRange(read)) {
    return absl::AbortedError(fmt::format(
        "holdfast: revision {}, which this sync was reading, is no longer available: load again",
        summary_.revision));
  }
  if (!read.ok()) return read;
  last_ = !part.more;
  part_bytes_ = 0;
  if (part.more) next_key_ = part.kvs.back().key + '\0';
  sent_records_ += part.kvs.size();
  for (storage::KeyValue& kv : part.kvs) {
    part_bytes_ += kv.key.size() + kv.value.size() + kv.metadata.size();
    FillKeyValue(std::move(kv), response_.add_records());
  }
  if (last_ && sent_records_ != summary_.records) {
    return absl::InternalError(
        fmt::format("holdfast: sent {} records at revision {}, but expected {}: load again, and "
                    "report this as a bug",
                    sent_records_, summary_.revision, summary_.records));
  }
  response_.set_last(last_);
  return absl::OkStatus();
}

void LoadStream::Pace(absl::Duration wait) {
  if (context_->IsCancelled()) return Finish(grpc::Status::CANCELLED);
  if (host_->stopping()) return Fail(ErrStopped());
  if (wait <= absl::ZeroDuration()) return Write();
  const absl::Duration step = std::min(wait, kPaceStep);
  host_->runtime->RunAfter(step, [this, left = wait - step] { Pace(left); });
}

void LoadStream::Write() {
  writing_since_ns_.store(absl::ToInt64Nanoseconds(host_->runtime->Now()),
                          std::memory_order_release);
  StartWrite(&response_);
}

void LoadStream::OnWriteDone(bool ok) {
  writing_since_ns_.store(0, std::memory_order_release);
  if (!ok) return Finish(grpc::Status::CANCELLED);
  host_->counters.bytes.Add(part_bytes_);
  part_bytes_ = 0;
  if (last_) return Finish(grpc::Status::OK);
  PostPart();
}

void LoadStream::CutIfStalled(absl::Duration now) {
  const int64_t since = writing_since_ns_.load(std::memory_order_acquire);
  if (since == 0 || now - absl::Nanoseconds(since) <= host_->options.stall_max) return;
  context_->TryCancel();
}

void LoadStream::OnDone() {
  if (sends_records_) {
    host_->Remove(this);
    host_->WithAdmission([this](LoadAdmission& admission) {
      admission.LeaveSnapshot(class_);
      return 0;
    });
  }
  delete this;
}

void LoadStream::FillHead(v1::LoadHead::Kind kind, int64_t revision, uint64_t incarnation,
                          uint64_t epoch) {
  v1::LoadHead* head = response_.mutable_head();
  head->set_kind(kind);
  head->set_revision(static_cast<uint64_t>(revision));
  head->set_incarnation(incarnation != 0 ? incarnation : store_at_start_.incarnation);
  for (const protocol::StoreId& store : {store_at_start_, host_->machine->store_id()}) {
    if (store.incarnation == head->incarnation()) head->set_since_ms(store.since_ms);
  }
  head->set_epoch(epoch);
  head->set_forked(forked_);
  head->set_unchecked(unchecked_);
  head->set_cluster_id(host_->ids.cluster_id);
}

void LoadStream::AnswerHead() {
  response_.set_last(true);
  StartWriteAndFinish(&response_, grpc::Status::OK);
}

void LoadStream::Fail(const absl::Status& status) {
  AddStore(context_, host_->machine->served_store());
  Finish(ToGrpc(status));
}

void LoadStream::Refuse(absl::Duration retry_after, const char* why) {
  host_->counters.refused[static_cast<size_t>(class_)].Add();
  const int64_t ms = absl::ToInt64Milliseconds(retry_after);
  context_->AddTrailingMetadata(kRetryAfterKey, fmt::format("{}", ms));
  Fail(absl::ResourceExhaustedError(
      fmt::format("holdfast: {}: try again in {} ms, or ask another member", why, ms)));
}

}  // namespace holdfast::server
