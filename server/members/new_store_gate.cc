#include "server/members/new_store_gate.h"

#include <algorithm>
#include <utility>
#include <vector>

#include "base/log.h"
#include "base/strings.h"
#include "server/members/store_record.h"
#include "server/request/admission.h"

namespace holdfast::server {
namespace {

constexpr absl::Duration kStoreIdPoll = absl::Milliseconds(10);
constexpr absl::Duration kStoreIdWaitMax = absl::Seconds(6);

bool IsClientsWrite(const command::v1::Command& command) {
  return !command.by_member() &&
         (command.has_put() || command.has_delete_range() || command.has_txn() ||
          command.has_lease_grant() || command.has_lease_revoke() || command.has_auth() ||
          command.has_compaction() || command.has_raise_revision());
}

}  // namespace

NewStoreGate::NewStoreGate(MemberContext context, std::function<protocol::StoreId()> store)
    : CallGate(std::move(context)), store_(std::move(store)), check_store_([this] {
        // A store that is in use is never contested again.
        if (IsInUse(*member().machine, store_())) member().admission->SetStoreCheck(nullptr);
        return CheckNotContested(*member().machine);
      }) {
  member().admission->SetStoreCheck(&check_store_);
}

NewStoreGate::~NewStoreGate() {
  Stop();
  member().admission->SetStoreCheck(nullptr);
}

bool NewStoreGate::Holds(const Call& call) const {
  if (!call.is_write()) return member().machine->incarnation() == 0;
  return std::ranges::any_of(call.commands, IsClientsWrite);
}

void NewStoreGate::OnRunningSource(const protocol::StoreId& source) {
  if (!CheckNotContested(*member().machine).ok()) return;
  const std::lock_guard lock(source_mutex_);
  running_source_ = source;
  Wake();
}

protocol::StoreId NewStoreGate::running_source() {
  const std::lock_guard lock(source_mutex_);
  return running_source_;
}

absl::Status NewStoreGate::AwaitStore() {
  if (IsInUse(*member().machine, store_())) return absl::OkStatus();
  // Another member may have recorded that the store is used or contested.
  if (!waits().CatchUp(*member().pipeline).ok()) return ErrNoLeader();
  for (absl::Duration waited; member().machine->incarnation() == 0; waited += kStoreIdPoll) {
    if (waited > kStoreIdWaitMax || !waits().Pause(kStoreIdPoll)) return ErrNoLeader();
  }
  return absl::OkStatus();
}

absl::Status NewStoreGate::RecordFirstUse() {
  const protocol::StoreId store = member().machine->store_id();
  if (IsInUse(*member().machine, store)) return absl::OkStatus();
  if (absl::Status status = CheckNotContested(*member().machine); !status.ok()) return status;
  const protocol::StoreId source = running_source();
  if (!waits()
           .Propose(*member().pipeline,
                    source.known() ? MarkContestedCommand(store, source) : MarkUsedCommand(store))
           .ok())
    return ErrNoLeader();
  absl::Status status = CheckNotContested(*member().machine);
  if (!status.ok()) LOG_ERROR("{}", base::Message(status));
  return status;
}

absl::Duration NewStoreGate::Step() {
  const absl::Status for_reads = AwaitStore();
  std::vector<Call> calls = TakeWaiting();
  const bool decides = running_source().known() || std::ranges::any_of(calls, &Call::is_write);
  const absl::Status for_writes = for_reads.ok() && decides ? RecordFirstUse() : for_reads;
  for (Call& call : calls) call.Resume(call.is_write() ? for_writes : for_reads);
  if (IsInUse(*member().machine, store_())) OpenIfNoneWaits();
  return base::Timer::kUntilWoken;
}

}  // namespace holdfast::server
