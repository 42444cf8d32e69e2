#include "server/maintenance/divergence_checker.h"

#include <algorithm>
#include <atomic>
#include <mutex>
#include <utility>
#include <vector>

#include <fmt/format.h>

#include "absl/synchronization/notification.h"
#include "base/log.h"
#include "base/strings.h"
#include "base/timer.h"
#include "server/peers/peer_calls.h"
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
  Impl(const MemberIds& ids, raft::RaftNode* node, KvStateMachine* machine,
       RequestPipeline* pipeline, const CheckLog* checks, Admission* admission,
       Messenger* messenger, const Options& options)
      : ids_(ids),
        node_(node),
        machine_(machine),
        pipeline_(pipeline),
        checks_(checks),
        admission_(admission),
        messenger_(messenger),
        options_(options),
        ticker_(base::Runtime::System(), kTick, [this] { Tick(); }) {}

  ~Impl() { Stop(); }

  void Stop() {
    {
      std::lock_guard lock(mutex_);
      stopping_ = true;
      if (calling_ != nullptr) calling_->Cancel(absl::CancelledError("this member is stopping"));
    }
    ticker_.Stop();
  }

  void FenceSelf(Index index, const std::string& why) {
    admission_->Fence();
    std::lock_guard lock(mutex_);
    if (!ordered_.has_value()) ordered_ = {ids_.self, index, why};
  }

 private:
  // Shared with the pipeline's callback, which may come after Stop.
  struct Proposal {
    std::atomic<bool> answered = false;
    std::atomic<bool> ok = false;
  };

  static absl::Duration Now() { return absl::FromChrono(SteadyNow().time_since_epoch()); }

  void Tick() {
    std::optional<Divergence::Fence> ordered;
    {
      std::lock_guard lock(mutex_);
      ordered = ordered_;
    }
    if (ordered.has_value()) return EndSelf(*ordered);
    TakeCheck();
    const Divergence::Actions actions = divergence_.Tick(Now(), LookAtCluster());
    for (const std::string& warning : actions.warnings) LOG_ERROR("{}", warning);
    if (actions.self.has_value()) return EndSelf(*actions.self);
    if (actions.check.has_value()) Propose(*actions.check);
    for (const Divergence::Fence& fence : actions.fences) TellToFence(fence);
    for (const Divergence::AlarmChange& change : actions.alarms) Propose(change);
    for (const Divergence::Question& question : actions.questions) Ask(question);
  }

  Divergence::Cluster LookAtCluster() {
    status_ = node_->status();
    Divergence::Cluster cluster;
    cluster.self = ids_.self;
    cluster.leading = status_.role == raft::Role::kLeader;
    cluster.term = status_.term;
    cluster.settled = status_.membership_settled;
    cluster.voters = status_.membership->voters;
    cluster.learners = status_.membership->learners;
    cluster.revision = machine_->applied_state().revision;
    cluster.alarms = machine_->alarms();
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
    pipeline_->Propose(std::move(command), [proposal = check_](ApplyResult result) {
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
    pipeline_->Propose(std::move(command), [proposal](ApplyResult result) {
      proposal->ok.store(result.status.ok());
      proposal->answered.store(true);
    });
    return proposal;
  }

  void TellToFence(const Divergence::Fence& fence) {
    raft::v1::FenceRequest request;
    request.set_cluster_id(ids_.cluster_id);
    request.set_to(fence.member.value);
    request.set_term(status_.term.value);
    request.set_index(fence.index.value);
    request.set_why(fence.why);
    Call(fence.member, kAskFence, request);
  }

  void Ask(const Divergence::Question& question) {
    raft::v1::DigestsRequest request;
    request.set_cluster_id(ids_.cluster_id);
    request.set_to(question.to.value);
    for (const Index index : question.indexes) request.add_indexes(index.value);
    const raft::v1::DigestsReply reply = Call(question.to, kAskDigests, request);
    for (const raft::v1::DigestsReply::Digest& digest : reply.digests()) {
      if (!digest.known()) continue;
      divergence_.OnDigest(question.to, Index(digest.index()),
                           {digest.low(), digest.high(), digest.records()});
    }
  }

  // Empty: the member answered at none of its URLs.
  template <class Request, class Reply>
  Reply Call(NodeId member, const PeerQuestion<Request, Reply>& question, const Request& request) {
    const auto urls = status_.membership->peer_urls.find(member);
    if (urls == status_.membership->peer_urls.end()) return {};
    for (const std::string& url : urls->second) {
      std::unique_lock lock(mutex_);
      if (stopping_) break;
      const LinkCallRef call = question.Ask(messenger_, {url, member}, request, kCallMax);
      calling_ = call;
      lock.unlock();
      if (absl::StatusOr<Reply> reply = question.Await(call); reply.ok()) return *std::move(reply);
    }
    return {};
  }

  bool SleepUntil(const std::function<bool()>& condition, absl::Duration at_most) {
    const SteadyTime deadline = SteadyNow() + ToSteady(at_most);
    while (!condition() && SteadyNow() < deadline) {
      std::this_thread::sleep_for(std::chrono::milliseconds(5));
    }
    return condition();
  }

  // Never comes back to business as usual.
  void EndSelf(const Divergence::Fence& fence) {
    if (std::exchange(ended_, true)) return;
    admission_->Fence();
    LOG_ERROR("this member's data differs from the majority's ({}): it no longer serves clients",
              fence.why);
    if (node_->status().role == raft::Role::kLeader) LeaveLeadership();
    SleepUntil([this] { return Stopping(); }, kFenceGrace);
    options_.on_fatal(storage::DamageError(
        {.part = storage::Damage::Part::kData,
         .file = options_.data_dir,
         .what = fmt::format("it differs from the data of the majority ({})", fence.why)}));
  }

  void LeaveLeadership() {
    const auto alarm =
        Propose(Divergence::AlarmChange{{ids_.self.value, AlarmType::kCorrupt}, /*raise=*/true});
    SleepUntil([&] { return alarm->answered.load() || Stopping(); }, kLeaveMax);
    struct Wait {
      absl::Notification done;
    };
    const auto wait = std::make_shared<Wait>();
    node_->TransferLeadership(NodeId(), kLeaveMax,
                              [wait](const absl::Status&) { wait->done.Notify(); });
    SleepUntil([&] { return wait->done.HasBeenNotified() || Stopping(); }, 2 * kLeaveMax);
  }

  bool Stopping() {
    std::lock_guard lock(mutex_);
    return stopping_;
  }

  const MemberIds ids_;
  raft::RaftNode* const node_;
  KvStateMachine* const machine_;
  RequestPipeline* const pipeline_;
  const CheckLog* const checks_;
  Admission* const admission_;
  Messenger* const messenger_;
  const Options options_;

  std::mutex mutex_;
  bool stopping_ = false;                     // under mutex_
  LinkCallRef calling_;                       // under mutex_
  std::optional<Divergence::Fence> ordered_;  // under mutex_

  // The ticker's thread.
  Divergence divergence_;
  raft::NodeStatus status_;
  std::shared_ptr<Proposal> check_;
  Index before_;
  bool ended_ = false;
  base::Ticker ticker_;  // last: it uses everything above
};

DivergenceChecker::DivergenceChecker(const MemberIds& ids, raft::RaftNode* node,
                                     KvStateMachine* machine, RequestPipeline* pipeline,
                                     const CheckLog* checks, Admission* admission,
                                     Messenger* messenger, const Options& options)
    : impl_(std::make_unique<Impl>(ids, node, machine, pipeline, checks, admission, messenger,
                                   options)) {}
DivergenceChecker::~DivergenceChecker() = default;
void DivergenceChecker::FenceSelf(Index index, const std::string& why) {
  impl_->FenceSelf(index, why);
}
void DivergenceChecker::Stop() { impl_->Stop(); }

PeerCheckService::PeerCheckService(const MemberIds& ids, const CheckLog* checks,
                                   DivergenceChecker* checker, Messenger* messenger)
    : ids_(ids), checks_(checks), checker_(checker) {
  kAskDigests.Serve(messenger, [this](const LinkCallRef& call, const auto& request) {
    kAskDigests.Answer(call, Digests(request));
  });
  kAskFence.Serve(messenger, [this](const LinkCallRef& call, const auto& request) {
    kAskFence.Answer(call, Fence(request));
  });
}

absl::Status PeerCheckService::CheckAddressee(uint64_t cluster_id, uint64_t to) const {
  if (cluster_id == ids_.cluster_id && to == ids_.self.value) return absl::OkStatus();
  return {
      absl::StatusCode::kFailedPrecondition,
      fmt::format(
          "a consistency check for member {:x} of cluster {:x} reached member {:x} of cluster {:x}",
          to, cluster_id, ids_.self.value, ids_.cluster_id)};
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
  LOG_ERROR("the leader of term {} has taken this member out of service: {}", request.term(),
            base::Printable(request.why(), 1000));
  checker_->FenceSelf(Index(request.index()), request.why());
  return raft::v1::FenceReply();
}

}  // namespace holdfast::server
