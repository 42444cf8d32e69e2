// The driver behind raft_node.h and stepped_node.h. raft_node.cc has the methods that any thread
// may call, and raft_node_turn.cc those that run in a turn.
#pragma once

#include <algorithm>
#include <atomic>
#include <deque>
#include <iterator>
#include <map>
#include <memory>
#include <optional>
#include <string>
#include <thread>
#include <utility>
#include <vector>

#include "absl/synchronization/mutex.h"
#include "base/bounded_queue.h"
#include "base/timer.h"
#include "replication/disk_pressure.h"
#include "replication/log_truncation.h"
#include "replication/member_queue.h"
#include "replication/placement_driver.h"
#include "replication/proposal_queue.h"
#include "replication/raft_node.h"
#include "replication/read_queue.h"
#include "replication/stall_watch.h"
#include "replication/stepped_node.h"
#include "replication/workers.h"

namespace holdfast::raft {

class RaftNodeImpl final : public SteppedNode {
 public:
  RaftNodeImpl(NodeOptions options, Membership bootstrap, const RaftCore::Recovered& recovered,
               storage::LogStore* log, StateMachine* machine, Transport* transport);
  // Without threads: a crash.
  ~RaftNodeImpl() override {
    if (raft_thread_.joinable()) Stop();
  }

  void Run() override;
  void SetGathering(bool on) override {
    Post([this, on] { core_.SetGathering(on); });
  }
  void SetDiskState(const DiskState& disk) override {
    Post([this, disk] { disks_.SetDiskState(disk); });
  }
  std::vector<NodeId> TakeAbandonedAlarms() override {
    absl::MutexLock lock(&published_mutex_);
    return std::exchange(abandoned_alarms_, {});
  }
  void TrimLog() override {
    Post([this] { truncation_.Trim(); });
  }
  void Rest() override;

  void Propose(std::string payload, absl::AnyInvocable<void(absl::Status) &&> refused) override;
  void ProposeMany(std::vector<std::string> payloads, RefusedMany refused) override;
  void ReadIndex(absl::Duration timeout, ReadDone done) override;
  std::optional<Claim> claim() const override;
  std::optional<Claim> ClaimFor(Index delivered) const override;
  void FreshClaim(absl::Duration max_age, absl::Duration timeout,
                  absl::AnyInvocable<void() &&> done) override;
  void Receive(std::vector<Message> messages) override;
  void OnPeerConnected(NodeId peer) override;
  void OnPeerLost(NodeId peer) override;
  void OnSnapshotReceived(NodeId from, Term term, const storage::LogMark& mark, std::string dir,
                          absl::AnyInvocable<void(absl::Status) &&> done) override;
  void ChangeMembers(MemberChange change, absl::Duration timeout, ChangeDone done) override;
  void TransferLeadership(NodeId to, absl::Duration timeout, TransferDone done) override;
  std::vector<PeerStatus> peers() const override;
  NodeStatus status() const override;
  ThreadStalls stalls() const override {
    return {.raft = stall_watch_.stalled_for(), .apply = apply_worker_.stalled_for()};
  }
  void Stop() override;

  void RunRaft() override;
  bool HasInput() const override { return !inbox_.empty(); }
  int64_t next_tick_ns() const override { return next_tick_ns_; }
  bool RunLog() override { return log_worker_.RunOnce(); }
  bool RunApply() override { return apply_worker_.RunOnce(); }
  bool RunFetch() override { return fetcher_.RunOnce(); }
  bool RunMaintenance() override { return maintenance_.RunOnce(); }
  void RunWatchdog() override {
    stall_watch_.Check(/*has_work=*/true, own_turns_);  // Ticks are work even for an idle member.
    apply_worker_.CheckProgress();
  }
  bool HasLogWork() const override { return log_worker_.has_work(); }
  bool HasApplyWork() const override { return apply_worker_.has_work(); }
  bool HasFetchWork() const override { return fetcher_.has_work(); }
  bool HasMaintenanceWork() const override { return maintenance_.has_work(); }
  const RaftCore& core() const override { return core_; }

 private:
  using Input = absl::AnyInvocable<void()>;  // runs in a turn

  // Limits of the driver.
  static constexpr size_t kMaxFreshWaiters = 10000;
  static constexpr size_t kMaxTasks = 1024;  // fetches and maintenance waiting for their thread
  static constexpr int kMaxTicksATurn =
      5;  // after a pause: time that nobody lived through is dropped
  static constexpr size_t kInputOverhead = 128;  // bytes that an input costs beside its payload
  // Larger inputs are no lone requests: whoever brings them has better things to do than a turn.
  static constexpr size_t kMaxInlineBytes = size_t{16} << 10;
  // Entries that are not committed, beside which an input is still a lone one. With more, several
  // writers are at work, and inputs that wait for the raft thread's turn together share its work:
  // taken one by one they make rounds smaller, unless the core gathers them itself.
  static constexpr uint64_t kMaxLoneEntries = 4;
  // After a client's request, a follower wants to hear of commits at once for this long (C12).
  static constexpr absl::Duration kClientsExpectedFor = absl::Seconds(1);
  static constexpr absl::Duration kUrgentProbeEvery = absl::Milliseconds(20);
  static constexpr absl::Duration kRecordEvery = absl::Seconds(1);

  // True while this thread is in a turn of any node. A transport that delivers at once (in tests)
  // would otherwise go from turn to turn on one stack.
  static inline thread_local bool in_turn = false;

  void OnDurable(uint64_t seq, std::vector<Message> after_durable);

