// One door for everything that needs the cluster: proposals that wait for their result, and reads
// that wait for their index.
//
// Write path: kv_service -> RequestPipeline::Propose -> RaftNode -> RaftCore (leader) -> LogStore
//             -> StateMachine::Apply -> RequestPipeline::Complete -> kv_service answers.
// Threads: all methods from any thread, none blocks. Callbacks run on the pipeline's own responder
// threads, never on an owner thread of the node: finishing an RPC makes system calls. (But for
// ProposeShort; and after Stop there are none left: then a callback runs on the thread that brings
// its answer.)
// Lifetime: the node holds callbacks into the pipeline, so the pipeline must outlive it; and Stop
// comes before the node is destroyed, as does the last call of Propose, LinearizableRead and
// FreshClaim.
// Limits: `max_waiting` proposals (each of a batch counts) and reads; beyond it kTooManyRequests at
// once. The responders' queues hold answers of waiting requests only, so the same limit bounds
// them.
#pragma once

#include <cstdint>
#include <memory>
#include <vector>

#include "absl/functional/any_invocable.h"
#include "absl/status/status.h"
#include "absl/status/statusor.h"
#include "absl/time/time.h"
#include "absl/types/span.h"
#include "base/runtime.h"
#include "holdfast/command.pb.h"
#include "replication/raft_node.h"
#include "server/apply/apply_result.h"

namespace holdfast::server {

class KvStateMachine;

// etcd's: how long a request waits for its answer.
inline absl::Duration RequestTimeout(absl::Duration election_timeout) {
  return absl::Seconds(5) + 2 * election_timeout;
}

class RequestPipeline : public Proposer {
 public:
  struct Options {
    uint64_t origin = 0;  // random per process start; in every Command
    absl::Duration request_timeout = absl::Seconds(7);  // etcd: 5 s + 2 election timeouts
    absl::Duration election_timeout = absl::Seconds(1);
    // Without a leader for this many election timeouts, what waits since as long is answered at
    // once: writes must fail fast when the quorum is gone.
    double leaderless_grace = 2.0;
    size_t max_request_bytes = 1536 * 1024;
    size_t max_waiting = 100000;
    int responder_threads = 1;
    // How often deadlines are looked at, while something waits.
    absl::Duration sweep_interval = absl::Milliseconds(50);
  };
  // REQUIRES: origin != 0, responder_threads > 0.
  static std::unique_ptr<RequestPipeline> Create(base::Runtime* runtime, const Options& options);

  // The node is made after the state machine, which needs this pipeline: set once, before use.
  virtual void SetNode(raft::RaftNode* node) = 0;
  // From now on, writes are checked against this machine's schemas. Set once, before use. A write
  // whose check takes long is proposed after later ones, also in a batch.
  virtual void SetSchemasOf(const KvStateMachine* /*machine*/) {}

  // Fills origin and sequence, encodes, proposes. `done` is called exactly once. Errors by outcome:
  // certainly without effect (ErrNoLeader, ErrTooManyRequests, ErrRequestTooLarge, ErrStopped while
  // refused; InvalidArgument for a command that could not be read back) or unknown (ErrTimeout*,
  // ErrStopped for what waited when Stop came).
  using Done = absl::AnyInvocable<void(ApplyResult) &&>;
  virtual void Propose(holdfast::command::v1::Command command, Done done) = 0;
  // As Propose, for a `done` that is as short as handing it over would be: where one step of
  // applying has at most kToldHereMax results, it is told right there, on the apply thread, which
  // saves the wake of a responder. It must not call Stop, nor wait for anything.
  static constexpr size_t kToldHereMax = 64;
  virtual void ProposeShort(holdfast::command::v1::Command command, Done done) {
    Propose(std::move(command), std::move(done));
  }

  // As Propose for each command, in this order, at the price of about one: sets origin and sequence
  // in the commands and encodes them; they are not needed after the call. `done` is called with
  // results until each slot was told exactly once, a few at a time, never two calls at once. For a
  // single command, it is called as that of ProposeShort is.
  struct SlotResult {
    size_t slot = 0;
    ApplyResult result = {};
  };
  using BatchDone = absl::AnyInvocable<void(absl::Span<SlotResult> results)>;
  virtual void ProposeBatch(absl::Span<holdfast::command::v1::Command* const> commands,
                            BatchDone done) = 0;

  // `done` with OK once a read of the applied state is linearizable.
  using ReadDone = absl::AnyInvocable<void(absl::Status) &&>;
  virtual void LinearizableRead(ReadDone done) = 0;
  // How often that was called.
  virtual uint64_t linearizable_reads() const { return 0; }
  // Proposals that were turned away or given up, whether or not they took effect.
  virtual uint64_t failed_proposals() const { return 0; }
  // As RaftNode::FreshClaim, on a responder thread.
  virtual void FreshClaim(absl::Duration max_age, absl::Duration timeout,
                          absl::AnyInvocable<void() &&> done) = 0;

  // Fails everything that waits with ErrStopped; later calls are refused. Returns when no callback
  // runs on a responder thread, nor one of ProposeShort where its command was applied; a result
  // that was on its way to a responder may still be told on the thread that brings it. Idempotent.
  // Not from a callback.
  virtual void Stop() = 0;
};

}  // namespace holdfast::server
