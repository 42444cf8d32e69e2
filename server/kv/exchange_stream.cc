#include "server/kv/exchange_stream.h"

#include <algorithm>
#include <map>
#include <utility>

#include <fmt/format.h>

#include "base/check.h"
#include "base/strings.h"
#include "server/apply/kv_validate.h"
#include "server/kv/bounded_read.h"
#include "server/kv/exchange_request.h"
#include "server/kv/session_stamp.h"
#include "server/request/slow_requests.h"
#include "wire/etcd/etcd_errors.h"
#include "wire/grpc/field_count.h"
#include "wire/grpc/grpc_status.h"

namespace holdfast::server {
namespace {

using google::protobuf::Arena;
using v1::ExchangeReply;
using v1::ExchangeRequest;

// What a request costs beside its bytes.
constexpr size_t kRequestOverhead = 64;
// A batch may hold one request of the largest size, and the envelope. Below what the port
// takes, so that a larger one gets our own text.
constexpr size_t kBatchOverhead = size_t{64} << 10;
// Gets that are looked up together. More would be sorted again and again where values are large,
// and a round ends after kMessageBytes of them.
constexpr size_t kGetsOfRound = 512;
// Small replies of one message.
constexpr size_t kMessageBytes = size_t{256} << 10;
// A client sends its next requests when it has handled a whole message. With thousands of replies
// in one, client and members would take turns instead of working at the same time.
constexpr size_t kMessageReplies = 512;

grpc::Slice ToSlice(std::string bytes) {
  auto* owned = new std::string(std::move(bytes));
  return grpc::Slice(
      owned->data(), owned->size(), [](void* string) { delete static_cast<std::string*>(string); },
      owned);
}

// Whether taking the batch apart would keep the port's thread from other callers for too long.
bool HasManyFields(const grpc::ByteBuffer& batch) {
  grpc::Slice bytes;
  if (batch.Length() <= 2 * kRequestFieldsMax) return false;
  if (!batch.TrySingleSlice(&bytes).ok()) return true;
  const std::string_view text(reinterpret_cast<const char*>(bytes.begin()), bytes.size());
  return !CountFields(*v1::ExchangeRequests::descriptor(), text, kRequestFieldsMax).ok();
}

void SetFreshness(const ReplyFreshness& fresh, ExchangeReply* reply) {
  if (fresh.age_ms.has_value()) reply->set_age_ms(*fresh.age_ms);
  reply->set_source(fresh.source);
}

ReadTerms TermsOf(const ExchangeRequest& request) {
  ReadTerms terms;
  terms.min_revision = static_cast<int64_t>(request.min_revision());
  if (request.has_max_age_ms() && WantsSerializable(request)) {
    terms.max_age = absl::Milliseconds(static_cast<int64_t>(request.max_age_ms()));
  }
  return terms;
}

}  // namespace

// ---------------------------------------------------------------- life

ExchangeStream* ExchangeStream::Start(ExchangeHost* host, CallContext* context) {
  auto* stream = new ExchangeStream(host, *context);
  stream->self_.reset(stream);
  const bool added = host->Add(stream);
  absl::MutexLock lock(&stream->mutex_);
  if (!added) stream->End(ErrStopped());
  stream->Flush();
  return stream;
}

void ExchangeStream::OnDone() {
  host_->Remove(this);
  // The last request under way, or this, destroys the stream.
  const std::shared_ptr<ExchangeStream> self = std::move(self_);
}

void ExchangeStream::OnCancel() {
  absl::MutexLock lock(&mutex_);
  End(absl::CancelledError("the client has disconnected"));
  Flush();
}

void ExchangeStream::StopReading() {
  absl::MutexLock lock(&mutex_);
  stopping_ = true;
  Flush();
}

void ExchangeStream::OnReadDone(bool ok) {
  grpc::ByteBuffer bytes;
  {
    absl::MutexLock lock(&mutex_);
    if (!ok) {
      reading_ = false;
      read_to_end_ = true;
      return Flush();
    }
    if (end_.has_value() || stopping_) {
      reading_ = false;
      return Flush();
    }
    bytes.Swap(&incoming_);
  }
  const bool is_costly = HasManyFields(bytes);
  const auto take = [self = shared_from_this(), bytes = std::move(bytes)] {
    self->OnBatch(bytes);
    absl::MutexLock lock(&self->mutex_);
    // Not before what was read is counted and handed on: the next read may bring the end of all
    // requests, or writes that come after these.
    self->reading_ = false;
    self->Flush();
  };
  if (!is_costly || !host_->reads->scans().Post(take, BatchQueue()).ok()) take();
}

void ExchangeStream::OnWriteDone(bool ok) {
  {
    absl::MutexLock lock(&mutex_);
    writing_ = false;
    unread_bytes_ -= std::exchange(writing_bytes_, 0);
    outgoing_.Clear();
    if (!ok) End(absl::CancelledError("the client has disconnected"));
    Flush();
    if (parked_.empty() || !HasRoom()) return;
  }
  Unpark();
}

void ExchangeStream::End(const absl::Status& status) {
  if (end_.has_value()) return;
  end_ = status;
  // Nobody reads it any more.
  out_.clear();
  large_.clear();
  parked_.clear();
  timed_.clear();
}

void ExchangeStream::Flush() {
  if (finished_) return;
  if (!end_.has_value() && !writing_) SendNext();
  const bool idle = under_way_ == 0 && !writing_ && out_.empty() && large_.empty();
  if (!end_.has_value() && idle && (read_to_end_ || stopping_)) {
    // The caller has said all, and got its answers; or we have given all we shall.
    end_ = read_to_end_ ? absl::OkStatus() : ErrStopped();
  }
  if (end_.has_value()) {
    if (writing_) return;
    finished_ = true;
    return Finish(ToGrpc(*end_));
  }
  const size_t held_bytes = std::max(bytes_under_way_, queued_write_bytes_);
  if (!reading_ && !read_to_end_ && !stopping_ && held_bytes < host_->options.max_bytes_under_way &&
      HasRoom()) {
    reading_ = true;
    StartRead(&incoming_);
  }
}

void ExchangeStream::SendNext() {
  if (greeted_ && out_.empty() && large_.empty()) return;
  std::vector<grpc::Slice> slices;
  v1::ExchangeReplies envelope;
  if (!std::exchange(greeted_, true)) {
    v1::ExchangeLimits* limits = envelope.mutable_limits();
    limits->set_max_request_bytes(host_->options.max_request_bytes);
    limits->set_max_batch_bytes(host_->options.max_request_bytes + kBatchOverhead);
    limits->set_max_bytes_under_way(host_->options.max_bytes_under_way);
    limits->set_max_bytes_unread(host_->options.max_bytes_unread);
  }
  host_->reads->FillHeader(envelope.mutable_header());
  writing_bytes_ = 0;
  if (!out_.empty()) {
    envelope.set_incarnation(out_.front().incarnation);
    writing_bytes_ += out_.front().bytes.size();
    slices.push_back(ToSlice(std::move(out_.front().bytes)));
    out_.pop_front();
  } else if (!large_.empty()) {
    envelope.set_incarnation(large_.front().incarnation);
  } else {
    envelope.set_incarnation(host_->machine->served_store().incarnation);
  }
  if (const protocol::StoreId store = host_->machine->served_store();
      store.incarnation == envelope.incarnation()) {
    envelope.set_since_ms(store.since_ms);
  }
  // One part a message, each large reply in its turn: none holds up the others, or the small ones.
  if (!large_.empty() && large_.front().incarnation == envelope.incarnation()) {
    Large large = std::move(large_.front());
    large_.pop_front();
    const absl::Cord part = large.bytes.Subcord(large.sent, host_->options.part_bytes);
    const bool last = large.sent + part.size() == large.bytes.size();
    std::string encoded;
    AppendPart(large.id, part, last, &encoded);
    slices.push_back(ToSlice(std::move(encoded)));
    writing_bytes_ += last ? large.bytes.size() : 0;
    large.sent += part.size();
    if (last) {
      host_->counters.replies.Add();
    } else {
      large_.push_back(std::move(large));
    }
  }
  slices.push_back(ToSlice(envelope.SerializeAsString()));
  outgoing_ = grpc::ByteBuffer(slices.data(), slices.size());
  writing_ = true;
  host_->counters.messages.Add();
  StartWrite(&outgoing_);
}

// ---------------------------------------------------------------- requests

absl::Duration ExchangeStream::Batch::TimeoutOf(size_t slot) const {
  const uint64_t ms = request(slot).timeout_ms();
  return ms == 0 ? absl::InfiniteDuration() : absl::Milliseconds(std::min<uint64_t>(ms, INT32_MAX));
}

bool ExchangeStream::Batch::Over(size_t slot, const base::ClockSample& now) const {
  return base::Elapsed(arrival, now) >= TimeoutOf(slot);
}

void ExchangeStream::OnBatch(grpc::ByteBuffer bytes) {
  const auto batch = std::make_shared<Batch>();
  batch->arrival = host_->runtime->Sample();
  const size_t size = bytes.Length();
  const size_t most = host_->options.max_request_bytes + kBatchOverhead;
  absl::Status bad;
  if (size > most) {
    bad = absl::ResourceExhaustedError(fmt::format(
        "holdfast: a message of {} bytes exceeds max_batch_bytes ({}): send smaller batches", size,
        most));
  } else if (batch->requests = ParseExchangeRequests(&bytes, &batch->arena);
             batch->requests == nullptr) {
    bad = absl::InvalidArgumentError(
        "holdfast: a message is not a valid holdfast.v1.ExchangeRequests");
  } else {
    for (const ExchangeRequest& request : batch->requests->requests()) {
      if (request.id() != 0) continue;
      bad = absl::InvalidArgumentError("holdfast: a request has id 0: request ids start at 1");
    }
  }
  {
    absl::MutexLock lock(&mutex_);
    if (end_.has_value()) return;
    if (!bad.ok()) return End(bad);
    for (const uint64_t id : batch->requests->cancel()) {
      const auto of_it = [id](const Large& large) { return large.id == id && large.sent == 0; };
      for (auto it = large_.begin(); it != large_.end();) {
        if (!of_it(*it)) {
          ++it;
          continue;
        }
        unread_bytes_ -= it->bytes.size();
        it = large_.erase(it);
      }
      if (scans_.contains(id)) cancelled_.insert(id);
    }
    const auto count = static_cast<size_t>(batch->requests->requests_size());
    if (count == 0) return;
    batch->bytes = size + count * kRequestOverhead;
    batch->claimed.resize(count);
    batch->unanswered = count;
    under_way_ += count;
    bytes_under_way_ += batch->bytes;
    host_->counters.requests.Add(count);
    host_->counters.batches.Add();
  }
  Begin(batch);
}

void ExchangeStream::Begin(const BatchPtr& batch) {
  Slots sound;
  sound.reserve(batch->claimed.size());
  int64_t first_timeout_ns = INT64_MAX;
  for (uint32_t slot = 0; slot < batch->claimed.size(); ++slot) {
    const ExchangeRequest& request = batch->request(slot);
    if (absl::Status status = Check(request); !status.ok()) {
      AnswerError(batch, slot, status);
      continue;
    }
    if (const absl::Duration timeout = batch->TimeoutOf(slot);
        timeout != absl::InfiniteDuration()) {
      first_timeout_ns =
          std::min(first_timeout_ns, batch->arrival.boot_ns + absl::ToInt64Nanoseconds(timeout));
    }
    sound.push_back(slot);
  }
  if (first_timeout_ns != INT64_MAX) {
    batch->first_timeout_ns = first_timeout_ns;
    {
      absl::MutexLock lock(&mutex_);
      timed_.push_back(batch);
    }
    host_->WakeSweeper();
  }
  {
    absl::MutexLock lock(&mutex_);
    for (const uint32_t slot : sound) {
      const ExchangeRequest& request = batch->request(slot);
      if (!IsWrite(request) && Scans(request)) scans_.insert(request.id());
    }
  }
  Judge(batch, sound, std::nullopt);
}

absl::Status ExchangeStream::Check(const ExchangeRequest& request) const {
  absl::Status status;
  switch (request.request_case()) {
    case ExchangeRequest::kRange:
      status = CheckRange(request.range());
      break;
    case ExchangeRequest::kPut:
      status = CheckPut(request.put());
      break;
    case ExchangeRequest::kDeleteRange:
      status = CheckDeleteRange(request.delete_range());
      break;
    case ExchangeRequest::kTxn:
      status = CheckTxn(request.txn(), {.max_ops = host_->options.max_txn_ops});
      break;
    case ExchangeRequest::REQUEST_NOT_SET:
      return absl::UnimplementedError(
          "holdfast: this server does not support this kind of request in a batch: use the unary "
          "call");
  }
  if (status.ok() && SizeOf(request) > host_->options.max_request_bytes) {
    status = ErrRequestTooLarge();
  }
  return status;
}

absl::Status ExchangeStream::Admit(const ExchangeRequest& request, const Caller& caller) const {
  absl::Status status;
  const bool write = IsWrite(request);
  if (write && (request.has_put() || Puts(request.txn()))) {
    status = request.has_put()
                 ? host_->admission->CheckRate(caller, request.put(), *host_->machine)
                 : host_->admission->CheckRate(caller, request.txn(), *host_->machine);
    if (!status.ok()) return status;
    status = IsPushWithPut(request) ? host_->admission->CheckSpaceForCorrection(
                                          caller, SizeOf(request), *host_->machine)
                                    : host_->admission->CheckSpace(caller, 0);  // See TakeRoom.
  }
  if (status.ok()) {
    status = host_->admission->Admit(request.require_leader(),
                                     write ? Admission::Call::kWrite : Admission::Call::kRead);
  }
  if (!status.ok()) return status;
  if (write && request.has_session()) return CheckSessionStamp(request.session());
  return write ? absl::OkStatus() : CheckTerms(request);
}

absl::Status ExchangeStream::CheckTerms(const ExchangeRequest& request) const {
  const auto check = [](const char* key, uint64_t number) {
    if (number <= static_cast<uint64_t>(INT64_MAX)) return absl::OkStatus();
    return absl::InvalidArgumentError(
        fmt::format("holdfast: {} is {}: use a number below 2^63", key, number));
  };
  if (absl::Status status = check(kMaxAgeKey, request.max_age_ms()); !status.ok()) return status;
  return check(kMinRevisionKey, request.min_revision());
}

// ---------------------------------------------------------------- writes

void ExchangeStream::OnResults(const BatchPtr& batch, const Slots& slots,
                               absl::Span<RequestPipeline::SlotResult> results) {
  const uint64_t incarnation = host_->machine->served_store().incarnation;
  absl::MutexLock lock(&mutex_);
  size_t settled = 0;
  for (RequestPipeline::SlotResult& one : results) {
    const size_t slot = slots[one.slot];
    if (!Claim(*batch, slot)) continue;
    ++settled;
    if (end_.has_value()) continue;
    ApplyResult& result = one.result;
    const uint64_t id = batch->request(slot).id();
    std::optional<bool> deduplicated;
    if (result.finality != ApplyResult::Finality::kNone) {
      deduplicated = result.finality == ApplyResult::Finality::kRepeated;
    }
    const auto* put = dynamic_cast<etcdserverpb::PutResponse*>(result.response.get());
    if (result.status.ok() && put != nullptr && !put->has_prev_kv() &&
        put->header().holdfast_rollout() == 0) {
      std::string* out = Tail(incarnation);
      const size_t before = out->size();
      AppendPutReply(id, put->header().revision(), deduplicated, out);
      NoteQueued(out->size() - before, 1);
      continue;
    }
    ExchangeReply reply;
    if (result.status.ok()) {
      reply.set_id(id);
      FillResponse(std::move(result.response), &reply);
    } else {
      reply = ErrorReply(id, result.status);
    }
    if (deduplicated.has_value()) reply.set_deduplicated(*deduplicated);
    Queue(reply, incarnation, nullptr);
  }
  Settle(*batch, settled);
  Flush();
}

// ---------------------------------------------------------------- reads

void ExchangeStream::ReadLinearizable(const BatchPtr& batch, Slots slots) {
  host_->pipeline->LinearizableRead(
      [self = shared_from_this(), batch, slots = std::move(slots)](absl::Status status) {
        if (!status.ok()) {
          for (const uint32_t slot : slots) self->AnswerError(batch, slot, status);
        } else {
          // Freshness 5: the index was asked for after the arrival, so every write acknowledged
          // before the arrival is in the answer.
          self->ReadNow(batch, slots, self->AgeSinceArrival(batch), /*refuse=*/true);
        }
        absl::MutexLock lock(&self->mutex_);
        self->Flush();
      });
}

void ExchangeStream::ReadSerializable(const BatchPtr& batch, const Slots& slots, bool may_refresh) {
  const Slots too_old = ReadNow(batch, slots, AgeFromProof(*host_->node, host_->runtime),
                                /*refuse=*/!may_refresh);
  if (!too_old.empty()) Refresh(batch, too_old);
}

void ExchangeStream::Refresh(const BatchPtr& batch, const Slots& slots) {
  // Who can wait for less must not wait for who asks for more.
  std::map<std::pair<absl::Duration, absl::Duration>, Slots> by_bound;
  const absl::Duration spent = base::Elapsed(batch->arrival, host_->runtime->Sample());
  for (const uint32_t slot : slots) {
    const absl::Duration left = std::clamp(batch->TimeoutOf(slot) - spent, absl::ZeroDuration(),
                                           KvService::kFreshClaimWait);
    by_bound[{*TermsOf(batch->request(slot)).max_age, left}].push_back(slot);
  }
  for (const auto& [bound, bounded] : by_bound) {
    const auto& [max_age, left] = bound;
    const bool asked = RefreshProof(host_->pipeline, max_age, left,
                                    [self = shared_from_this(), batch, bounded = bounded] {
                                      self->ReadSerializable(batch, bounded, /*may_refresh=*/false);
                                      absl::MutexLock lock(&self->mutex_);
                                      self->Flush();
                                    });
    if (!asked) ReadSerializable(batch, bounded, /*may_refresh=*/false);
  }
}

ExchangeStream::Slots ExchangeStream::ReadNow(const BatchPtr& batch, const Slots& slots,
                                              const AgeFn& age, bool refuse) {
  Slots gets, others, too_old;
  for (const uint32_t slot : slots) {
    const ExchangeRequest& request = batch->request(slot);
    if (request.has_range() && IsPlainGet(request.range())) {
      gets.push_back(slot);
    } else {
      others.push_back(slot);
    }
  }
  if (!gets.empty()) ReadGets(batch, std::move(gets), age, refuse, &too_old);
  const absl::Duration slice_end = host_->runtime->Now() + kSlice;
  for (absl::Span<const uint32_t> rest = others; MayRead(batch, rest, refuse, slice_end);
       rest.remove_prefix(1)) {
    if (!ReadOne(batch, rest.front(), age, refuse, nullptr)) too_old.push_back(rest.front());
  }
  return too_old;
}

void ExchangeStream::RefuseTooOld(const BatchPtr& batch, const Slots& slots,
                                  std::optional<absl::Duration> age) {
  const ReplyFreshness fresh = FreshnessOf(age);
  for (const uint32_t slot : slots) {
    const ExchangeRequest& request = batch->request(slot);
    ExchangeReply reply = ErrorReply(request.id(), TooStale(age, *TermsOf(request).max_age));
    SetFreshness(fresh, &reply);
    Answer(batch, slot, reply, nullptr);
  }
}

void ExchangeStream::ReadGets(const BatchPtr& batch, Slots slots, const AgeFn& age, bool refuse,
                              Slots* too_old) {
  // As the unary door: what is too old already is not read.
  const std::optional<absl::Duration> now = age();
  const auto old = std::stable_partition(slots.begin(), slots.end(), [&](uint32_t slot) {
    return !TermsOf(batch->request(slot)).TooOld(now);
  });
  const Slots already(old, slots.end());
  slots.erase(old, slots.end());
  if (refuse) {
    RefuseTooOld(batch, already, now);
  } else {
    too_old->insert(too_old->end(), already.begin(), already.end());
  }
  const absl::Duration slice_end = host_->runtime->Now() + kSlice;
  while (MayRead(batch, slots, refuse, slice_end)) {
    ReadSomeGets(batch, &slots, age, refuse, too_old);
  }
}

bool ExchangeStream::MayRead(const BatchPtr& batch, absl::Span<const uint32_t> slots, bool refuse,
                             absl::Duration slice_end) {
  if (slots.empty()) return false;
  if (absl::MutexLock lock(&mutex_); !end_.has_value()) {
    if (HasRoom() && host_->runtime->Now() < slice_end) return true;
    const bool serializable = WantsSerializable(batch->request(slots.front()));
    Parked rest = {batch, Slots(slots.begin(), slots.end()), serializable, !refuse};
    if (!HasRoom()) {
      parked_.push_back(std::move(rest));
      return false;
    }
    auto next_slice = [self = shared_from_this(), rest = std::move(rest)] {
      self->Resume(rest);
      absl::MutexLock flushing(&self->mutex_);
      self->Flush();
    };
    return !host_->reads->scans().Post(std::move(next_slice), BatchQueue()).ok();
  }
  // Nobody is there any more: they are answered for the count's sake.
  for (const uint32_t slot : slots) {
    AnswerError(batch, slot, absl::CancelledError("the caller has disconnected"));
  }
  return false;
}

void ExchangeStream::Unpark() {
  std::deque<Parked> parked;
  {
    absl::MutexLock lock(&mutex_);
    parked.swap(parked_);
  }
  for (const Parked& one : parked) Resume(one);
  absl::MutexLock lock(&mutex_);
  Flush();
}

void ExchangeStream::Resume(const Parked& reads) {
  if (reads.serializable) return ReadSerializable(reads.batch, reads.slots, reads.may_refresh);
  // Their index is confirmed: whatever is read from now on is linearizable.
  ReadNow(reads.batch, reads.slots, AgeSinceArrival(reads.batch), /*refuse=*/true);
}

bool ExchangeStream::IsAbandoned(const Batch& batch, uint32_t slot) {
  absl::MutexLock lock(&mutex_);
  return cancelled_.contains(batch.request(slot).id()) || end_.has_value() || batch.claimed[slot];
}

void ExchangeStream::ReadSomeGets(const BatchPtr& batch, Slots* slots, const AgeFn& age,
                                  bool refuse, Slots* too_old) {
  struct Piece {
    uint32_t slot = 0;
    size_t begin = 0;
    size_t end = 0;
  };
  const size_t window = std::min(slots->size(), kGetsOfRound);
  std::vector<KvReads::Get> gets;
  gets.reserve(window);
  for (size_t i = 0; i < window; ++i) {
    const ExchangeRequest& request = batch->request((*slots)[i]);
    gets.push_back({request.range().key(), static_cast<int64_t>(request.min_revision())});
  }
  // Estimates, so that buffers are not copied as they grow.
  constexpr size_t kUsualResponseBytes = 384;
  constexpr size_t kEnvelopeBytes = 24;
  std::string responses;
  responses.reserve(std::min(window * kUsualResponseBytes, kMessageBytes));
  std::vector<Piece> pieces;
  std::vector<bool> visited(slots->size());
  pieces.reserve(window);
  const auto answer = [&](size_t i, const absl::Status& status, const storage::KeyValueView* kv,
                          int64_t revision) {
    visited[i] = true;
    const uint32_t slot = (*slots)[i];
    if (!status.ok()) {
      ExchangeReply reply = ErrorReply(batch->request(slot).id(), status);
      SetFreshness(FreshnessOf(age()), &reply);
      Answer(batch, slot, reply, nullptr);
      return true;
    }
    const size_t begin = responses.size();
    AppendGetResponse(kv, revision, &responses);
    pieces.push_back({slot, begin, responses.size()});
    return responses.size() < kMessageBytes;
  };
  host_->reads->GetMany(caller_, gets, answer);
  Slots rest;
  for (size_t i = 0; i < slots->size(); ++i) {
    if (!visited[i]) rest.push_back((*slots)[i]);
  }
  *slots = std::move(rest);

  const std::optional<absl::Duration> now = age();
  const ReplyFreshness fresh = FreshnessOf(now);
  const uint64_t incarnation = host_->machine->served_store().incarnation;
  Slots refused;
  {
    absl::MutexLock lock(&mutex_);
    size_t settled = 0;
    for (const Piece& piece : pieces) {
      const ExchangeRequest& request = batch->request(piece.slot);
      if (TermsOf(request).TooOld(now)) {
        refused.push_back(piece.slot);
        continue;
      }
      if (!Claim(*batch, piece.slot)) continue;
      ++settled;
      if (end_.has_value()) continue;
      const std::string_view response =
          std::string_view(responses).substr(piece.begin, piece.end - piece.begin);
      if (response.size() > host_->options.part_bytes) {
        QueueRange(request.id(), absl::Cord(base::ToAbsl(response)), fresh, incarnation, nullptr);
        continue;
      }
      std::string* out = Tail(incarnation);
      const size_t before = out->size();
      if (before == 0)
        out->reserve(responses.size() - piece.begin + pieces.size() * kEnvelopeBytes);
      AppendRangeReply(request.id(), response, fresh, out);
      NoteQueued(out->size() - before, 1);
    }
    Settle(*batch, settled);
    Flush();
  }
  if (refuse) return RefuseTooOld(batch, refused, now);
  too_old->insert(too_old->end(), refused.begin(), refused.end());
}

bool ExchangeStream::ReadOne(const BatchPtr& batch, uint32_t slot, const AgeFn& age, bool refuse,
                             std::shared_ptr<AnswerBudget::Reservation> reservation) {
  const ExchangeRequest& request = batch->request(slot);
  const ReadTerms terms = TermsOf(request);
  const KvReads::LongRead on_pool = {.reservation = reservation.get(),
                                     .cancelled = [&] { return IsAbandoned(*batch, slot); }};
  const KvReads::LongRead* const long_read = reservation != nullptr ? &on_pool : nullptr;
  ExchangeReply reply;
  EncodedRecords records;
  const auto read = [&](bool* past) {
    absl::Status status;
    if (request.has_range()) {
      status = host_->reads->Evaluate(caller_, request.range(), terms.min_revision, long_read,
                                      reply.mutable_range(), &records);
      *past = status.ok() && TellsOfThePast(request.range(), reply.range());
      ClearHeader(reply.mutable_range()->mutable_header());
    } else {
      status = host_->reads->Evaluate(caller_, request.txn(), terms.min_revision, long_read,
                                      reply.mutable_txn());
      *past = status.ok() && TellsOfThePast(request.txn(), reply.txn());
      ClearHeader(reply.mutable_txn()->mutable_header());
    }
    return status;
  };
  std::optional<absl::Duration> now;
  std::optional<absl::Status> status = ReadWithinMaxAge(terms, age, read, &now);
  if (!status.has_value()) {
    if (!refuse) return false;
    status = TooStale(now, *terms.max_age);
  }
  if (KvReads::IsLong(*status)) {
    ReadScan(batch, slot, age, refuse);
    return true;
  }
  if (status->ok() && request.has_range()) {
    AnswerRange(batch, slot, std::move(records).Finish(std::move(*reply.mutable_range())),
                FreshnessOf(now), std::move(reservation));
    return true;
  }
  if (!status->ok()) reply = ErrorReply(request.id(), *status);
  reply.set_id(request.id());
  SetFreshness(FreshnessOf(now), &reply);
  Answer(batch, slot, reply, std::move(reservation));
  return true;
}

void ExchangeStream::ReadScan(const BatchPtr& batch, uint32_t slot, const AgeFn& age, bool refuse) {
  const bool serializable = WantsSerializable(batch->request(slot));
  auto scan = [self = shared_from_this(), batch, slot, age, serializable, refuse]() {
    // Spare the store a range that may be large.
    if (self->IsAbandoned(*batch, slot)) {
      self->AnswerError(batch, slot, absl::CancelledError("the caller cancelled the request"));
      absl::MutexLock lock(&self->mutex_);
      self->Flush();
      return;
    }
    auto reservation = std::make_shared<AnswerBudget::Reservation>(&self->host_->reads->answers());
    if (!serializable) {
      self->ReadOne(batch, slot, age, /*refuse=*/true, std::move(reservation));
    } else {
      // The claim that the batch began with has aged in the queue.
      const AgeFn fresher = AgeFromProof(*self->host_->node, self->host_->runtime);
      if (!self->ReadOne(batch, slot, fresher, refuse, std::move(reservation))) {
        self->Refresh(batch, {slot});
      }
    }
    absl::MutexLock lock(&self->mutex_);
    self->Flush();
  };
  const absl::Status posted = host_->reads->scans().Post(std::move(scan), peer_);
  if (!posted.ok()) AnswerError(batch, slot, posted);
}

ExchangeStream::AgeFn ExchangeStream::AgeSinceArrival(const BatchPtr& batch) const {
  return [clock = host_->runtime, batch]() -> std::optional<absl::Duration> {
    return base::Elapsed(batch->arrival, clock->Sample());
  };
}

ReplyFreshness ExchangeStream::FreshnessOf(std::optional<absl::Duration> age) const {
  ReplyFreshness fresh;
  if (age.has_value()) fresh.age_ms = static_cast<uint64_t>(RoundUpToMs(*age));
  fresh.source = host_->node->status().role == raft::Role::kLeader ? ExchangeReply::LEADER
                                                                   : ExchangeReply::FOLLOWER;
  return fresh;
}

// ---------------------------------------------------------------- answers

bool ExchangeStream::Claim(Batch& batch, size_t slot) {
  if (batch.claimed[slot]) return false;
  batch.claimed[slot] = true;
  if (!scans_.empty()) {
    scans_.erase(batch.request(slot).id());
    cancelled_.erase(batch.request(slot).id());
  }
  return true;
}

void ExchangeStream::Settle(Batch& batch, size_t count) {
  under_way_ -= count;
  batch.unanswered -= count;
  if (count == 0 || batch.unanswered > 0) return;
  bytes_under_way_ -= batch.bytes;
  const absl::Duration took = base::Elapsed(batch.arrival, host_->runtime->Sample());
  if (took > host_->slow_request)
    LogSlowRequest(*host_, fmt::format("a batch of {}", batch.claimed.size()), caller_, peer_,
                   took);
}

void ExchangeStream::AnswerError(const BatchPtr& batch, size_t slot, const absl::Status& status) {
  Answer(batch, slot, ErrorReply(batch->request(slot).id(), status), nullptr);
}

void ExchangeStream::Answer(const BatchPtr& batch, size_t slot, const ExchangeReply& reply,
                            std::shared_ptr<AnswerBudget::Reservation> reservation) {
  const uint64_t incarnation = host_->machine->served_store().incarnation;
  absl::MutexLock lock(&mutex_);
  if (!Claim(*batch, slot)) return;
  if (!end_.has_value()) Queue(reply, incarnation, std::move(reservation));
  Settle(*batch, 1);
}

void ExchangeStream::AnswerRange(const BatchPtr& batch, size_t slot, absl::Cord response,
                                 const ReplyFreshness& fresh,
                                 std::shared_ptr<AnswerBudget::Reservation> reservation) {
  const uint64_t incarnation = host_->machine->served_store().incarnation;
  absl::MutexLock lock(&mutex_);
  if (!Claim(*batch, slot)) return;
  if (!end_.has_value())
    QueueRange(batch->request(slot).id(), std::move(response), fresh, incarnation,
               std::move(reservation));
  Settle(*batch, 1);
}

void ExchangeStream::QueueRange(uint64_t id, absl::Cord response, const ReplyFreshness& fresh,
                                uint64_t incarnation,
                                std::shared_ptr<AnswerBudget::Reservation> reservation) {
  if (response.size() > host_->options.part_bytes) {
    ExchangeReply reply;
    reply.set_id(id);
    SetFreshness(fresh, &reply);
    return QueueLarge({.id = id,
                       .bytes = EncodeWithRange(reply, std::move(response)),
                       .incarnation = incarnation,
                       .reservation = std::move(reservation)});
  }
  std::string* out = Tail(incarnation);
  const size_t before = out->size();
  const absl::string_view flat = response.Flatten();
  AppendRangeReply(id, {flat.data(), flat.size()}, fresh, out);
  NoteQueued(out->size() - before, 1);
}

void ExchangeStream::QueueLarge(Large large) {
  unread_bytes_ += large.bytes.size();
  large_.push_back(std::move(large));
}

void ExchangeStream::Queue(const ExchangeReply& reply, uint64_t incarnation,
                           std::shared_ptr<AnswerBudget::Reservation> reservation) {
  const size_t size = reply.ByteSizeLong();
  if (size > host_->options.part_bytes) {
    return QueueLarge({.id = reply.id(),
                       .bytes = absl::Cord(reply.SerializeAsString()),
                       .incarnation = incarnation,
                       .reservation = std::move(reservation)});
  }
  std::string* out = Tail(incarnation);
  const size_t before = out->size();
  AppendReply(reply, out);
  NoteQueued(out->size() - before, 1);
}

std::string* ExchangeStream::Tail(uint64_t incarnation) {
  if (out_.empty() || out_.back().bytes.size() > kMessageBytes ||
      out_.back().replies >= kMessageReplies || out_.back().incarnation != incarnation) {
    out_.push_back({.incarnation = incarnation});
  }
  return &out_.back().bytes;
}

void ExchangeStream::NoteQueued(size_t bytes, size_t replies) {
  unread_bytes_ += bytes;
  out_.back().replies += replies;
  host_->counters.replies.Add(replies);
}

bool ExchangeStream::SweepTimeouts(const base::ClockSample& now) {
  absl::MutexLock lock(&mutex_);
  size_t kept = 0;
  for (BatchPtr& batch : timed_) {
    if (batch->unanswered == 0) continue;
    if (now.boot_ns >= batch->first_timeout_ns) {
      size_t settled = 0;
      int64_t next_ns = INT64_MAX;
      for (size_t slot = 0; slot < batch->claimed.size(); ++slot) {
        if (batch->claimed[slot]) continue;
        const absl::Duration timeout = batch->TimeoutOf(slot);
        if (timeout == absl::InfiniteDuration()) continue;
        if (!batch->Over(slot, now)) {
          next_ns = std::min(next_ns, batch->arrival.boot_ns + absl::ToInt64Nanoseconds(timeout));
          continue;
        }
        Claim(*batch, slot);
        ++settled;
        host_->counters.timeouts.Add();
        Queue(ErrorReply(
                  batch->request(slot).id(),
                  absl::DeadlineExceededError(fmt::format(
                      "holdfast: no result within timeout_ms ({}): a write may still take effect",
                      batch->request(slot).timeout_ms()))),
              /*incarnation=*/0, nullptr);
      }
      batch->first_timeout_ns = next_ns;
      Settle(*batch, settled);
    }
    if (batch->first_timeout_ns != INT64_MAX) timed_[kept++] = std::move(batch);
  }
  timed_.resize(kept);
  Flush();
  return kept > 0;
}

}  // namespace holdfast::server
