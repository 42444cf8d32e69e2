// One turn of the driver: it steps the core with the queued inputs, and carries out the result.
#include <sys/prctl.h>
#include <algorithm>
#include <filesystem>
#include <utility>

#include "absl/cleanup/cleanup.h"
#include "base/check.h"
#include "base/log.h"
#include "replication/freshness_record.h"
#include "replication/raft_node_impl.h"
#include "storage/damage.h"

namespace holdfast::raft {

void RaftNodeImpl::TakeTurns() {
  prctl(PR_SET_NAME, "hf-raft");
  while (!inbox_.closed()) {
    const int64_t wait_ns = next_tick_ns_ - options_.clock->Sample().boot_ns;
    // Also when a tick is overdue: what was heard meanwhile counts before time does.
    // Nobody borrows before DrainFor, so next_tick_ns_ is ours to read above.
    std::vector<Input> inputs = inbox_.DrainFor(absl::Nanoseconds(std::max<int64_t>(0, wait_ns)));
    Turn(absl::MakeSpan(inputs), Ticks::kRun);
  }
  RefuseAll();
}

void RaftNodeImpl::RunRaft() {
  std::vector<Input> inputs = inbox_.TakeNow();
  Turn(absl::MakeSpan(inputs), Ticks::kRun);
}

// Ticks::kLeave: on a borrowed place. Time is the raft thread's, which wakes for it by itself.
void RaftNodeImpl::Turn(absl::Span<Input> inputs, Ticks ticks) {
  if (dead_) return;
  const auto leave = absl::MakeCleanup([was = std::exchange(in_turn, true)] { in_turn = was; });
  borrowed_ = ticks == Ticks::kLeave;
  if (!borrowed_) ++own_turns_;
  // Taken before anything of this turn is sent: the sample of its probes and rounds.
  now_ = options_.clock->Sample();
  core_.SetCanWait(now_.boot_ns >= clients_expected_until_ns_);
  if (machine_->TakeClientActivity()) ExpectClients();
  for (Input& input : inputs) input();
  ticked_ = false;
  if (ticks == Ticks::kRun) RunTicks();
  OfferProposals();
  OfferReads();
  do {
    Carry(core_.TakeReady());
  } while (core_.HasReady() && !dead_);
  SendMessages(std::exchange(reports_, {}));
  tracker_.OnApplied(core_.applied());
  reads_.OnApplied(core_.applied());
  OfferFresh();
  MaybeFlush();
  MaybeWriteRecord();
  Publish();
  // Whoever is told here finds what it was told in status().
  members_.Offer(core_, now_.boot_ns);
  // Followers too: short of cores, a wake of the raft thread costs more than a shared turn saves.
  lone_ = core_.gathering() || core_.log().last().value - core_.commit().value <= kMaxLoneEntries;
}

void RaftNodeImpl::RunTicks() {
  ticked_ = now_.boot_ns >= next_tick_ns_;
  for (int i = 0; i < kMaxTicksATurn && now_.boot_ns >= next_tick_ns_; ++i) {
    core_.Tick();
    disks_.Tick();
    proposals_.ReleaseRefused();
    next_tick_ns_ += tick_ns_;
  }
  if (now_.boot_ns >= next_tick_ns_) next_tick_ns_ = now_.boot_ns + tick_ns_;
  reads_.Expire(now_.boot_ns);
  if (ticked_ && placement_) QueueReports(placement_->OnTick(now_.boot_ns));
}

void RaftNodeImpl::OfferProposals() {
  proposals_.RecoverLost(core_);
  if (usable_leader() && !core_.transferring_to()) {
    proposals_.OfferTo(core_, now_.boot_ns);
  } else if (leaderless_too_long()) {
    proposals_.RefuseWaiting(absl::UnavailableError("no leader"));
  }
  proposals_.ForgetForwarded(now_.boot_ns);
}

void RaftNodeImpl::OfferReads() {
  if (usable_leader()) {
    if (const auto id = reads_.Ask(now_.boot_ns)) core_.StartRead(*id);
  } else if (leaderless_too_long()) {
    reads_.Refuse(absl::UnavailableError("no leader"));
  }
}

void RaftNodeImpl::OfferFresh() {
  if (fresh_waiters_.empty()) return;
  std::vector<FreshWaiter> still;
  for (FreshWaiter& waiter : std::exchange(fresh_waiters_, {})) {
    const auto& claim = tracker_.claim();
    const bool fresh = claim && claim->AgeAt(now_) <= waiter.max_age;
    if (fresh || !usable_leader() || now_.boot_ns >= waiter.deadline_ns) {
      if (fresh) {
        // The caller asks claim() next, before this turn's Publish.
        absl::MutexLock lock(&published_mutex_);
        published_claim_ = claim;
      }
      std::move(waiter.done)();
    } else {
      still.push_back(std::move(waiter));
    }
  }
  fresh_waiters_ = std::move(still);
  const bool ask = now_.boot_ns - last_urgent_ns_ >= absl::ToInt64Nanoseconds(kUrgentProbeEvery);
  if (fresh_waiters_.empty() || !ask) return;
  last_urgent_ns_ = now_.boot_ns;
  if (core_.role() == Role::kLeader) {
    core_.StartRead(reads_.NextId());  // nobody waits for the read; its round makes the claim (L4)
    return;
  }
  transport_->Send({MakeProbe(core_.leader(), core_.term(), /*urgent=*/true)});
}

// F1: the sample is this turn's, taken before anything of it is sent.
Message RaftNodeImpl::MakeProbe(NodeId leader, Term term, bool urgent) {
  Message probe;
  probe.type = MessageType::kProbe;
  probe.from = options_.core.id;
  probe.to = leader;
  probe.term = term;
  probe.nonce = tracker_.NewProbe(now_);
  probe.boot = tracker_.boot();
  probe.urgent = urgent;
  return probe;
}

void RaftNodeImpl::Carry(Ready ready) {
  if (!ready.damage.empty()) return Fatal(storage::DamageError({.what = ready.damage}));
  const bool new_leader =
      std::exchange(seen_leader_, core_.leader()) != core_.leader() || core_.term() != seen_term_;
  if (core_.term() != seen_term_ || core_.role() != seen_role_) {
    tracker_.ForgetRounds();
    seen_term_ = core_.term();
    seen_role_ = core_.role();
    LOG_INFO("{} at term {}, leader {:x}", RoleName(seen_role_), seen_term_.value,
             core_.leader().value);
  }
  if (ready.round_started) tracker_.OnRoundStarted(*ready.round_started, now_);
  if (!ready.append.snapshot_dir.empty()) InstallSnapshot(ready.append);
  if (dead_) return;
  // What needs no disk leaves first: the others write while this member does.
  SendMessages(std::move(ready.messages));
  if (placement_ && !ready.append.log.entries.empty()) {
    placement_->OnWrite(ready.append.seq, now_.boot_ns);
  }
  if (!ready.append.empty()) log_worker_.Append(std::move(ready.append));
  if (!ready.apply.empty()) {
    apply_worker_.Apply(std::move(ready.apply));
  }
  if (ready.round_confirmed) {
    tracker_.OnRoundConfirmed(ready.round_confirmed->round, ready.round_confirmed->index,
                              core_.applied());
  }
  for (const Message& m : ready.confirms) {
    tracker_.OnConfirm(m.nonce, m.boot, m.read_index, core_.applied());
  }
  for (const ReadGrant& grant : ready.reads) reads_.Grant(grant.read_id, grant.index);
  for (const uint64_t id : ready.reads_dropped) reads_.AskAgain(id);
  if (new_leader) reads_.AskAgainAbove(core_.commit());
  for (const uint64_t id : ready.proposals_refused) proposals_.Refused(id);
  for (const FetchRequest& request : ready.fetches) Fetch(request);
  for (const NodeId peer : ready.snapshots_wanted) SendSnapshotTo(peer);
  if (ready.membership_changed || core_.membership_settled() != settled_) TellTransport();
  // A received snapshot that the core had no use for: its directory goes.
  for (auto& [dir, in] : std::exchange(snapshots_in_, {})) {
    const auto exempt = stall_watch_.Exempt();
    std::filesystem::remove_all(dir);
    std::move(in.done)(absl::OkStatus());
  }
}

void RaftNodeImpl::InstallSnapshot(AppendBatch& append) {
  // It waits for the apply thread, which may be the one that borrowed.
  CHECK(!borrowed_);
  const auto in = snapshots_in_.extract(append.snapshot_dir);
  CHECK(!in.empty());
  LOG_INFO("installing a snapshot at index {}", append.log.reset->index.value);
  const auto exempt = stall_watch_.Exempt();
  // C7: the data first, in one atomic step, then the log; a crash between is finished at start.
  const absl::Status installed =
      apply_worker_.InstallAndWait(append.snapshot_dir, *append.log.reset);
  if (!installed.ok()) {
    Fatal(installed);
    return std::move(in.mapped().done)(installed);
  }
  truncation_.OnSnapshotInstalled(append.log.reset->index);
  std::move(in.mapped().done)(absl::OkStatus());
}

void RaftNodeImpl::TellTransport() {
  settled_ = core_.membership_settled();
  // A member that has joined replays memberships from before its time. They are of no concern to
  // anybody outside the core, where they only keep it from standing for election.
  const NodeId self = options_.core.id;
  const bool past = bootstrap_.learners.contains(self) && !core_.membership().Contains(self) &&
                    !core_.membership().Removed(self);
  membership_ = std::make_shared<Membership>(past ? bootstrap_ : core_.membership());
  transport_->SetMembership(past ? bootstrap_ : core_.Reachable());
}

void RaftNodeImpl::SendMessages(std::vector<Message> messages) {
  if (messages.empty() || dead_) return;
  std::vector<Message> out;
  out.reserve(messages.size() + 1);
  for (Message& m : messages) {
    if (m.to == options_.core.id) {
      core_.Step(std::move(m));
      continue;
    }
    // F1: probes ride along with what we answer to the leader's rounds, one a heartbeat.
    const bool probe_due =
        m.type == MessageType::kHeartbeatReply &&
        now_.boot_ns - last_probe_ns_ >= tick_ns_ * options_.core.heartbeat_ticks;
    if (probe_due) {
      last_probe_ns_ = now_.boot_ns;
      out.push_back(MakeProbe(m.to, m.term, /*urgent=*/false));
    }
    out.push_back(std::move(m));
  }
  if (!out.empty()) transport_->Send(std::move(out));
}

void RaftNodeImpl::Fetch(const FetchRequest& request) {
  const bool queued = fetcher_.Run([this, request] {
    auto read = log_->Read(request.first, request.last, request.max_bytes);
    if (!read.ok() && !absl::IsOutOfRange(read.status())) return Fatal(read.status());
    Post([this, id = request.id,
          entries = read.ok() ? *std::move(read) : std::vector<EntryRef>()]() mutable {
      core_.OnFetched(id, std::move(entries));
    });
  });
  CHECK(queued);  // at most one fetch a peer and one for apply are ever out
}

void RaftNodeImpl::SendSnapshotTo(NodeId peer) {
  if (!disks_.TakeSnapshotOffer(peer)) return core_.OnSnapshotSent(peer, Index(0), false);
  truncation_.BeginSnapshot(peer, core_.term(), core_.applied());
  // The term that asks: a snapshot sent under a later one would speak for another leader.
  const bool queued = maintenance_.Run([this, peer, term = core_.term()] {
    auto taken = machine_->TakeCheckpoint();
    // The data has rotted: no member may begin with it, and this one must not go on with it.
    if (absl::IsDataLoss(taken.status())) return Fatal(taken.status());
    Post([this, peer, term, taken = std::move(taken)]() mutable {
      const bool still_leading = core_.role() == Role::kLeader && core_.term() == term;
      if (!taken.ok() || !still_leading) {
        const auto exempt = stall_watch_.Exempt();
        if (taken.ok()) std::filesystem::remove_all(taken->dir);
        LOG_WARN("cannot prepare a snapshot for member {:x}: {}", peer.value,
                 taken.ok() ? "leadership was lost" : taken.status().ToString());
        truncation_.EndSnapshot(peer, term);
        if (still_leading) core_.OnSnapshotSent(peer, Index(0), false);
        return;
      }
      LOG_INFO("sending member {:x} a snapshot at index {}", peer.value, taken->index.value);
      Transport::SnapshotToSend snapshot;
      snapshot.to = peer;
      snapshot.term = term;
      snapshot.mark = {taken->index, taken->term, core_.MembershipAt(taken->index).Encode()};
      snapshot.dir = taken->dir;
      transport_->SendSnapshot(
          std::move(snapshot), [this, peer, term, ckpt = *taken](absl::Status sent) {
            std::filesystem::remove_all(ckpt.dir);
            if (!sent.ok())
              LOG_WARN("cannot send a snapshot to member {:x}: {}", peer.value, sent.ToString());
            Post([this, peer, term, index = ckpt.index, ok = sent.ok()] {
              truncation_.EndSnapshot(peer, term);
              // One of an earlier term says nothing about what this term sent.
              if (core_.term() == term) core_.OnSnapshotSent(peer, index, ok);
            });
          });
    });
  });
  CHECK(queued);  // at most one snapshot a peer is ever out
}

void RaftNodeImpl::MaybeFlush() {
  const LogTruncation::Step step = truncation_.NextStep();
  if (step == LogTruncation::Step::kTruncate) CompactLog(Index());
  if (step != LogTruncation::Step::kFlush) return;
  const bool queued = maintenance_.Run([this] {
    auto flushed = machine_->Flush();
    if (!flushed.ok()) return Fatal(flushed.status());
    Post([this, index = *flushed] { CompactLog(index); });
  });
  CHECK(queued);
}

void RaftNodeImpl::CompactLog(Index flushed) {
  // After the flush, this leaves the apply thread next to nothing to write.
  if (truncation_.rests()) apply_worker_.ReleaseMemory();
  const Index to = truncation_.TruncationPoint(flushed);
  if (to > core_.log().mark_index()) log_worker_.Compact(core_.CompactTo(to));
}

// Any thread. Not on the log's, where every write would wait for it: after a long snapshot dozens
// of segments go, and each takes a sync.
void RaftNodeImpl::FreeLogSpace() {
  if (freeing_log_.exchange(true)) return;
  const bool queued = maintenance_.Run([this] {
    freeing_log_ = false;
    const absl::StatusOr<bool> more = log_->FreeSpace();
    if (!more.ok()) return Fatal(more.status());
    if (*more) FreeLogSpace();  // behind the flush, the checkpoint or the stop that waits
  });
  if (!queued) freeing_log_ = false;  // it is stopping; the next start goes on
}

void RaftNodeImpl::MaybeWriteRecord() {
  if (options_.freshness_record == nullptr || !tracker_.claim()) return;
  if (now_.boot_ns - last_record_ns_ < absl::ToInt64Nanoseconds(kRecordEvery)) return;
  last_record_ns_ = now_.boot_ns;
  if (record_pending_.exchange(true)) return;  // behind a slow flush: one in the queue is enough
  // F4: the claim is about applied entries, which are durable in the log (C4).
  const bool queued = maintenance_.Run([this, claim = *tracker_.claim()] {
    const absl::Status written = options_.freshness_record->Write(claim);
    if (!written.ok()) LOG_WARN("cannot save the freshness record: {}", written.ToString());
    record_pending_ = false;
  });
  if (!queued) record_pending_ = false;
}

void RaftNodeImpl::Publish() {
  if (usable_leader()) {
    leaderless_since_ns_.reset();
  } else if (!leaderless_since_ns_) {
    leaderless_since_ns_ = now_.boot_ns;
  }
  if (ticked_ || core_.role() != published_role_) PublishPeers();
  published_role_ = core_.role();
  absl::MutexLock lock(&published_mutex_);
  published_.role = core_.role();
  published_.id = options_.core.id;
  published_.leader = usable_leader();
  published_.room_of_others = disks_.room_of_others();
  if (ticked_) disks_.TakeAbandonedAlarms(&abandoned_alarms_);
  published_.is_paused = disks_.is_paused() || disks_.is_stuck();
  published_.hears_leader = static_cast<bool>(core_.leader());
  published_.term = core_.term();
  published_.commit = core_.commit();
  published_.applied = core_.applied();
  published_.last = core_.log().last();
  published_.is_learner = membership_->learners.contains(options_.core.id);
  published_.membership = membership_;
  published_.membership_settled = settled_;
  if (placement_) published_.placement = placement_->status();
  published_.follower_commits = core_.follower_commits();
  published_.proposals_lost = proposals_.lost();
  published_.proposals_rejected = proposals_.rejected();
  published_leaderless_since_ns_ = leaderless_since_ns_;
  published_claim_ = tracker_.claim();
  if (published_pairs_taken_ != tracker_.taken()) {
    published_pairs_taken_ = tracker_.taken();
    published_pairs_ = tracker_.pairs();
  }
}

void RaftNodeImpl::PublishPeers() {
  std::vector<PeerStatus> peers;
  for (const auto& [peer, p] : core_.progress()) {
    peers.push_back({peer, p.match_index, p.state, p.silent_ticks < options_.core.election_ticks,
                     core_.KeepsUp(peer), disks_.IsPaused(peer)});
  }
  absl::MutexLock lock(&published_mutex_);
  published_peers_ = std::move(peers);
}

void RaftNodeImpl::RefuseAll() {
  // Inputs that came after the last turn still hold callers: run them, then refuse everybody.
  for (Input& input : inbox_.DrainAll()) input();
  const absl::Status stopping = absl::UnavailableError("the node is stopping");
  proposals_.RefuseWaiting(stopping);
  reads_.RefuseAll(stopping);
  members_.RefuseAll();
  for (FreshWaiter& waiter : fresh_waiters_) std::move(waiter.done)();
  fresh_waiters_.clear();
  for (auto& [dir, in] : snapshots_in_) std::move(in.done)(stopping);
  snapshots_in_.clear();
}

}  // namespace holdfast::raft
