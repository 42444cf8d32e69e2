#include "server/rollouts/rollout_writer.h"

#include <string>
#include <utility>

#include "absl/strings/ascii.h"
#include "base/log.h"
#include "base/user_text.h"
#include "server/request/write_metadata.h"

namespace holdfast::server {
namespace {

void LogRollout(const v1::Rollout& rollout) {
  const v1::Rollout::State state = rollout.state();
  if (rollout.id() == 0) return;
  const bool failed = rollout.last_failed_id() == rollout.id();
  const std::string what =
      state == v1::Rollout::TRYING     ? fmt::format("at step {}, with {} mirrors chosen",
                                                     rollout.step() + 1, rollout.chosen_size())
      : state == v1::Rollout::WATCHING ? "committed, and being watched"
                                       : absl::AsciiStrToLower(v1::Rollout::State_Name(state));
  base::Log(failed ? base::LogLevel::kWarn : base::LogLevel::kInfo, "{}: {} is {}{}{}",
            base::EscapeForMessage(rollout.prefix()), NameOfRollout(rollout), what,
            rollout.outcome().empty() ? "" : ": ", base::EscapeForMessage(rollout.outcome(), 1000));
}

}  // namespace

absl::Status ErrPlanConflict() {
  return absl::AbortedError(
      "holdfast: the rollout or its keys keep changing; nothing was written: try again");
}

absl::Status RolloutWriter::CatchUp() { return waits_.CatchUp(*member_.pipeline); }

absl::StatusOr<etcdserverpb::ResponseHeader> RolloutWriter::Propose(command::v1::Command command,
                                                                    const Caller& caller) {
  if (command.has_txn() && command.staging() != command::v1::ROLLOUT_END) {
    absl::Status space = member_.admission->CheckSpace(caller, command.ByteSizeLong());
    if (!space.ok()) return space;
  }
  Sign(caller, &command);
  const auto header = std::make_shared<etcdserverpb::ResponseHeader>();
  absl::Status status = waits_.Await([&](auto done) {
    member_.pipeline->Propose(
        std::move(command), [header, done = std::move(done)](const ApplyResult& result) {
          const auto* const txn = dynamic_cast<etcdserverpb::TxnResponse*>(result.response.get());
          if (txn != nullptr) *header = txn->header();
          done(txn != nullptr && !txn->succeeded() ? ErrPlanConflict() : result.status);
        });
  });
  if (!status.ok()) return status;
  return *header;
}

absl::StatusOr<int64_t> RolloutWriter::Write(RolloutPlan plan, const Caller& caller) {
  command::v1::Command command;
  command.mutable_txn()->Swap(&plan.txn);
  command.set_with_marks(true);
  command.set_staging(plan.staging);
  command.set_note(EncodeWithTime(plan.note, member_.runtime->WallTime()));
  const auto header = Propose(std::move(command), caller);
  if (!header.ok()) return header.status();
  LogRollout(plan.record);
  return header->revision();
}

absl::StatusOr<RolloutPlan> RolloutWriter::MakePlan(const StagedPrefix& staged, Plan plan) const {
  const std::shared_ptr<storage::MvccStore> store = member_.machine->store();
  const std::unique_ptr<storage::MvccStore::View> view = store->NewView();
  return plan(RolloutPlanner(*view, staged, member_.machine->incarnation(),
                             absl::ToUnixMillis(member_.runtime->WallTime())));
}

absl::Status RolloutWriter::StartWaiting(const StagedPrefix& staged) {
  absl::StatusOr<RolloutPlan> plan =
      MakePlan(staged, [](const RolloutPlanner& planner) { return planner.Start(); });
  return plan.ok() ? Write(*std::move(plan), kMember).status() : plan.status();
}

}  // namespace holdfast::server
