// The batch stream proposes its writes in the order in which they came (Wire W11).
#include <string>
#include <utility>
#include <vector>

#include "base/steady.h"
#include "server/kv/exchange_request.h"
#include "server/kv/exchange_stream.h"

namespace holdfast::server {
namespace {

WritePacer::Write WriteIn(const v1::ExchangeRequest& request) {
  return {.txn = request.has_txn() ? &request.txn() : nullptr,
          .deletion = request.has_delete_range() ? &request.delete_range() : nullptr};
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
  const absl::Duration slice_end = base::SteadyNow() + kSlice;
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
  const BatchPtr batch = writes.batch;
  while (writes.next < writes.slots.size()) {
    Slots cheap;
    bool slice_is_over = false;
    for (; writes.next < writes.slots.size() && !slice_is_over; ++writes.next) {
      const WritePacer::Write write = WriteIn(batch->request(writes.slots[writes.next]));
      if (WritePacer::MayBeCostly(write)) {
        if (pacer.IsCostly(write)) break;
        slice_is_over = base::SteadyNow() >= slice_end;
      }
      cheap.push_back(writes.slots[writes.next]);
    }
    if (!cheap.empty()) ProposeNow(batch, cheap, writes.caller, nullptr);
    if (writes.next == writes.slots.size()) break;
    const auto self = shared_from_this();
    if (slice_is_over) {
      const auto next_slice = [self] { self->ProposeQueued(); };
      if (host_->reads->scans().Post(next_slice, BatchQueue()).ok()) return false;
      continue;
    }
    const uint32_t slot = writes.slots[writes.next++];
    auto go = [self, batch, slot, caller = writes.caller](WritePacer::Turn turn) {
      if (self->IsAbandoned(*batch, slot)) {
        self->AnswerError(batch, slot, absl::CancelledError("the caller has disconnected"));
      } else {
        self->ProposeNow(batch, {slot}, caller, std::move(turn));
      }
      turn.reset();
      self->ProposeQueued();
    };
    const absl::Status paced = pacer.Pace(WriteIn(batch->request(slot)), peer_, std::move(go));
    if (paced.ok()) return false;
    AnswerError(batch, slot, paced);
  }
  return true;
}

void ExchangeStream::ProposeNow(const BatchPtr& batch, const Slots& slots, const Caller& caller,
                                WritePacer::Turn turn) {
  std::vector<command::v1::Command*> commands;
  commands.reserve(slots.size());
  const std::string note = Dated(note_);
  for (const uint32_t slot : slots) {
    commands.push_back(ToCommand(batch->mutable_request(slot), &batch->arena));
    commands.back()->set_note(note);
    Sign(caller, commands.back());
  }
  // Of a caller that is denied already, the witness has heard.
  Witness* const witness = caller == caller_ ? witness_.get() : nullptr;
  host_->pipeline->ProposeBatch(
      commands, [self = shared_from_this(), batch, slots, witness,
                 turn = std::move(turn)](absl::Span<RequestPipeline::SlotResult> results) mutable {
        turn.reset();
        for (const RequestPipeline::SlotResult& one : results) {
          if (witness == nullptr || one.result.status.ok()) continue;
          witness->OnRefused(RequestIn(batch->request(slots[one.slot])), one.result.status);
        }
        self->OnResults(batch, slots, results);
      });
}

}  // namespace holdfast::server