  // In a turn.
  void TakeTurns();
  enum class Ticks { kRun, kLeave };
  void Turn(absl::Span<Input> inputs, Ticks ticks);
  void RunTicks();
  void OfferProposals();
  void OfferReads();
  void OfferFresh();
  Message MakeProbe(NodeId leader, Term term, bool urgent);
  void Carry(Ready ready);
  void InstallSnapshot(AppendBatch& append);
  void SendMessages(std::vector<Message> messages);
  void QueueReports(std::vector<Message> reports) {
    std::ranges::move(reports, std::back_inserter(reports_));
  }
  void Fetch(const FetchRequest& request);
  void SendSnapshotTo(NodeId peer);
  void MaybeFlush();
  void CompactLog(Index flushed);
  void FreeLogSpace();
  void ExpectClients() {
    clients_expected_until_ns_ = now_.boot_ns + absl::ToInt64Nanoseconds(kClientsExpectedFor);
    core_.SetCanWait(false);
  }
  void MaybeWriteRecord();
  void TellTransport();
  void Publish();
  void PublishPeers();
  void RefuseAll();

  int64_t DeadlineAfter(absl::Duration timeout) const {
    return options_.clock->Sample().boot_ns + absl::ToInt64Nanoseconds(timeout);
  }
  NodeId usable_leader() const { return disks_.is_paused() ? NodeId() : core_.leader(); }
  bool leaderless_too_long() const {
    if (disks_.is_paused()) return true;
    return leaderless_since_ns_ && now_.boot_ns - *leaderless_since_ns_ > grace_ns_;
  }
  // Any thread. Nothing leaves this member after it, whatever on_fatal does.
  void Fatal(const absl::Status& status) {
    dead_ = true;
    options_.on_fatal(status);
  }
  void Take(ProposalBatch batch);
  void Post(Input input, size_t bytes = 0) { inbox_.Push(std::move(input), bytes); }
  // Any thread. Queues the input or, if the raft thread sleeps, takes its place for one turn. False
  // if the inbox is full or closed. For inputs that can not lead to a wait: never a snapshot.
  [[nodiscard]] bool TryHere(Input input, size_t bytes);
  // As TryHere for inputs that are bounded elsewhere: refused only at the end.
  void PostOrHere(Input input);
  void BorrowedTurn(Input input);

  const NodeOptions options_;
  storage::LogStore* const log_;
  StateMachine* const machine_;
  Transport* const transport_;
  const int64_t tick_ns_;
  const int64_t grace_ns_;

  // Whoever has the turn: the raft thread, or who borrowed its place from the inbox.
  RaftCore core_;
  DiskPressure disks_{&core_};
  FreshnessTracker tracker_;
  ProposalQueue proposals_;
  ReadQueue reads_;
  MemberQueue members_;
  std::optional<PlacementDriver> placement_;
  std::vector<Message> reports_;  // They leave after the turn's Ready has been carried out.
  base::ClockSample now_;
  int64_t next_tick_ns_ = 0;
  bool ticked_ = false;           // in this turn
  bool borrowed_ = false;         // this turn is not the raft thread's
  std::atomic<bool> lone_{true};  // written in turns; as of the last one, see kMaxLoneEntries
  std::optional<int64_t> leaderless_since_ns_;
  Term seen_term_;
  NodeId seen_leader_;
  Role seen_role_ = Role::kFollower;
  Role published_role_ = Role::kFollower;
  int64_t clients_expected_until_ns_ = 0;
  int64_t last_probe_ns_ = 0;
  int64_t last_urgent_ns_ = 0;
  int64_t last_record_ns_ = 0;
  std::atomic<bool> record_pending_{false};
  std::atomic<bool> freeing_log_{false};
  struct FreshWaiter {
    absl::Duration max_age;
    int64_t deadline_ns;
    absl::AnyInvocable<void() &&> done;
  };
  std::vector<FreshWaiter> fresh_waiters_;
  struct SnapshotIn {
    std::string dir;
    absl::AnyInvocable<void(absl::Status) &&> done;
  };
  std::map<std::string, SnapshotIn> snapshots_in_;
  LogTruncation truncation_;
  const Membership bootstrap_;
  std::shared_ptr<const Membership> membership_;
  bool settled_ = false;  // membership_settled(), as the transport was told
  std::atomic<bool> dead_{false};
  // Borrowed turns run no ticks, so they are not progress. A stuck borrower stops this count too.
  std::atomic<uint64_t> own_turns_{0};
  StallWatch stall_watch_;

  base::BoundedQueue<Input> inbox_;

  mutable absl::Mutex published_mutex_;
  NodeStatus published_ ABSL_GUARDED_BY(published_mutex_);
  std::optional<int64_t> published_leaderless_since_ns_ ABSL_GUARDED_BY(published_mutex_);
  std::optional<Claim> published_claim_ ABSL_GUARDED_BY(published_mutex_);
  std::deque<Claim> published_pairs_ ABSL_GUARDED_BY(published_mutex_);
  uint64_t published_pairs_taken_ ABSL_GUARDED_BY(published_mutex_) = 0;
  std::vector<NodeId> abandoned_alarms_ ABSL_GUARDED_BY(published_mutex_);
  std::vector<PeerStatus> published_peers_ ABSL_GUARDED_BY(published_mutex_);

  absl::Mutex stop_mutex_;
  bool stopped_ ABSL_GUARDED_BY(stop_mutex_) = false;

  TaskWorker fetcher_{kMaxTasks};
  TaskWorker maintenance_{kMaxTasks};
  ApplyWorker apply_worker_;
  LogWorker log_worker_;
  std::thread raft_thread_;
  std::optional<base::Ticker> watchdog_;
};

}  // namespace holdfast::raft
