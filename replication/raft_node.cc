#include "replication/raft_node.h"

#include <unistd.h>
#include <algorithm>
#include <filesystem>
#include <set>
#include <thread>
#include <utility>

#include "base/log.h"
#include "replication/freshness_record.h"
#include "replication/raft_node_impl.h"
#include "replication/recovery.h"

namespace holdfast::raft {
namespace {

size_t BytesOf(const std::vector<Message>& messages) {
  size_t bytes = 0;
  for (const Message& m : messages) {
    bytes += sizeof(Message);
    for (const EntryRef& entry : m.entries) bytes += entry->bytes();
    for (const std::string& payload : m.payloads) bytes += payload.size();
  }
  return bytes;
}

}  // namespace

RaftNodeImpl::RaftNodeImpl(NodeOptions options, Membership bootstrap,
                           const RaftCore::Recovered& recovered, storage::LogStore* log,
                           StateMachine* machine, Transport* transport)
    : options_(std::move(options)),
      log_(log),
      machine_(machine),
      transport_(transport),
      tick_ns_(absl::ToInt64Nanoseconds(options_.tick)),
      grace_ns_(static_cast<int64_t>(options_.leaderless_grace *
                                     static_cast<double>(tick_ns_ * options_.core.election_ticks))),
      core_(options_.core, recovered, options_.seed),
      tracker_(options_.boot, options_.seed ^ options_.boot),
      proposals_(options_.boot, 2 * grace_ns_),
      reads_(absl::ToInt64Nanoseconds(options_.ask_again), options_.boot),
      now_(options_.clock->Sample()),
      next_tick_ns_(now_.boot_ns + tick_ns_),
      leaderless_since_ns_(now_.boot_ns),
      truncation_(options_, *log, core_, disks_, recovered.applied),
      bootstrap_(std::move(bootstrap)),
      inbox_(options_.max_queued_bytes),
      apply_worker_(
          machine, [this](Index index) { PostOrHere([this, index] { core_.OnApplied(index); }); },
          [this](const absl::Status& s) { Fatal(s); }),
      log_worker_(
          log,
          [this](uint64_t seq, std::vector<Message> after_durable) {
            OnDurable(seq, std::move(after_durable));
          },
          [this](const absl::Status& s) { Fatal(s); }, [this] { FreeLogSpace(); }) {
  if (options_.freshness_record != nullptr) {
    if (const auto kept = options_.freshness_record->Read()) {
      tracker_.Restore(*kept, core_.applied());
    }
  }
  if (options_.placement) placement_.emplace(*options_.placement, options_.boot, &core_, &disks_);
  TellTransport();
  // Nobody else could lead: no reason to wait for a timeout.
  if (core_.membership().voters == std::set<NodeId>{options_.core.id}) core_.Campaign();
  Publish();
  FreeLogSpace();  // what an earlier life left behind
}

void RaftNodeImpl::Run() {
  fetcher_.Start();
  maintenance_.Start();
  apply_worker_.Start();
  log_worker_.Start();
  raft_thread_ = std::thread([this] { TakeTurns(); });
  watchdog_.emplace(base::Runtime::System(), StallWatch::kInterval, [this] { RunWatchdog(); });
}

// Log thread. What waited for the disk leaves right from here, one hop earlier; what is addressed
// to ourselves (a candidate's own vote) goes through the core.
void RaftNodeImpl::OnDurable(uint64_t seq, std::vector<Message> after_durable) {
  std::vector<Message> own;
  const auto to_self = [this](const Message& m) { return m.to == options_.core.id; };
  const auto first_own = std::stable_partition(after_durable.begin(), after_durable.end(),
                                               [&](const Message& m) { return !to_self(m); });
  own.assign(std::make_move_iterator(first_own), std::make_move_iterator(after_durable.end()));
  after_durable.erase(first_own, after_durable.end());
  if (!after_durable.empty() && !dead_) transport_->Send(std::move(after_durable));
  PostOrHere([this, seq, own = std::move(own)]() mutable {
    core_.OnDurable(seq);
    if (placement_) placement_->OnDurable(seq, now_.boot_ns);
    SendMessages(std::move(own));
  });
}

bool RaftNodeImpl::TryHere(Input input, size_t bytes) {
  if (in_turn || bytes > kMaxInlineBytes || !lone_ || !inbox_.TryBorrow()) {
    return inbox_.TryPush(std::move(input), bytes);
  }
  BorrowedTurn(std::move(input));
  return true;
}

void RaftNodeImpl::PostOrHere(Input input) {
  if (in_turn || !lone_ || !inbox_.TryBorrow()) return Post(std::move(input));
  BorrowedTurn(std::move(input));
}

void RaftNodeImpl::BorrowedTurn(Input input) {
  Turn(absl::MakeSpan(&input, 1), Ticks::kLeave);
  inbox_.GiveBack();
}

void RaftNodeImpl::Propose(std::string payload, absl::AnyInvocable<void(absl::Status) &&> refused) {
  Take(ProposalBatch(std::move(payload), std::move(refused)));
}

void RaftNodeImpl::ProposeMany(std::vector<std::string> payloads, RefusedMany refused) {
  if (payloads.empty()) return;
  Take(ProposalBatch(std::move(payloads), std::move(refused)));
}

void RaftNodeImpl::Take(ProposalBatch batch) {
  const size_t bytes = batch.bytes + kInputOverhead;
  const auto shared = std::make_shared<ProposalBatch>(std::move(batch));
  const auto add = [this, shared] {
    ExpectClients();
    proposals_.Add(std::move(*shared), now_.boot_ns);
  };
  if (TryHere(add, bytes)) return;
  shared->RefuseAll(inbox_.closed() ? absl::UnavailableError("the node is stopping")
                                    : absl::ResourceExhaustedError("too many requests are queued"));
}

void RaftNodeImpl::ReadIndex(absl::Duration timeout, ReadDone done) {
  auto waiter = std::make_shared<ReadWaiter>(ReadWaiter{DeadlineAfter(timeout), std::move(done)});
  const auto add = [this, waiter] {
    ExpectClients();
    reads_.Add(std::move(*waiter));
  };
  if (TryHere(add, kInputOverhead)) return;
  std::move(waiter->done)(inbox_.closed()
                              ? absl::UnavailableError("the node is stopping")
                              : absl::ResourceExhaustedError("too many requests are queued"));
}

std::optional<Claim> RaftNodeImpl::claim() const {
  absl::MutexLock lock(&published_mutex_);
  return published_claim_;
}

std::optional<Claim> RaftNodeImpl::ClaimFor(Index delivered) const {
  absl::MutexLock lock(&published_mutex_);
  return FreshnessTracker::ClaimAmong(published_pairs_, delivered);
}

void RaftNodeImpl::FreshClaim(absl::Duration max_age, absl::Duration timeout,
                              absl::AnyInvocable<void() &&> done) {
  auto waiter =
      std::make_shared<FreshWaiter>(FreshWaiter{max_age, DeadlineAfter(timeout), std::move(done)});
  const auto wait = [this, waiter] {
    ExpectClients();
    // Beyond the limit the caller gets what there is, as it would after its timeout.
    if (fresh_waiters_.size() >= kMaxFreshWaiters) return std::move(waiter->done)();
    fresh_waiters_.push_back(std::move(*waiter));
  };
  if (inbox_.TryPush(wait, kInputOverhead)) return;
  std::move(waiter->done)();
}

void RaftNodeImpl::Receive(std::vector<Message> messages) {
  const size_t bytes = BytesOf(messages);
  const bool timed = std::ranges::count(messages, MessageType::kReport, &Message::type) > 0;
  const int64_t arrived_ns = timed ? options_.clock->Sample().boot_ns : 0;
  // A full inbox loses messages, as a network may.
  (void)TryHere(
      [this, arrived_ns, messages = std::move(messages)]() mutable {
        for (Message& m : messages) {
          if (m.type == MessageType::kAppend && !disks_.Admit(&m)) continue;
          if (m.type != MessageType::kReport) {
            core_.Step(std::move(m));
          } else if (placement_) {
            QueueReports(placement_->OnReport(m, arrived_ns, now_.boot_ns));
          }
        }
      },
      bytes);
}

void RaftNodeImpl::OnPeerConnected(NodeId peer) {
  if (!options_.placement) return;
  Post([this, peer] { QueueReports(placement_->OnPeerConnected(peer, now_.boot_ns)); });
}

void RaftNodeImpl::OnPeerLost(NodeId peer) {
  Post([this, peer] { core_.OnPeerUnreachable(peer); });
}

void RaftNodeImpl::OnSnapshotReceived(NodeId from, Term term, const storage::LogMark& mark,
                                      std::string dir,
                                      absl::AnyInvocable<void(absl::Status) &&> done) {
  Message m;
  m.type = MessageType::kSnapshot;
  m.from = from;
  m.to = options_.core.id;
  m.term = term;
  m.prev_index = mark.index;
  m.prev_term = mark.term;
  m.payloads = {mark.membership, dir};
  auto in = std::make_shared<SnapshotIn>(SnapshotIn{dir, std::move(done)});
  if (inbox_.TryPush(
          [this, in, m = std::move(m)]() mutable {
            snapshots_in_[in->dir] = std::move(*in);
            core_.Step(std::move(m));
          },
          kInputOverhead)) {
    return;
  }
  std::filesystem::remove_all(in->dir);
  std::move(in->done)(absl::UnavailableError("the member is busy or stopping"));
}

void RaftNodeImpl::ChangeMembers(MemberChange change, absl::Duration timeout, ChangeDone done) {
  auto waiting = std::make_shared<ChangeDone>(std::move(done));
  const auto begin = [this, change = std::move(change), deadline = DeadlineAfter(timeout),
                      waiting] {
    members_.Change(core_, disks_, change, deadline, std::move(*waiting));
  };
  if (inbox_.TryPush(begin, kInputOverhead)) return;
  std::move (*waiting)(inbox_.closed()
                           ? absl::UnavailableError("the node is stopping")
                           : absl::ResourceExhaustedError("too many requests are queued"));
}

void RaftNodeImpl::TransferLeadership(NodeId to, absl::Duration timeout, TransferDone done) {
  auto waiting = std::make_shared<TransferDone>(std::move(done));
  const auto begin = [this, to, deadline = DeadlineAfter(timeout), waiting] {
    members_.Transfer(core_, disks_, to, deadline, std::move(*waiting));
  };
  if (inbox_.TryPush(begin, kInputOverhead)) return;
  std::move (*waiting)(inbox_.closed()
                           ? absl::UnavailableError("the node is stopping")
                           : absl::ResourceExhaustedError("too many requests are queued"));
}

std::vector<RaftNode::PeerStatus> RaftNodeImpl::peers() const {
  absl::MutexLock lock(&published_mutex_);
  return published_peers_;
}

NodeStatus RaftNodeImpl::status() const {
  NodeStatus status;
  std::optional<int64_t> since;
  {
    absl::MutexLock lock(&published_mutex_);
    status = published_;
    since = published_leaderless_since_ns_;
  }
  if (since) status.leaderless = absl::Nanoseconds(options_.clock->Sample().boot_ns - *since);
  return status;
}

void RaftNodeImpl::Rest() {
  Post([this] {
    core_.DropCachedEntries();
    log_->StopKeepingSpares();
    FreeLogSpace();
    truncation_.Rest();
  });
}

void RaftNodeImpl::Stop() {
  absl::MutexLock lock(&stop_mutex_);
  if (std::exchange(stopped_, true)) return;
  watchdog_.reset();
  inbox_.Close();
  if (raft_thread_.joinable()) {
    raft_thread_.join();
  } else {
    RefuseAll();
  }
  fetcher_.Stop();
  maintenance_.Stop();
  log_worker_.Stop();
  apply_worker_.Stop();
  // So that the next start replays nothing. A failure only costs that replay.
  const auto flushed = machine_->Flush();
  if (!flushed.ok()) LOG_WARN("the flush during shutdown failed: {}", flushed.status().ToString());
}

namespace {

void StopTheProcess(const absl::Status& status) {
  LOG_ERROR("fatal error; this member stops to avoid losing or corrupting data: {}",
            status.ToString());
  base::FlushLog();
  _exit(1);
}

absl::StatusOr<std::unique_ptr<RaftNodeImpl>> Make(NodeOptions options, const Membership& bootstrap,
                                                   storage::LogStore* log, StateMachine* machine,
                                                   Transport* transport) {
  const absl::Status valid = options.core.Validate();
  if (!valid.ok()) return valid;
  if (!options.on_fatal) options.on_fatal = StopTheProcess;
  auto recovered = Recover(bootstrap, log, *machine);
  if (!recovered.ok()) return recovered.status();
  return std::make_unique<RaftNodeImpl>(std::move(options), bootstrap, *recovered, log, machine,
                                        transport);
}

}  // namespace

absl::StatusOr<std::unique_ptr<RaftNode>> RaftNode::Open(NodeOptions options,
                                                         const Membership& bootstrap,
                                                         storage::LogStore* log,
                                                         StateMachine* machine,
                                                         Transport* transport) {
  return Make(std::move(options), bootstrap, log, machine, transport);
}

absl::StatusOr<std::unique_ptr<RaftNode>> RaftNode::Start(NodeOptions options,
                                                          const Membership& bootstrap,
                                                          storage::LogStore* log,
                                                          StateMachine* machine,
                                                          Transport* transport) {
  auto node = Open(std::move(options), bootstrap, log, machine, transport);
  if (node.ok()) (*node)->Run();
  return node;
}

absl::StatusOr<std::unique_ptr<SteppedNode>> SteppedNode::Start(NodeOptions options,
                                                                const Membership& bootstrap,
                                                                storage::LogStore* log,
                                                                StateMachine* machine,
                                                                Transport* transport) {
  auto node = Make(std::move(options), bootstrap, log, machine, transport);
  if (!node.ok()) return node.status();
  return *std::move(node);
}

}  // namespace holdfast::raft
