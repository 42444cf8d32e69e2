#include "replication/workers.h"

#include <pthread.h>
#include <sys/prctl.h>

#include <ctime>
#include <utility>

#include "absl/synchronization/notification.h"
#include "base/check.h"
#include "base/inline_work.h"
#include "replication/raft_node.h"

namespace holdfast::raft {
namespace {

void NameThread(const char* name) { prctl(PR_SET_NAME, name); }

// Returns 0 if there is none.
clockid_t CpuClockOfThisThread() {
  clockid_t clock = 0;
  return pthread_getcpuclockid(pthread_self(), &clock) == 0 ? clock : 0;
}

// Returns 0 if the clock is 0, or its thread has ended.
uint64_t CpuNanosOf(clockid_t clock) {
  timespec used = {};
  if (clock != 0) clock_gettime(clock, &used);
  return static_cast<uint64_t>(absl::ToInt64Nanoseconds(absl::DurationFromTimespec(used)));
}

// Call this before a lone item is pushed. If this thread takes inline work and the worker is idle,
// the push then wakes nobody, and this thread calls `run_once` after its current step.
template <class Item, class RunOnce>
void OfferToThisThread(base::BoundedQueue<Item>& queue, RunOnce run_once) {
  base::InlineWork* const work = base::InlineWork::Vacant();
  if (work == nullptr || !queue.TryBorrow()) return;
  work->Put([&queue, run_once](base::InlineWork::Where where) {
    if (where == base::InlineWork::Where::kHere) run_once();
    queue.GiveBack();
  });
}

}  // namespace

// ---------------------------------------------------------------- log

LogWorker::LogWorker(storage::LogStore* log, Durable durable, Fatal fatal, Cut cut)
    : log_(log), durable_(std::move(durable)), fatal_(std::move(fatal)), cut_(std::move(cut)) {}

LogWorker::~LogWorker() { Stop(); }

void LogWorker::Append(AppendBatch batch) {
  if (batch.log.entries.size() == 1) OfferToThisThread(queue_, [this] { RunOnce(); });
  queue_.Push(std::move(batch));
}

void LogWorker::Compact(storage::LogMark mark) { queue_.Push(std::move(mark)); }

void LogWorker::Stop() {
  queue_.Close();
  if (thread_.joinable()) thread_.join();
}

void LogWorker::Start() {
  thread_ = std::thread([this] { Run(); });
}

void LogWorker::Run() {
  NameThread("hf-log");
  for (auto items = queue_.DrainAll(); !items.empty(); items = queue_.DrainAll()) {
    CarryOut(std::move(items));
  }
}

bool LogWorker::RunOnce() {
  auto items = queue_.TakeNow();
  if (items.empty()) return false;
  CarryOut(std::move(items));
  return true;
}

void LogWorker::CarryOut(std::vector<Item> items) {
  std::vector<AppendBatch> group;
  for (Item& item : items) {
    if (auto* batch = std::get_if<AppendBatch>(&item)) {
      group.push_back(std::move(*batch));
      continue;
    }
    WriteAll(std::exchange(group, {}));
    if (failed_) return;
    const absl::Status compacted = log_->Compact(std::get<storage::LogMark>(item));
    if (!compacted.ok()) {
      failed_ = true;
      fatal_(compacted);
      return;
    }
    cut_();
  }
  WriteAll(std::move(group));
}

void LogWorker::WriteAll(std::vector<AppendBatch> group) {
  if (group.empty() || failed_) return;
  std::vector<storage::LogBatch> batches;
  std::vector<Message> after_durable;
  bool reset = false;
  for (AppendBatch& batch : group) {
    reset |= batch.log.reset.has_value();
    if (batch.log.reset || batch.log.hard_state || !batch.log.entries.empty()) {
      batches.push_back(std::move(batch.log));
    }
    std::move(batch.after_durable.begin(), batch.after_durable.end(),
              std::back_inserter(after_durable));
  }
  if (!batches.empty()) {
    const absl::Status written = log_->Append(batches);
    // Nothing is acknowledged after a failed write or fsync, now or ever.
    if (!written.ok()) {
      failed_ = true;
      return fatal_(written);
    }
  }
  durable_(group.back().seq, std::move(after_durable));
  if (reset) cut_();
}

// ---------------------------------------------------------------- apply

ApplyWorker::ApplyWorker(StateMachine* machine, Applied applied, Fatal fatal)
    : machine_(machine), applied_(std::move(applied)), fatal_(std::move(fatal)) {}

ApplyWorker::~ApplyWorker() { Stop(); }

void ApplyWorker::Apply(std::vector<EntryRef> entries) {
  ++items_queued_;
  if (entries.size() == 1) {
    OfferToThisThread(queue_, [this] {
      cpu_clock_ = CpuClockOfThisThread();
      RunOnce();
    });
  }
  queue_.Push(std::move(entries));
}

void ApplyWorker::ReleaseMemory() {
  ++items_queued_;
  queue_.Push(Task([this] {
    if (failed_) return;
    const absl::Status released = machine_->ReleaseMemory();
    failed_ = !released.ok();
    if (failed_) fatal_(released);
  }));
}

// CPU time counts as progress. One entry can take minutes, for example to delete a huge range, and
// a member that was restarted for it would only begin the same entry again.
void ApplyWorker::CheckProgress() {
  const uint64_t done = items_done_;
  stall_watch_.Check(/*has_work=*/items_queued_ > done, done + CpuNanosOf(cpu_clock_));
}

absl::Status ApplyWorker::InstallAndWait(const std::string& dir, const storage::LogMark& mark) {
  absl::Status result;
  absl::Notification done;
  ++items_queued_;
  queue_.Push(Task([&] {
    const auto exempt = stall_watch_.Exempt();
    result = machine_->InstallCheckpoint(dir, mark);
    done.Notify();
  }));
  if (!thread_.joinable()) RunOnce();
  done.WaitForNotification();
  return result;
}

void ApplyWorker::Stop() {
  queue_.Close();
  if (thread_.joinable()) thread_.join();
}

void ApplyWorker::Start() {
  thread_ = std::thread([this] { Run(); });
}

void ApplyWorker::Run() {
  NameThread("hf-apply");
  for (auto items = queue_.DrainAll(); !items.empty(); items = queue_.DrainAll()) {
    cpu_clock_ = CpuClockOfThisThread();
    CarryOut(std::move(items));
  }
}

bool ApplyWorker::RunOnce() {
  auto items = queue_.TakeNow();
  if (items.empty()) return false;
  CarryOut(std::move(items));
  return true;
}

void ApplyWorker::CarryOut(std::vector<Item> items) {
  std::vector<EntryRef> entries;
  for (Item& item : items) {
    if (auto* more = std::get_if<std::vector<EntryRef>>(&item)) {
      std::move(more->begin(), more->end(), std::back_inserter(entries));
      continue;
    }
    ApplyAll(std::exchange(entries, {}));
    std::get<Task>(item)();
  }
  ApplyAll(std::move(entries));
  items_done_ += items.size();
}

void ApplyWorker::ApplyAll(std::vector<EntryRef> entries) {
  if (entries.empty() || failed_) return;
  const absl::Status applied = machine_->Apply(entries);
  if (applied.ok()) return applied_(entries.back()->index);
  failed_ = true;
  fatal_(applied);
}

// ---------------------------------------------------------------- tasks

TaskWorker::TaskWorker(size_t max_tasks) : queue_(max_tasks) {}

void TaskWorker::Start() {
  thread_ = std::thread([this] { Loop(); });
}

TaskWorker::~TaskWorker() { Stop(); }

bool TaskWorker::Run(Task task) { return queue_.TryPush(std::move(task), 1); }

bool TaskWorker::RunOnce() {
  auto tasks = queue_.TakeNow();
  for (Task& task : tasks) task();
  return !tasks.empty();
}

void TaskWorker::Stop() {
  stopping_ = true;
  queue_.Close();
  if (thread_.joinable()) thread_.join();
}

void TaskWorker::Loop() {
  NameThread("hf-task");
  for (auto tasks = queue_.DrainAll(); !tasks.empty(); tasks = queue_.DrainAll()) {
    for (Task& task : tasks) {
      if (stopping_) return;
      task();
    }
  }
}

}  // namespace holdfast::raft
