// Carries what the state machine applies to everybody who watches: ordered, unique, nothing left
// out, a revision never torn; in bounded memory, however slow a consumer is.
//
//   apply thread --copy--> pending batch --[dispatch thread]--> streams' queues --> WatchSink
//                          history, recent --[catch-up thread]--^
//
// A watch is *synced* or *lagging*. A synced one lies in an index of keys, and every event of a
// dispatched batch that concerns it goes into its stream's queue. If the queue is full, the watch
// becomes lagging: all that is kept of it is the next revision that it needs. Once its stream has
// drained below half, the catch-up thread reads on from there: from the events that were
// dispatched last (`recent`), or else from the store's history, a bounded chunk at a time, several
// watches with nearby revisions in one pass, streams taking turns. A new watch begins in the same
// way.
//
// Why nothing is lost or doubled: `dispatched` is the revision up to which synced watches have
// everything in their queues. Under the one lock, a watch moves from lagging to synced exactly
// when its next revision is behind `dispatched`; the dispatcher skips events below a watch's next
// revision. A batch that could not be kept (the pending batch is bounded, and events are not
// collected while nobody watches) becomes a *gap*: synced watches that need revisions in it
// become lagging, and find them in the history.
//
// Why no queue can grow: pending batch, recent events, each stream's queue and all queues together
// have limits in bytes. Answers to requests are not refused, but a stream whose queue is over its
// limit says so (MayRead), and its reader then takes no further request. A stream whose queue is
// empty may always take one small response. Larger ones share an account (response_memory.h). While
// watches wait for that account, the streams that hold it and do not read are cut off.
//
// Locks: mutex_ (watches and who lags), then a stream's queue. Sinks are called without any. The
// apply thread takes pending_mutex_ and never waits for mutex_: if that is free and nothing is
// pending, it dispatches a light batch itself, under both.
#pragma once

#include <cstddef>
#include <cstdint>
#include <functional>
#include <memory>
#include <string>
#include <vector>

#include "absl/status/status.h"
#include "absl/time/time.h"
#include "etcd/rpc.pb.h"
#include "replication/raft_node.h"
#include "server/apply/apply_listener.h"
#include "server/apply/state_machine.h"
#include "server/request/response_helpers.h"
#include "server/watch/watch_codec.h"

namespace holdfast::server {

class MirrorWatches;

struct WatchLimits {
  // Beyond these a create is answered created and canceled, with a reason.
  size_t watches_per_stream = 100'000;
  size_t watches = 1'000'000;
  size_t streams = 100'000;
  // Of those, of one caller that is refused everything: they stay open only to be told why.
  size_t refused_streams = 1000;
  // Keys and range ends of one stream's watches.
  size_t key_bytes_per_stream = size_t{16} << 20;
  // Encoded responses that wait in one stream's queue, and in all together.
  size_t stream_bytes = size_t{4} << 20;
  size_t total_bytes = size_t{256} << 20;
  // The memory of all responses above `small_response_bytes`, until they are sent.
  size_t large_responses_bytes = size_t{512} << 20;
  size_t small_response_bytes = size_t{16} << 10;
  // While others wait for that memory, a stream that holds some may read nothing for this long.
  absl::Duration stall = absl::Seconds(5);
  // Responses are cut at the first revision behind this.
  size_t response_bytes = size_t{1} << 20;
  // What is applied and not yet dispatched; beyond it: a gap.
  size_t pending_bytes = size_t{64} << 20;
  // Dispatched events kept for those who are a little behind.
  size_t recent_bytes = size_t{16} << 20;
  // One hold of the lock: events, and deliveries.
  size_t chunk_events = 1024;
  size_t chunk_deliveries = 16'384;
  // Fewer events and deliveries cost the apply thread less than waking the dispatcher does.
  size_t light_deliveries = 8;
  // One pass through the history: events read, and bytes kept for delivery.
  size_t pass_events = 10'000;
  size_t pass_bytes = size_t{4} << 20;
  // A pass cannot end inside a revision. At this size, it cancels the watches that need more than
  // half of it, as if the revision were compacted.
  size_t revision_bytes = SIZE_MAX;
  // Events times watches that a chunk or a pass collects, even inside one revision. Watches beyond
  // it wait for a later pass.
  size_t deliveries = size_t{4} << 20;
  // Who joins a pass: watches whose next revision is at most so far behind the first one's.
  int64_t pass_near_revisions = 10'000;
  size_t pass_watches = 16'384;
};

struct WatchStats {
  uint64_t streams = 0;
  uint64_t watches = 0;
  uint64_t lagging_watches = 0;
  uint64_t events_delivered = 0;  // put into queues, ever
  uint64_t bytes_queued = 0;
  uint64_t catch_up_passes = 0;  // ever; through the history
  uint64_t gaps = 0;             // ever; batches that were not kept while somebody watched
};

// One encoded WatchResponse: `head`, then `events`.
struct WatchMessage {
  std::string head;
  std::vector<SharedBytes> events;
  size_t event_bytes = 0;
  size_t bytes() const { return head.size() + event_bytes; }
};

// A consumer. Both are called on any thread, one after the other or at once, never under a lock of
// the hub, and must not block.
class WatchSink {
 public:
  virtual ~WatchSink() = default;
  // WatchStream::Next has something, or may have.
  virtual void OnReady() = 0;
  // The hub wants the stream to end with this status: the consumer stops and calls Close.
  virtual void OnEnd(const absl::Status& why) = 0;
  // The same, but the consumer also drops the response that it is sending.
  virtual void OnCutOff(const absl::Status& why) { OnEnd(why); }
  // Returns a number that changes whenever the client has taken a part of a response. This one is
  // called under the hub's lock, so it must take none.
  virtual uint64_t Progress() const { return 0; }

