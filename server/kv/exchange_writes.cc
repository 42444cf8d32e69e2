// Proposes the writes of a batch stream in the order in which they arrived (Wire W11).
#include <algorithm>
#include <string>
#include <utility>
#include <vector>

#include "protocol/key_attributes.h"
#include "server/apply/apply_staging.h"
#include "server/apply/kv_validate.h"
#include "server/kv/exchange_request.h"
#include "server/kv/exchange_stream.h"

namespace holdfast::server {
namespace {

WritePacer::Write WriteIn(const v1::ExchangeRequest& request, const Caller& caller) {
  if (caller.kind == Caller::Kind::kDeniedUser) return {};  // It is emptied before it is proposed.
  return {.txn = request.has_txn() ? &request.txn() : nullptr,
          .deletion = request.has_delete_range() ? &request.delete_range() : nullptr};
}

bool IsAttributed(const v1::ExchangeRequest& request) {
  return request.has_put() ? protocol::HasAttributes(request.put())
                           : request.has_txn() && HasAttributedPut(request.txn());
}

}  // namespace

void ExchangeStream::Propose(const BatchPtr& batch, const Slots& slots, const Caller& caller) {
  {
    const absl::MutexLock lock(&mutex_);
    writes_.push_back({batch, slots, caller});
    queued_write_bytes_ += batch->bytes;
    if (writes_.size() > 1) return;
  }
  ProposeQueued();
}

void ExchangeStream::ProposeQueued() {
  const absl::Duration slice_end = host_->runtime->Now() + kSlice;
  const absl::MutexLock lock(&mutex_);
  for (; !writes_.empty(); writes_.pop_front()) {
    Writes& first = writes_.front();
    mutex_.Unlock();
    const bool done = ProposeSome(first, slice_end);
    mutex_.Lock();
    if (!done) break;
    queued_write_bytes_ -= first.batch->bytes;
  }
  Flush();
}

bool ExchangeStream::ProposeSome(Writes& writes, absl::Duration slice_end) {
  WritePacer& pacer = host_->reads->pacer();
  AttributeGate* const gate = host_->admission->attribute_gate();
  const BatchPtr batch = writes.batch;
  bool gate_is_open = gate == nullptr;
  while (writes.next < writes.slots.size()) {
    Slots cheap;
    bool slice_is_over = false;
    bool at_gate = false;
    for (; writes.next < writes.slots.size() && !slice_is_over; ++writes.next) {
      const v1::ExchangeRequest& request = batch->request(writes.slots[writes.next]);
      if (!gate_is_open && IsAttributed(request)) {
        gate_is_open = gate->IsOpen();
        at_gate = !gate_is_open;
        if (at_gate) break;
      }
      const WritePacer::Write write = WriteIn(request, writes.caller);
      if (WritePacer::MayBeCostly(write)) {
        if (pacer.IsCostly(write)) break;
        slice_is_over = host_->runtime->Now() >= slice_end;
      }
      cheap.push_back(writes.slots[writes.next]);
    }
    if (!cheap.empty() && !ProposeInTurn(batch, cheap, writes.caller, nullptr)) return false;
    if (writes.next == writes.slots.size()) break;
    const auto self = shared_from_this();
    if (at_gate) {
      OpenGate(writes);
      return false;
    }
    if (slice_is_over) {
      const auto next_slice = [self] { self->ProposeQueued(); };
      if (host_->reads->scans().Post(next_slice, BatchQueue()).ok()) return false;
      continue;
    }
    const uint32_t slot = writes.slots[writes.next++];
    auto start = [self, batch, slot,
                  caller = writes.caller](absl::StatusOr<WritePacer::Permit> turn) {
      if (!turn.ok()) {
        self->AnswerError(batch, slot, turn.status());
      } else if (self->IsAbandoned(*batch, slot)) {
        self->AnswerError(batch, slot, absl::CancelledError("the caller has disconnected"));
      } else if (!self->ProposeInTurn(batch, {slot}, caller, std::exchange(*turn, nullptr))) {
        return;
      }
      if (turn.ok()) turn->reset();
      self->ProposeQueued();
    };
    const absl::Status paced =
        pacer.Pace(WriteIn(batch->request(slot), writes.caller), peer_, std::move(start));
    if (paced.ok()) return false;
    AnswerError(batch, slot, paced);
  }
  return true;
}

void ExchangeStream::OpenGate(Writes& writes) {
  // `writes` stays at the front of the queue until ProposeQueued continues.
  auto resume = [self = shared_from_this(), &writes](const absl::Status& status) {
    if (!status.ok()) {
      // Fail the other writes with attributes too, because each would wait as long for the same
      // error.
      const auto rest = writes.slots.begin() + static_cast<ptrdiff_t>(writes.next);
      const auto reject = [&](uint32_t slot) {
        if (!IsAttributed(writes.batch->request(slot))) return false;
        self->AnswerError(writes.batch, slot, status);
        return true;
      };
      writes.slots.erase(std::remove_if(rest, writes.slots.end(), reject), writes.slots.end());
    }
    self->ProposeQueued();
  };
  host_->admission->attribute_gate()->Open(resume);
}

bool ExchangeStream::ProposeInTurn(const BatchPtr& batch, const Slots& slots, const Caller& caller,
                                   WritePacer::Permit turn) {
  WriteQueue& queue = host_->reads->writes();
  size_t bytes = slots.size() * WriteQueue::kOverheadBytes;
  // Check has computed the sizes.
  for (const uint32_t slot : slots) bytes += RequestIn(batch->request(slot)).GetCachedSize();
  if (std::optional<WriteQueue::Ticket> ticket = queue.TryEnter(bytes)) {
    ProposeNow(batch, slots, caller, std::move(turn), *std::move(ticket));
    return true;
  }
  auto start = [self = shared_from_this(), batch, slots, caller,
                turn = std::move(turn)](absl::StatusOr<WriteQueue::Ticket> ticket) mutable {
    Slots wanted;
    for (const uint32_t slot : slots) {
      absl::Status status = ticket.status();
      if (status.ok() && self->IsAbandoned(*batch, slot))
        status = absl::CancelledError("the caller has disconnected");
      status.ok() ? wanted.push_back(slot) : self->AnswerError(batch, slot, status);
    }
    if (ticket.ok()) self->ProposeNow(batch, wanted, caller, std::move(turn), *std::move(ticket));
    self->ProposeQueued();
  };
  queue.Wait(caller.user_id, peer_, bytes, std::move(start));
  return false;
}

// A write takes its room only when it is its turn, because one that waits fills no disk. A push has
// taken its room from the reserve.
absl::Status ExchangeStream::TakeRoom(const v1::ExchangeRequest& request,
                                      const Caller& caller) const {
  if (IsPushWithPut(request) || !(request.has_put() || Puts(request.txn())))
    return absl::OkStatus();
  return host_->admission->CheckSpace(caller, RequestIn(request).GetCachedSize());
}

void ExchangeStream::ProposeNow(const BatchPtr& batch, const Slots& asked, const Caller& caller,
                                WritePacer::Permit turn, WriteQueue::Ticket ticket) {
  std::vector<command::v1::Command*> commands;
  commands.reserve(asked.size());
  Slots slots;
  slots.reserve(asked.size());
  const AttributeGate* const gate = host_->admission->attribute_gate();
  const std::string note = EncodeWithTime(note_, host_->runtime->WallTime());
  for (const uint32_t slot : asked) {
    if (const absl::Status fits = TakeRoom(batch->request(slot), caller); !fits.ok()) {
      AnswerError(batch, slot, fits);
      continue;
    }
    const bool attributed = gate != nullptr && IsAttributed(batch->request(slot));
    command::v1::Command* const command = ToCommand(batch->mutable_request(slot), &batch->arena);
    if (command->has_txn()) host_->reads->ResolveRevisions(command->mutable_txn());
    absl::Status status = host_->admission->CheckRevocations(*command);
    if (status.ok() && attributed) status = gate->Resolve(command);
    if (!status.ok()) {
      AnswerError(batch, slot, status);
      continue;
    }
    command->set_note(note);
    MarkIfPush(command);
    Sign(caller, command);
    commands.push_back(command);
    slots.push_back(slot);
  }
  if (commands.empty()) return;
  // The audit hook has already recorded the denial of a caller that was denied on arrival.
  AuditHook* const audit_hook = caller == caller_ ? audit_hook_.get() : nullptr;
  host_->pipeline->ProposeBatch(
      commands,
      [self = shared_from_this(), batch, slots, audit_hook, turn = std::move(turn),
       ticket = std::move(ticket)](absl::Span<RequestPipeline::SlotResult> results) mutable {
        turn.reset();
        ticket.End(results.front().result.status.ok());
        for (const RequestPipeline::SlotResult& one : results) {
          if (audit_hook == nullptr || one.result.status.ok()) continue;
          audit_hook->OnRejected(RequestIn(batch->request(slots[one.slot])), one.result.status);
        }
        self->OnResults(batch, slots, results);
      });
}

}  // namespace holdfast::server
