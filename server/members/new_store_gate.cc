#include "server/members/new_store_gate.h"

#include <algorithm>
#include <utility>

#include "base/log.h"
#include "base/strings.h"
#include "server/features/features.h"
#include "server/members/store_record.h"
#include "server/request/admission.h"

namespace holdfast::server {
namespace {

constexpr absl::Duration kStoreIdPoll = absl::Milliseconds(10);
// The first leader may have to wait for a silent member before it gives the store its id.
constexpr absl::Duration kStoreIdWaitMax = absl::Seconds(6);
static_assert(kStoreIdWaitMax > Features::kAskTimeout);

bool IsClientsWrite(const command::v1::Command& command) {
  return !command.by_member() &&
         (command.has_put() || command.has_delete_range() || command.has_txn() ||
          command.has_lease_grant() || command.has_lease_revoke() || command.has_auth() ||
          command.has_compaction() || command.has_raise_revision());
}

}  // namespace

NewStoreGate::NewStoreGate(MemberContext member, std::function<protocol::StoreId()> store)
    : member_(std::move(member)), store_(std::move(store)), check_store_([this] {
        // A store that is in use is never contested again.
        if (IsInUse(*member_.machine, store_())) member_.admission->SetStoreCheck(nullptr);
        return CheckNotContested(*member_.machine);
      }) {
  member_.admission->SetStoreCheck(&check_store_);
}

NewStoreGate::~NewStoreGate() {
  Stop();
  member_.admission->SetStoreCheck(nullptr);
}

void NewStoreGate::Propose(command::v1::Command command, Done done) {
  if (is_open_ || !IsClientsWrite(command))
    return member_.pipeline->Propose(std::move(command), std::move(done));
  auto resume = [this, command = std::move(command),
                 done = std::move(done)](const absl::Status& status) mutable {
    if (!status.ok()) return std::move(done)({status, nullptr});
    member_.pipeline->Propose(std::move(command), std::move(done));
  };
  Hold({.is_write = true, .resume = std::move(resume)});
}

void NewStoreGate::ProposeShort(command::v1::Command command, Done done) {
  if (is_open_) return member_.pipeline->ProposeShort(std::move(command), std::move(done));
  Propose(std::move(command), std::move(done));
}

void NewStoreGate::ProposeBatch(absl::Span<command::v1::Command* const> commands, BatchDone done) {
  if (is_open_ || commands.empty())
    return member_.pipeline->ProposeBatch(commands, std::move(done));
  std::vector<command::v1::Command> copies;
  for (const command::v1::Command* const command : commands) copies.push_back(*command);
  auto resume = [this, copies = std::move(copies),
                 done = std::move(done)](const absl::Status& status) mutable {
    std::vector<command::v1::Command*> batch;
    std::vector<SlotResult> failures;
    for (command::v1::Command& command : copies) {
      failures.push_back({batch.size(), {status, nullptr}});
      batch.push_back(&command);
    }
    if (!status.ok()) return done(absl::MakeSpan(failures));
    member_.pipeline->ProposeBatch(batch, std::move(done));
  };
  Hold({.is_write = true, .resume = std::move(resume)});
}

void NewStoreGate::LinearizableRead(ReadDone done) {
  if (is_open_ || member_.machine->incarnation() != 0)
    return member_.pipeline->LinearizableRead(std::move(done));
  auto resume = [this, done = std::move(done)](const absl::Status& status) mutable {
    if (!status.ok()) return std::move(done)(status);
    member_.pipeline->LinearizableRead(std::move(done));
  };
  Hold({.is_write = false, .resume = std::move(resume)});
}

void NewStoreGate::Hold(Waiting call) {
  std::unique_lock lock(mutex_);
  if (is_open_ || is_stopped_) {
    lock.unlock();
    return std::move(call.resume)(is_open_ ? absl::OkStatus() : ErrStopped());
  }
  waiting_.push_back(std::move(call));
  timer_.Wake();
}

void NewStoreGate::OnRunningSource(const protocol::StoreId& source) {
  if (!CheckNotContested(*member_.machine).ok()) return;
  const std::lock_guard lock(mutex_);
  running_source_ = source;
  timer_.Wake();
}

absl::Status NewStoreGate::AwaitStore() {
  if (IsInUse(*member_.machine, store_())) return absl::OkStatus();
  // Another member may have recorded that the store is used or contested.
  if (!waits_.CatchUp(*member_.pipeline).ok()) return ErrNoLeader();
  for (absl::Duration waited; member_.machine->incarnation() == 0; waited += kStoreIdPoll) {
    if (waited > kStoreIdWaitMax || !waits_.Pause(kStoreIdPoll)) return ErrNoLeader();
  }
  return absl::OkStatus();
}

absl::Status NewStoreGate::RecordFirstUse() {
  const protocol::StoreId store = member_.machine->store_id();
  if (IsInUse(*member_.machine, store)) return absl::OkStatus();
  if (absl::Status status = CheckNotContested(*member_.machine); !status.ok()) return status;
  std::unique_lock lock(mutex_);
  const protocol::StoreId source = running_source_;
  lock.unlock();
  if (!waits_
           .Propose(*member_.pipeline,
                    source.known() ? MarkContestedCommand(store, source) : MarkUsedCommand(store))
           .ok())
    return ErrNoLeader();
  absl::Status status = CheckNotContested(*member_.machine);
  if (!status.ok()) LOG_ERROR("{}", base::Message(status));
  return status;
}

absl::Duration NewStoreGate::ReleaseWaiting() {
  const absl::Status for_reads = AwaitStore();
  std::unique_lock lock(mutex_);
  std::vector<Waiting> calls = std::exchange(waiting_, {});
  const bool decides = running_source_.known() || std::ranges::any_of(calls, &Waiting::is_write);
  lock.unlock();
  const absl::Status for_writes = for_reads.ok() && decides ? RecordFirstUse() : for_reads;
  for (Waiting& call : calls) std::move(call.resume)(call.is_write ? for_writes : for_reads);
  const bool is_in_use = IsInUse(*member_.machine, store_());
  lock.lock();
  if (is_in_use && waiting_.empty()) is_open_ = true;
  return base::Timer::kUntilWoken;
}

void NewStoreGate::Stop() {
  waits_.Stop();
  timer_.Stop();
  std::unique_lock lock(mutex_);
  is_stopped_ = true;
  std::vector<Waiting> calls = std::exchange(waiting_, {});
  lock.unlock();
  for (Waiting& call : calls) std::move(call.resume)(ErrStopped());
}

}  // namespace holdfast::server
