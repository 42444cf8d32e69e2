#include "server/maintenance/divergence_checker.h"

#include <algorithm>
#include <atomic>
#include <mutex>
#include <utility>
#include <vector>

#include <fmt/format.h>

#include "base/log.h"
#include "base/strings.h"
#include "base/timer.h"
#include "server/peers/peers.h"
#include "server/request/background_task.h"
#include "storage/damage.h"

namespace holdfast::server {

void CheckLog::OnApplied(const storage::AppliedState& /*state*/, const ApplyEffects& effects,
                         bool /*events*/) {
  if (effects.checks.empty()) return;
  absl::MutexLock lock(&mutex_);
  for (const CheckResult& result : effects.checks) {
    kept_.push_back({result.index, DigestOf(result)});
    if (kept_.size() > kKept) kept_.pop_front();
  }
  newest_ = effects.checks.back();
}

std::optional<CheckDigest> CheckLog::Find(Index index) const {
  absl::MutexLock lock(&mutex_);
  const auto it = std::ranges::lower_bound(kept_, index, {}, &Kept::index);
  if (it == kept_.end() || it->index != index) return std::nullopt;
  return it->digest;
}

std::optional<CheckResult> CheckLog::Newest() const {
  absl::MutexLock lock(&mutex_);
  return newest_;
}

class DivergenceChecker::Impl {
 public:
  Impl(const MemberContext& member, const CheckLog* checks, std::string data_dir)
      : member_(member),
        checks_(checks),
        data_dir_(std::move(data_dir)),
        ticker_(member_.runtime, kTick, [this] { Tick(); }) {}

  ~Impl() { Stop(); }

  void Stop() {
    waits_.Stop();
    ticker_.Stop();
  }

  void FenceSelf(Index index, const std::string& why) {
    member_.admission->Fence();
    std::lock_guard lock(mutex_);
    if (!ordered_.has_value()) ordered_ = {member_.ids.self, index, why};
  }

  std::atomic<uint64_t> passes = 0;
  std::atomic<uint64_t> pass_records = 0;

 private:
  // Shared with the pipeline's callback, which may come after Stop.
  struct Proposal {
    std::atomic<bool> answered = false;
    std::atomic<bool> ok = false;
  };

  absl::Duration Now() const { return member_.runtime->Now(); }

  void Tick() {
    std::optional<Divergence::Fence> ordered;
    {
      std::lock_guard lock(mutex_);
      ordered = ordered_;
    }
    if (ordered.has_value()) return EndSelf(*ordered);
    TakeCheck();
    passes = divergence_.passes();
    pass_records = divergence_.pass_records();
    const Divergence::Actions actions = divergence_.Tick(Now(), LookAtCluster());
    for (const std::string& warning : actions.warnings) LOG_ERROR("{}", warning);
    if (actions.self.has_value()) return EndSelf(*actions.self);
    if (actions.check.has_value()) Propose(*actions.check);
    for (const Divergence::Fence& fence : actions.fences) TellToFence(fence);
    for (const Divergence::AlarmChange& change : actions.alarms) Propose(change);
    for (const Divergence::Question& question : actions.questions) Ask(question);
  }

  Divergence::Cluster LookAtCluster() {
    status_ = member_.node->status();
    Divergence::Cluster cluster;
    cluster.self = member_.ids.self;
    cluster.leading = status_.role == raft::Role::kLeader;
    cluster.term = status_.term;
    cluster.settled = status_.membership_settled;
    cluster.voters = status_.membership->voters;
    cluster.learners = status_.membership->learners;
    cluster.revision = member_.machine->applied_state().revision;
    cluster.alarms = member_.machine->alarms();
    return cluster;
  }

  void Propose(const Divergence::NextCheck& next) {
    command::v1::Command command;
    command::v1::Check* check = command.mutable_check();
    check->set_part(next.part);
    check->set_from(next.from);
    check->set_max_records(Divergence::kMaxRecords);
    check->set_max_bytes(Divergence::kMaxBytes);
    const std::optional<CheckResult> newest = checks_->Newest();
    before_ = newest.has_value() ? newest->index : Index();
    check_ = std::make_shared<Proposal>();
    member_.pipeline->Propose(std::move(command), [proposal = check_](ApplyResult result) {
      proposal->ok.store(result.status.ok());
      proposal->answered.store(true);
    });
  }

