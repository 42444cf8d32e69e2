#include "server/kv/session_evictor.h"

#include <cstdint>
#include <memory>
#include <utility>

#include "base/log.h"
#include "base/log_limit.h"
#include "server/apply/session_census.h"
#include "server/apply/state_machine.h"
#include "server/request/request_pipeline.h"
#include "wire/etcd/etcd_errors.h"

namespace holdfast::server {
namespace {

// Returns no session if another member, or the last round, has already made room.
absl::StatusOr<std::vector<uint64_t>> SessionsToDrop(const KvStateMachine& machine,
                                                     size_t room_needed) {
  const std::shared_ptr<storage::MvccStore> store = machine.store();
  const std::unique_ptr<storage::MvccStore::View> view = store->NewView();
  const absl::StatusOr<SessionClockRecord> clock = ReadSessionClock(*view);
  if (!clock.ok()) return clock.status();
  if (clock->sessions + room_needed <= kSessionsMax) return std::vector<uint64_t>();
  return LongestIdleSessions(*view, SessionEvictor::kSessionsPerRound);
}

}  // namespace

void SessionEvictor::MakeRoom(Done done) {
  std::unique_lock lock(mutex_);
  absl::Status status =
      waiting_.size() < kSessionsPerRound ? absl::OkStatus() : ErrTooManyRequests();
  if (waiting_.empty()) status = rounds_.Post([this] { RunRound(); });
  if (status.ok()) return waiting_.push_back(std::move(done));
  lock.unlock();
  std::move(done)(status);
}

void SessionEvictor::Stop() {
  waits_.Stop();
  rounds_.Stop();
}

void SessionEvictor::RunRound() {
  std::unique_lock lock(mutex_);
  std::vector<Done> round = std::exchange(waiting_, {});
  lock.unlock();
  const absl::Status status = DropIdleSessions(round.size());
  for (Done& done : round) std::move(done)(status);
}

absl::Status SessionEvictor::DropIdleSessions(size_t room_needed) {
  const absl::StatusOr<std::vector<uint64_t>> ids = SessionsToDrop(*member_.machine, room_needed);
  member_.StopIfDamaged(ids.status());
  if (!ids.ok() || ids->empty()) return ids.status();
  static base::LogLimit limit;
  if (limit.Allow()) {
    LOG_WARN(
        "all {} write sessions are in use, so the {} longest idle ones are dropped: `holdfastctl "
        "doctor` shows who holds them",
        kSessionsMax, ids->size());
  }
  std::vector<command::v1::Command> closes(ids->size());
  std::vector<command::v1::Command*> batch;
  for (size_t i = 0; i < closes.size(); ++i) {
    closes[i].mutable_session_close()->set_session((*ids)[i]);
    closes[i].set_by_member(true);
    batch.push_back(&closes[i]);
  }
  return waits_.Await([&](const auto& done) {
    member_.pipeline->ProposeBatch(
        batch, [done, left = batch.size(),
                status = absl::Status()](absl::Span<RequestPipeline::SlotResult> results) mutable {
          for (const RequestPipeline::SlotResult& one : results) status.Update(one.result.status);
          left -= results.size();
          if (left == 0) done(status);
        });
  });
}

}  // namespace holdfast::server
