// The watches that the rings serve (Agent W1 to W5).
//
// A watch has no queue, only a place in its ring: its stream takes the next response when it can
// send one. So a slow client costs no memory and nobody's time, and falls off the ring in the end.
// A watch that is not `behind` has heard everything up to the ring's end, whatever that is: an
// event costs work only for the watches that it is for.
//
// Threads: all. One lock, never held while a stream is woken.
#pragma once

#include <cstddef>
#include <cstdint>
#include <deque>
#include <functional>
#include <list>
#include <map>
#include <memory>
#include <mutex>
#include <optional>
#include <set>
#include <string>
#include <unordered_map>
#include <vector>

#include "absl/status/status.h"
#include "agent/copy/ring.h"
#include "agent/key_span.h"
#include "holdfast/freshness.h"

namespace holdfast::agent {

inline constexpr size_t kWatchesPerStream = 100'000;
inline constexpr size_t kWatchesMax = 1'000'000;
inline constexpr size_t kWatchKeyBytesPerStream = size_t{16} << 20;
// Of a refusal, and of progress that is every watch's.
inline constexpr int64_t kNoWatchId = -1;

class WatchHub {
  struct Watch;

 public:
  class Stream;

  // One prefix. Lives as long as the hub.
  class Topic {
   public:
    Topic(bool checked, size_t ring_bytes) : ring_(checked, ring_bytes) {}

   private:
    friend class WatchHub;
    Ring ring_;
    Freshness fresh_;       // of the ring's end
    int64_t rollouts_ = 0;  // as in WatchBookmark
    std::unordered_map<std::string, std::set<Watch*>> by_key_;
    std::map<KeySpan, std::set<Watch*>> by_span_;
  };
  Topic* AddTopic(bool checked, size_t ring_bytes = kRingBytes);

  // As Ring has them. `fresh`: of the store's records, beneath any override.
  void OnLoaded(Topic* topic, const Position& head);
  void OnEvents(Topic* topic, const etcdserverpb::WatchResponse& response);
  void OnOpening(Topic* topic, int64_t revision, const etcdserverpb::WatchResponse& events);
  void OnPublished(Topic* topic, const MirrorSnapshot& records, const internal::VersionInfo& info,
                   Freshness fresh);
  void OnRollouts(Topic* topic, int64_t announced);
  void DistrustReads(Topic* topic);
  void Bequeath(const Topic* topic, v1::AgentEstate::Ring* out);
  void Inherit(Topic* topic, const v1::AgentEstate::Ring& old);

  size_t watches();

  // The watches of one call. Threads: one at a time.
  class Stream {
   public:
    // `wake`: Next may have something now. It is not called for what the stream itself is told.
    Stream(WatchHub* hub, std::function<void()> wake) : hub_(*hub), wake_(std::move(wake)) {}
    ~Stream();
    Stream(const Stream&) = delete;
    Stream& operator=(const Stream&) = delete;

    // Agent W3: whether the ring cannot serve such a start, and a member may.
    bool IsForMember(const Topic* topic, int64_t start_revision) const;
    // Agent W2: whether the ring's opening serves such a start as well as a member would.
    bool StartsAtOpening(const Topic* topic, const etcdserverpb::WatchCreateRequest& request) const;
    // Answers `created`. An error is the reason of a refusal, which is the caller's to send.
    // REQUIRES: the keys are the topic's, and the id is free.
    // `moved`: it comes from a member, which has answered that.
    absl::Status Create(Topic* topic, int64_t id, const etcdserverpb::WatchCreateRequest& request,
                        bool moved = false);
    // Of an id that it does not have: nothing.
    void Cancel(int64_t id);
    void Mark(const etcdserverpb::WatchMark& mark);
    void RequestProgress();
    // For those that asked for it, and have heard nothing since the last call.
    void NotifyProgress();
    // The call has watches that a member serves: no progress here is every watch's.
    void SetShared(bool shared);
    // Takes its turn among what the watches have to tell.
    void Push(etcdserverpb::WatchResponse response);

    // False: nothing until `wake`, or until the stream is told something.
    bool Next(etcdserverpb::WatchResponse* out);
    size_t queued() const { return queue_.size(); }
    bool Has(int64_t id) const { return watches_.contains(id); }
    bool empty() const { return watches_.empty(); }
    std::vector<KeySpan> Spans() const;

   private:
    friend class WatchHub;
    // All under the hub's lock.
    void MakeReady(Watch& watch);
    void ServeNext();  // REQUIRES: one is ready
    void QueueEvents(Watch& watch);
    void QueueOpening(Watch& watch);
    void QueueProgress();
    etcdserverpb::WatchResponse& Queue(const Watch& watch, int64_t revision);
    void Remove(Watch& watch);

    WatchHub& hub_;
    const std::function<void()> wake_;
    std::map<int64_t, std::unique_ptr<Watch>> watches_;
    size_t key_bytes_ = 0;
    // Never more than one response for each watch and each request.
    std::deque<etcdserverpb::WatchResponse> queue_;
    bool progress_owed_ = false;
    bool shared_ = false;
    std::list<Watch*> ready_;  // under the hub's lock: they may have something to tell
  };

 private:
  std::mutex mutex_;
  std::deque<Topic> topics_;
  size_t watches_ = 0;
};

struct WatchHub::Watch {
  Stream* stream = nullptr;
  Topic* topic = nullptr;
  int64_t id = 0;
  KeySpan span;
  bool no_put = false;
  bool no_delete = false;
  bool prev_kv = false;
  bool fragment = false;
  bool progress_notify = false;

  int64_t next = 0;     // it wants no event below
  bool behind = false;  // there may be events for it from `next` on
  bool lost = false;    // whatever its revision
  bool quiet = true;    // since the last NotifyProgress
  std::vector<uint64_t> marks;
  std::optional<std::list<Watch*>::iterator> ready;

  bool Wants(const mvccpb::Event& event) const {
    return RevisionOf(event) >= next && !(event.type() == mvccpb::Event::PUT ? no_put : no_delete);
  }
};

}  // namespace holdfast::agent