  // What became of the check that was proposed.
  void TakeCheck() {
    if (check_ == nullptr || !check_->answered.load()) return;
    const std::optional<CheckResult> newest = checks_->Newest();
    if (check_->ok.load() && newest.has_value() && newest->index > before_) {
      divergence_.OnChecked(Now(), *newest);
    } else {
      divergence_.OnCheckFailed(Now());
    }
    check_ = nullptr;
  }

  std::shared_ptr<Proposal> Propose(const Divergence::AlarmChange& change) {
    LOG_WARN("{} the alarm CORRUPT of member {:x}", change.raise ? "raising" : "clearing",
             change.alarm.first);
    command::v1::Command command;
    command.set_by_member(true);
    command::v1::Alarm* alarm = command.mutable_alarm();
    alarm->set_action(change.raise ? command::v1::Alarm::ACTIVATE : command::v1::Alarm::DEACTIVATE);
    alarm->set_member_id(change.alarm.first);
    alarm->set_type(static_cast<uint32_t>(change.alarm.second));
    auto proposal = std::make_shared<Proposal>();
    // Whether it was done shows in the alarms; if not, it comes again.
    member_.pipeline->Propose(std::move(command), [proposal](ApplyResult result) {
      proposal->ok.store(result.status.ok());
      proposal->answered.store(true);
    });
    return proposal;
  }

  void TellToFence(const Divergence::Fence& fence) {
    raft::v1::FenceRequest request;
    request.set_term(status_.term.value);
    request.set_index(fence.index.value);
    request.set_why(fence.why);
    request.set_incarnation(member_.machine->incarnation());
    Call(fence.member, kAskFence, request);
  }

  void Ask(const Divergence::Question& question) {
    raft::v1::DigestsRequest request;
    for (const Index index : question.indexes) request.add_indexes(index.value);
    const raft::v1::DigestsReply reply = Call(question.to, kAskDigests, request);
    for (const raft::v1::DigestsReply::Digest& digest : reply.digests()) {
      if (!digest.known()) continue;
      divergence_.OnDigest(question.to, Index(digest.index()),
                           {digest.low(), digest.high(), digest.records()});
    }
  }

  // Empty: the member did not answer.
  template <class Request, class Reply>
  Reply Call(NodeId to, const PeerRpc<Request, Reply>& question, const Request& request) {
    const auto ask = [&](auto answer) {
      member_.peers->Ask(question, to, request, kCallMax, answer);
    };
    return waits_.Await<absl::StatusOr<Reply>>(ask).value_or(Reply());
  }

  // Never comes back to business as usual.
  void EndSelf(const Divergence::Fence& fence) {
    if (std::exchange(ended_, true)) return;
    member_.admission->Fence();
    LOG_ERROR("this member's data differs from the majority's ({}): it no longer serves clients",
              fence.why);
    if (member_.node->status().role == raft::Role::kLeader) LeaveLeadership();
    waits_.Pause(kFenceGrace);
    member_.on_fatal(storage::DamageError(
        {.part = storage::Damage::Part::kData,
         .file = data_dir_,
         .what = fmt::format("it differs from the data of the majority ({})", fence.why)}));
  }

  void LeaveLeadership() {
    const auto alarm = Propose(
        Divergence::AlarmChange{{member_.ids.self.value, AlarmType::kCorrupt}, /*raise=*/true});
    constexpr absl::Duration kPoll = absl::Milliseconds(5);
    const auto await = [&](const Proposal& proposal, absl::Duration at_most) {
      const absl::Duration deadline = Now() + at_most;
      while (!proposal.answered.load() && Now() < deadline && waits_.Pause(kPoll)) {
      }
    };
    await(*alarm, kLeaveMax);
    const auto transfer = std::make_shared<Proposal>();
    member_.node->TransferLeadership(
        NodeId(), kLeaveMax, [transfer](const absl::Status&) { transfer->answered.store(true); });
    await(*transfer, 2 * kLeaveMax);
  }

