#include "server/kv/write_pacer.h"

#include <algorithm>
#include <cstdint>
#include <mutex>
#include <string>
#include <utility>
#include <vector>

#include "server/kv/write_memory.h"
#include "storage/mvcc/mvcc_store.h"

namespace holdfast::server {
namespace {

// A transaction is not examined if it makes at most this many reads, all of single keys at the
// newest revision.
constexpr size_t kFewReads = 8;

// Calls `visit(key, range_end, revision)` for each read that applying the write may make, in both
// branches of a transaction.
template <class Visit>
void ForEachReadOf(WritePacer::Write write, Visit visit) {
  if (write.deletion != nullptr) visit(write.deletion->key(), write.deletion->range_end(), 0);
  std::vector<const etcdserverpb::TxnRequest*> nested;
  for (const etcdserverpb::TxnRequest* txn = write.txn; txn != nullptr;) {
    for (const etcdserverpb::Compare& compare : txn->compare()) {
      visit(compare.key(), compare.range_end(), 0);
    }
    for (const auto* branch : {&txn->success(), &txn->failure()}) {
      for (const etcdserverpb::RequestOp& op : *branch) {
        const auto& range = op.request_range();
        const auto& deletion = op.request_delete_range();
        if (op.has_request_range()) visit(range.key(), range.range_end(), range.revision());
        if (!deletion.range_end().empty()) visit(deletion.key(), deletion.range_end(), 0);
        if (op.has_request_txn()) nested.push_back(&op.request_txn());
      }
    }
    txn = nested.empty() ? nullptr : nested.back();
    if (txn != nullptr) nested.pop_back();
  }
}

}  // namespace

bool WritePacer::MayBeCostly(Write write) {
  size_t reads = 0;
  bool visits_many = false;
  ForEachReadOf(write, [&](const std::string& /*key*/, const std::string& end, int64_t revision) {
    ++reads;
    visits_many = visits_many || !end.empty() || revision > 0;
  });
  return visits_many || reads > kFewReads;
}

bool WritePacer::Exceeds(Write write, size_t work) const {
  const std::shared_ptr<storage::MvccStore> store = member_.machine->store();
  const std::unique_ptr<storage::MvccStore::View> view = store->NewView();
  size_t spent = 0;
  bool exceeded = false;
  view->SetWorkMeter([&](size_t step) {
    exceeded = std::exchange(spent, spent + step) > work;
    return !exceeded;
  });
  ForEachReadOf(write, [&](const std::string& key, const std::string& end, int64_t revision) {
    if (exceeded) return;
    storage::RangeResult unused;
    // Errors are ignored here, because the write itself will run into them again.
    view->Range({.key = key,
                 .range_end = end,
                 .revision = revision,
                 .count_only = true,
                 .sum_bytes = true},
                &unused)
        .IgnoreError();
  });
  return exceeded;
}

absl::Status WritePacer::Pace(Write write, std::string_view caller, StartWrite start) {
  return pool_.Post(
      [this, write, start = std::move(start)]() mutable { GrantPermit(write, std::move(start)); },
      caller);
}

absl::Status WritePacer::CheckMemory(Write write) const {
  const std::shared_ptr<storage::MvccStore> store = member_.machine->store();
  const WriteMemory memory(store.get(), write_memory_);
  return write.txn != nullptr ? memory.Check(*write.txn) : memory.Check(*write.deletion);
}

void WritePacer::GrantPermit(Write write, StartWrite start) {
  const bool pauses = Exceeds(write, kVeryCostlyWork);
  std::unique_lock large_write(large_write_mutex_, std::defer_lock);
  // A write takes less than eight bytes of memory for each unit of work.
  if (write_memory_ != SIZE_MAX && Exceeds(write, write_memory_ / 8)) {
    large_write.lock();
    if (const absl::Status fits = CheckMemory(write); !fits.ok()) {
      large_write.unlock();
      return std::move(start)(fits);
    }
  }
  const absl::Duration begin = member_.runtime->Now();
  const auto grant_permit = [&start](auto end) {
    std::exchange(
        start, nullptr)(Permit(nullptr, [end](const void* /*nothing*/) { end(absl::OkStatus()); }));
  };
  waits_.Await(grant_permit).IgnoreError();
  if (large_write.owns_lock()) large_write.unlock();
  if (start != nullptr) return std::move(start)(Permit());  // The pacer has been stopped.
  if (pauses) waits_.Pause(std::min(kPauseFactor * (member_.runtime->Now() - begin), kPauseMax));
}

void WritePacer::Stop() {
  waits_.Stop();
  pool_.Stop();
}

}  // namespace holdfast::server