  // These are set before the stream is opened.
  std::string peer_address;
  bool converts_responses = false;  // It makes a copy of its own, such as JSON.
};

// A consumer's end of one stream. Threads: all methods from any thread.
class WatchStream {
 public:
  virtual ~WatchStream() = default;
  // One message of the client. Its answer, if it has one, comes by Next; unknown kinds have none.
  // The bookmark of a linearizable mark follows all events that have been applied by now.
  virtual void Handle(const etcdserverpb::WatchRequest& request) = 0;
  // Whether the caller has the right as things stand; Handle asks for itself.
  virtual absl::Status MayWatch(const etcdserverpb::WatchCreateRequest& request) const = 0;
  // Answers a create without watching: created, canceled, watch_id -1.
  virtual void Refuse(const absl::Status& why) = 0;
  // The oldest waiting response; false: none. The one before it is now out of memory.
  virtual bool Next(WatchMessage* message) = 0;
  // False: what waits is beyond the limit; take no further request from the client before Next was
  // called.
  virtual bool MayRead() const = 0;
  // Ends all watches; the sink may hear of it no more soon after. Idempotent.
  virtual void Close() = 0;
};

// Beyond so many linearizable marks that wait in one stream, a mark is answered as an ordinary one.
inline constexpr size_t kWaitingMarksMax = 64;

class WatchHub : public ApplyListener {
 public:
  struct Options {
    WatchLimits limits = {};
    // A response of one revision that is larger is sent in fragments to those who asked for that.
    size_t max_request_bytes = 1536 * 1024;
    absl::Duration progress_interval = absl::Minutes(10);
    absl::Duration election_timeout = absl::Seconds(1);
    // Why no stream may go on on this member; OK: it may. Asked on the dispatch thread.
    std::function<absl::Status()> fence = nullptr;
    uint64_t seed = 0;  // of the jitter
    // Knows the age of rights, and who is denied here. Null: the tables alone decide.
    const Admission* admission = nullptr;
    // For WatchBookmark.rollouts. It does not block. Null: there are none.
    std::function<int64_t(const storage::KeySpan& keys)> rollouts = nullptr;
    std::shared_ptr<MirrorWatches> mirrors = nullptr;  // Null: they are not tracked.
    // As ResolveFirstRevision. Null: every revision means itself.
    std::function<int64_t(int64_t revision)> resolve_revision = nullptr;
  };
  // etcd's least; smaller values are raised to it.
  static constexpr absl::Duration kProgressIntervalMin = absl::Milliseconds(100);
  // How long an open stream with `hasleader` bears no leader, in election timeouts (etcd's).
  static constexpr int kLeaderlessElections = 3;

  static std::unique_ptr<WatchHub> Create(Options options);

  // Once, before the first Open: whose state is watched. Add the hub to the state machine's
  // listeners before that. With `threads`, runs the two; without, the Step functions below are
  // called by the test.
  virtual void Start(const MemberContext& member, bool threads = true) = 0;

  // ResourceExhausted: too many streams. Unavailable: stopped.
  // `needs_leader`: ended with "etcdserver: no leader" once this member has long known none.
  virtual absl::StatusOr<std::shared_ptr<WatchStream>> Open(std::shared_ptr<WatchSink> sink,
                                                            bool needs_leader,
                                                            const Caller& caller = {}) = 0;

  virtual WatchStats stats() const = 0;

  // Ends every stream (ErrStopped) and the threads. Idempotent. Nothing is opened any more.
  virtual void Stop() = 0;

  // One turn of the dispatch thread: one chunk of a batch. False: nothing to do.
  virtual bool StepDispatch() = 0;
  // One part of a pass of the catch-up thread: choose, then read, then hand over. False: nothing to
  // do.
  virtual bool StepCatchUp() = 0;
  // What time alone brings about: progress notifications, leaders missed, fences, rights.
  virtual void Tick() = 0;
  // Checks every invariant that can be seen from within; for tests.
  virtual void CheckInvariants() const = 0;
};

}  // namespace holdfast::server
