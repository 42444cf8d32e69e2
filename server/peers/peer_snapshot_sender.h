// The sending end of InstallSnapshot: one thread and one call a snapshot.
//
// A transfer that breaks is tried again, from where the receiver's last synced byte is, with the
// same checkpoint: a new one would cost a flush, and share no byte with what is there already. It
// is given up when this member no longer leads in that term, when the receiver is no longer a
// member, when nothing more arrived for snapshot_retry_for (the checkpoint and the log behind it
// take room), and when its time is over (see Budget). Then the caller makes a new one.
//
// Limits: kMaxOutgoingSnapshots at once, one a peer; one chunk in memory each; all together no
// faster than snapshot_bytes_per_second.
#pragma once

#include <atomic>
#include <functional>
#include <list>
#include <memory>
#include <mutex>
#include <optional>
#include <string>
#include <vector>

#include "absl/functional/any_invocable.h"
#include "absl/status/status.h"
#include "base/pool.h"
#include "holdfast/raft.pb.h"
#include "server/peers/peer_calls.h"
#include "server/peers/peer_snapshot_rate.h"
#include "server/peers/peer_transport.h"

namespace holdfast::server {

inline constexpr size_t kMaxOutgoingSnapshots = 4;

class SnapshotSender {
 public:
  using Done = absl::AnyInvocable<void(absl::Status) &&>;
  // What the world is like, asked again and again. Called without a lock of ours.
  struct World {
    // None: it is no member.
    std::function<std::vector<std::string>(NodeId)> urls;
    std::function<bool(Term)> leads_in;
    // Whether the Raft stream to it stands, and not only a relay.
    std::function<bool(NodeId)> connected;
  };

  SnapshotSender(const PeerTransport::Options& options, Messenger* messenger, World world)
      : options_(options),
        messenger_(messenger),
        world_(std::move(world)),
        rate_(options.snapshot_bytes_per_second) {}

  // Any thread, does not block. Calls `done` exactly once: on a thread of ours, or at once with
  // ResourceExhausted, AlreadyExists (one is on its way to this peer) or Unavailable (stopping).
  void Send(raft::Transport::SnapshotToSend snapshot, Done done);
  // To be called about once a second: gives up what does not move or has lost its sense.
  void Tend(SteadyTime now);
  // Cancels everything and waits; every `done` has been called when it returns.
  void Stop();

 private:
  struct Job {
    raft::Transport::SnapshotToSend snapshot;
    Done done;
    // When Tend cancels the call, unless it moves before.
    std::atomic<SteadyTime> stall_at{SteadyTime::max()};
    PeerCallRef call;   // guarded by mutex_; of the last try
    absl::Status over;  // guarded by mutex_; not OK: give up, and why

    // The thread's own.
    raft::v1::SnapshotMeta meta;
    uint64_t bytes = 0;
    SteadyTime deadline;
    uint64_t furthest = 0;  // where the best try got to
    uint64_t sent = 0;      // by all tries
    SteadyTime next_report;
  };

  void Run(Job* job);
  absl::Status SendWithRetries(Job* job);
  absl::Status Try(Job* job);
  absl::Status TryOn(Job* job, const PeerCallRef& call);
  // An error of ours. OK: everything was sent and answered with `installed`, or the call is over
  // and its status tells why.
  absl::Status Push(Job* job, PeerCall* call, uint64_t* installed);
  // False, with `*error` still OK, when the receiver has ended the call.
  bool SendFiles(Job* job, uint64_t have_bytes, PeerCall* call, absl::Status* error);
  bool SendFile(Job* job, int number, uint64_t skip, uint64_t before, PeerCall* call,
                absl::Status* error);
  void Report(Job* job, uint64_t at, SteadyTime now) const;
  // Until `moment`, or until the job is over, whose reason is returned then.
  absl::Status WaitUntil(Job* job, SteadyTime moment);
  // REQUIRES: mutex_ is held.
  void GiveUp(Job* job, absl::Status why);

  const PeerTransport::Options options_;
  Messenger* const messenger_;
  const World world_;
  SnapshotRate rate_;
  mutable std::mutex mutex_;
  base::SteadyCondVar changed_;
  bool stopping_ = false;  // guarded by mutex_
  std::list<Job> jobs_;    // guarded by mutex_
  // A job keeps its thread while it calls `done`, which may ask for the next one.
  base::Pool threads_{options_.runtime, "hf-snapshot", kMaxOutgoingSnapshots,
                      kMaxOutgoingSnapshots};
};

}  // namespace holdfast::server