  const MemberContext member_;
  const CheckLog* const checks_;
  const std::string data_dir_;

  BackgroundTask waits_;
  std::mutex mutex_;
  std::optional<Divergence::Fence> ordered_;  // under mutex_

  // The ticker's thread.
  Divergence divergence_;
  raft::NodeStatus status_;
  std::shared_ptr<Proposal> check_;
  Index before_;
  bool ended_ = false;
  base::Ticker ticker_;  // last: it uses everything above
};

DivergenceChecker::DivergenceChecker(const MemberContext& member, const CheckLog* checks,
                                     std::string data_dir)
    : impl_(std::make_unique<Impl>(member, checks, std::move(data_dir))) {}
DivergenceChecker::~DivergenceChecker() = default;
void DivergenceChecker::FenceSelf(Index index, const std::string& why) {
  impl_->FenceSelf(index, why);
}
uint64_t DivergenceChecker::passes() const { return impl_->passes; }
uint64_t DivergenceChecker::pass_records() const { return impl_->pass_records; }

void DivergenceChecker::Stop() { impl_->Stop(); }

PeerCheckService::PeerCheckService(const MemberContext& member, const CheckLog* checks,
                                   DivergenceChecker* checker)
    : member_(member), checks_(checks), checker_(checker) {
  kAskDigests.Serve(member.peers->messenger(),
                    [this](const PeerCallRef& call, const auto& request) {
                      kAskDigests.Respond(call, Digests(request));
                    });
  kAskFence.Serve(member.peers->messenger(), [this](const PeerCallRef& call, const auto& request) {
    kAskFence.Respond(call, Fence(request));
  });
}

absl::Status PeerCheckService::CheckAddressee(uint64_t cluster_id, uint64_t to) const {
  if (cluster_id == member_.ids.cluster_id && to == member_.ids.self.value) return absl::OkStatus();
  return {
      absl::StatusCode::kFailedPrecondition,
      fmt::format(
          "a consistency check for member {:x} of cluster {:x} reached member {:x} of cluster {:x}",
          to, cluster_id, member_.ids.self.value, member_.ids.cluster_id)};
}

absl::StatusOr<raft::v1::DigestsReply> PeerCheckService::Digests(
    const raft::v1::DigestsRequest& request) const {
  if (absl::Status status = CheckAddressee(request.cluster_id(), request.to()); !status.ok()) {
    return status;
  }
  if (request.indexes_size() > kIndexesMax) {
    return absl::InvalidArgumentError(
        fmt::format("{} consistency checks in one request; the limit is {}", request.indexes_size(),
                    kIndexesMax));
  }
  raft::v1::DigestsReply reply;
  for (const uint64_t index : request.indexes()) {
    raft::v1::DigestsReply::Digest* digest = reply.add_digests();
    digest->set_index(index);
    const std::optional<CheckDigest> found = checks_->Find(Index(index));
    if (!found.has_value()) continue;
    digest->set_known(true);
    digest->set_low(found->low);
    digest->set_high(found->high);
    digest->set_records(found->records);
  }
  return reply;
}

absl::StatusOr<raft::v1::FenceReply> PeerCheckService::Fence(
    const raft::v1::FenceRequest& request) {
  if (absl::Status status = CheckAddressee(request.cluster_id(), request.to()); !status.ok()) {
    return status;
  }
  // After --force-new-cluster, the old store has the same ids, and its leader still counts this
  // member as its own.
  const bool is_of_other_store = request.incarnation() != 0
                                     ? request.incarnation() != member_.machine->incarnation()
                                     : member_.node->status().role == raft::Role::kLeader;
  if (is_of_other_store)
    return absl::FailedPreconditionError("this member does not follow the leader that sent this");
  LOG_ERROR("the leader of term {} has taken this member out of service: {}", request.term(),
            base::Printable(request.why(), 1000));
  checker_->FenceSelf(Index(request.index()), request.why());
  return raft::v1::FenceReply();
}

}  // namespace holdfast::server
