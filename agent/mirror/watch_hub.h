// WatchHub serves etcd watches on the agent's mirrors, which are local replicas of key prefixes.
// Each prefix has an EventBuffer with its recent events, and the watches read from those buffers
// (Agent W1 to W5).
//
// A watch has no queue of its own, only a position in its buffer. Its stream fetches the next
// response when it is able to send one. A slow client therefore costs no memory and delays no other
// client, and its watch is cancelled once the buffer has dropped the events that it needs. A watch
// that is not `behind` implicitly has all events up to the end of the buffer, so an event costs
// work only for the watches that it matches.
//
// The watch of a plain etcd client follows what reads return. Where the buffer lacks the events for
// a change, the watch gets the difference instead of being cancelled (Agent W7). watch_following.cc
// has that part.
//
// This class is thread-safe. Its mutex is never held while a stream is woken or a file is written.
#pragma once

#include <atomic>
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
#include <string_view>
#include <unordered_map>
#include <vector>

#include "absl/status/status.h"
#include "agent/common/key_span.h"
#include "agent/mirror/event_buffer.h"
#include "agent/mirror/served_changes.h"
#include "agent/mirror/served_file.h"
#include "holdfast/freshness.h"

namespace holdfast::agent {

// Stream::Create returns ResourceExhausted for a watch that would exceed one of these three limits.
// kWatchesMax covers all streams of the hub.
inline constexpr size_t kWatchesPerStream = 100'000;
inline constexpr size_t kWatchesMax = 1'000'000;
inline constexpr size_t kWatchKeyBytesPerStream = size_t{16} << 20;
// The watch id of a rejected create request, and of a progress notification for all watches of a
// stream.
inline constexpr int64_t kNoWatchId = -1;
// A response that reaches this size ends at the next revision boundary.
inline constexpr size_t kWatchResponseBytes = size_t{1} << 20;

using EventList = google::protobuf::RepeatedPtrField<mvccpb::Event>;

class WatchHub {
  struct Watch;

 public:
  class Stream;
  // Returns the defaults of a mirror if its reads return them now. The argument says whether it has
  // data from the cluster.
  using Defaults = std::function<std::optional<MirrorSnapshot>(bool has_data)>;

  // The event buffer and the watches of one prefix. A topic lives as long as the hub.
  class Topic {
   public:
    Topic(bool checked, size_t buffer_bytes) : buffer_(checked, buffer_bytes) {}
    std::atomic<uint64_t> report_revision = 0;  // Passed on in each BookmarkExtension.

   private:
    friend class WatchHub;
    EventBuffer buffer_;
    Freshness fresh_;                                 // The freshness at the end of the buffer.
    absl::Time time_at_boot_ = absl::InfinitePast();  // As in VersionInfo.
    // Sent in bookmarks. It is nonzero during a staged rollout, and changes with each of its steps.
    int64_t rollouts_ = 0;
    std::unordered_map<std::string, std::set<Watch*>> by_key_;
    std::map<KeySpan, std::set<Watch*>> by_span_;

    // This is locked before the hub's mutex. Changing `changes_` needs both, and reading it either.
    std::mutex update_mutex_;
    ServedState published_;
    Defaults defaults_;
    bool is_followed_ = false;
    ServedChanges changes_;
    ServedFile file_;
  };
  // Adds the topic for one mirror, and returns it for use in the other methods. The hub owns it.
  // `checked` is true if a validator, such as a check program, has to accept its updates.
  // `buffer_bytes` limits the size of its recent events.
  Topic* AddTopic(bool checked, size_t buffer_bytes = kEventBufferBytes);

  // Reports that the mirror jumped to `head` without events.
  void OnLoaded(Topic* topic, const Position& head);
  // Adds the events of whole revisions. Watches get them only after OnPublished.
  void OnEvents(Topic* topic, const etcdserverpb::WatchResponse& response);
  // Supplies the events of the base revision, at which the mirror was loaded, for clients that
  // resume their watches at that revision.
  void OnBaseEvents(Topic* topic, int64_t revision, const etcdserverpb::WatchResponse& events);
  // Reports that the mirror now serves `records`, and wakes the streams whose watches are affected.
  // `info` has the revision of the records, and any uncommitted change or override (an operator's
  // file that replaces values on this machine). `fresh` bounds how stale the cluster's records are,
  // ignoring any override.
  void OnPublished(Topic* topic, const MirrorSnapshot& records, const internal::VersionInfo& info,
                   Freshness fresh);
  // Sets the number that the topic's bookmarks (see RequestBookmark) pass on to client libraries.
  // It is nonzero during a staged rollout, in which some mirrors try a change before it is
  // committed.
  void OnRollouts(Topic* topic, int64_t announced);
  // Makes the next two published revisions cancel all watches of the topic, so that their clients
  // read again. It takes two, because the first may be the very revision at which a client has
  // read. Call it if clients may hold uncommitted values from an earlier agent process.
  void InvalidateEarlierReads(Topic* topic);
  // SaveForReload exports the topic's events for the next agent process. There, Restore prepends
  // them if they connect to the topic's own events without a gap.
  void SaveForReload(const Topic* topic, v1::AgentEstate::Ring* out);
  void Restore(Topic* topic, const v1::AgentEstate::Ring& old);

  struct FollowOptions {
    std::string path = "";  // Of `STEM.served`, or empty if the prefix is not kept on disk.
    // What HandOver has returned in the previous process. If it is unset, the file is read.
    std::optional<std::string> handed_over = std::nullopt;
    Defaults defaults = nullptr;
    size_t bytes_max = kServedChangesBytesMax;
  };
  // Lets the watches of `topic` follow reads. Call it after Restore, and before the first watch.
  void FollowReads(Topic* topic, FollowOptions options);
  // Returns true if a watch may have reported `key` with this mod_revision, but with a value that
  // the cluster's record of that revision does not have (Agent W9).
  bool MayHaveRestamped(const Topic* topic, std::string_view key, int64_t mod_revision);
  // HandOver returns what the next agent process needs for FollowReads, and leaves the file to it.
  // TakeBack undoes that after a failed reload.
  std::string HandOver(Topic* topic);
  void TakeBack(Topic* topic);

  // As EventBuffer::SummaryAt. It also returns nullopt if `from` is of another history.
  std::optional<RecordSummary> SummaryAt(const Topic* topic, const KeySpan& keys,
                                         const RecordSummary& summary, const Position& from,
                                         int64_t to);
  // Sets the fields that a site agent adds to all its bookmarks.
  void SetSiteNews(v1::BookmarkExtension news);

  // Returns the number of watches of all streams.
  size_t watches();

  // The watches of one Watch RPC. Only one thread at a time may use a Stream.
  class Stream {
   public:
    // The hub calls `wake` when Next may have a new response. It is not called for responses that
    // result from calling the stream's own methods. It runs on the thread that calls OnPublished,
    // possibly just after the stream is destroyed.
    Stream(WatchHub* hub, std::function<void()> wake) : hub_(*hub), wake_(std::move(wake)) {}
    ~Stream();
    Stream(const Stream&) = delete;
    Stream& operator=(const Stream&) = delete;

    // Returns true if the buffer cannot serve a watch from `start_revision`, but a member may
    // (Agent W3).
    bool NeedsMember(const Topic* topic, int64_t start_revision) const;
    // Returns true if `request` would follow reads, and the agent knows what a client at its start
    // revision lacks (Agent W7). Such a watch needs no member.
    bool KnowsDifference(const Topic* topic, const etcdserverpb::WatchCreateRequest& request) const;
    // Returns true if the watch starts at the revision just before the buffer, and the events that
    // the buffer keeps for that revision serve it as well as a member would (Agent W2).
    bool StartsAtBaseRevision(const Topic* topic,
                              const etcdserverpb::WatchCreateRequest& request) const;
    // Adds a watch and queues its `created` response. If `moved` is true, the watch is moving here
    // from a member, which has already sent that response. An error is the reason for rejecting the
    // watch, which the caller has to send to the client. A watch that needs events from before the
    // buffer is created and then cancelled as compacted, so check NeedsMember and
    // StartsAtBaseRevision first.
    // REQUIRES: the keys are within the topic's prefix, and `id` is unused.
    absl::Status Create(Topic* topic, int64_t id, const etcdserverpb::WatchCreateRequest& request,
                        bool moved = false);
    // Cancels a watch, and queues its `canceled` response. An unknown id is ignored.
    void Cancel(int64_t id);
    // Cancels the watches of `topic` as compacted, which makes etcd clients read again.
    void CancelAll(const Topic* topic, const std::string& why);
    // Handles a freshness probe, with which a client library asks how stale a watch is. The watch
    // responds with a bookmark, which carries its revision and the mirror's age (an upper bound on
    // its staleness).
    void RequestBookmark(const etcdserverpb::WatchMark& probe);
    const Topic* TopicOf(int64_t id) const;  // Returns null if there is no such watch.
    // Makes the watches that are created from now on follow reads, on the topics that allow it. If
    // `is_by_token` is true, their permission holds for one incarnation of the cluster, and
    // must_resume() becomes true instead of sending them another's data.
    void FollowReads(bool is_by_token);
    bool must_resume() const { return must_resume_; }
    // A watch that begins with a difference waits for Release. That keeps a client from spinning if
    // it answers each event with a new watch, because a difference can be repeated (Agent W8).
    bool has_held_watches() const { return !held_.empty(); }
    void Release();
    // Handles etcd's progress request. Next returns the notification after all pending events.
    void RequestProgress();
    // Queues a progress notification for each watch that requested them, is up to date, and has had
    // no event since the previous call. It does nothing while responses are queued.
    void NotifyProgress();
    // Set this while the same RPC also has watches that a member serves. Progress is then reported
    // for each watch, and never for the whole stream.
    void SetHasForwardedWatches(bool has_forwarded);
    // Queues a response from elsewhere, such as a member. It alternates with the responses of the
    // stream's own watches.
    void Push(etcdserverpb::WatchResponse response);

    // Fetches the next response to send. After it returns false, there is none until `wake` is
    // called or another method queues one.
    bool Next(etcdserverpb::WatchResponse* out);
    // The number of responses that are already built. It excludes events that are still in a
    // buffer.
    size_t queued() const { return queue_.size(); }
    // These three cover only the watches that were added with Create. Spans returns their distinct
    // key ranges.
    bool Has(int64_t id) const { return watches_.contains(id); }
    bool empty() const { return watches_.empty(); }
    std::vector<KeySpan> Spans() const;

   private:
    friend class WatchHub;
    // These require the hub's mutex.
    void MakeReady(Watch& watch);
    void ServeNext();  // REQUIRES: ready_ is not empty.
    void QueueEvents(Watch& watch);
    void QueueBaseEvents(Watch& watch);
    void QueueProgress();
    etcdserverpb::WatchResponse& Queue(Watch& watch, int64_t revision);
    // Queues `events`, which complete `revision`, unless there are none.
    void QueueEvents(Watch& watch, int64_t revision, EventList events);
    void CancelAsCompacted(Watch& watch);
    void Remove(Watch& watch);

    // These serve the watches that follow reads, and require the hub's mutex too.
    bool Follows(const Topic& topic, const etcdserverpb::WatchCreateRequest& request) const;
    void BeginFollowing(Watch& watch, bool resumes);
    void StopFollowing(Watch& watch);
    // Queues the next part of what the watch lacks. Returns false if that is not known.
    bool QueueDifference(Watch& watch);
    void QueueListed(Watch& watch, int64_t revision, EventList listed);
    void QueueNewerRecords(Watch& watch, EventList listed);

    WatchHub& hub_;
    const std::function<void()> wake_;
    std::map<int64_t, std::unique_ptr<Watch>> watches_;
    size_t key_bytes_ = 0;
    // Holds at most one response for each watch and each request.
    std::deque<etcdserverpb::WatchResponse> queue_;
    bool progress_requested_ = false;
    bool has_forwarded_ = false;
    bool follows_reads_ = false;
    bool is_by_token_ = false;
    bool must_resume_ = false;
    std::vector<int64_t> held_;  // The ids of the watches that wait for Release.
    std::list<Watch*> ready_;    // Watches that may have a response. Guarded by the hub's mutex.
  };

 private:
  using Wakes = std::vector<std::function<void()>>;
  // These require the topic's update_mutex_.
  // Returns the step to the state that reads return now, after saving it. Returns nullopt if the
  // topic has no such state, or is not followed.
  struct Step {
    ServedState state;
    ServedUpdate update;
  };
  std::optional<Step> PrepareStep(Topic* topic, bool saves);
  void TakeStep(Topic* topic, bool saves);
  void ExtendBefore(Topic* topic, int64_t revision, const ServedChanges::Deletions& deletions);
  // This also requires the hub's mutex. `before` is the revision at which the buffer ended, and
  // `has_events` says whether the buffer has the events since then.
  static void ApplyStep(Topic* topic, Step step, int64_t before, bool has_events, Wakes* wakes);
  static void Alert(Watch* watch, Wakes* wakes);

  std::mutex mutex_;
  std::deque<Topic> topics_;
  size_t watches_ = 0;
  std::optional<v1::BookmarkExtension> site_news_;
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

  int64_t next = 0;          // The lowest revision that it still needs.
  bool behind = false;       // The buffer may have events for it, from `next` on.
  bool invalidated = false;  // It must be cancelled as compacted, whatever its revision.
  bool quiet = true;         // It has had no event since the last NotifyProgress.
  std::vector<uint64_t> probe_nonces;
  int64_t unconfirmed = 0;  // The revision that its last probe has asked the agent to confirm.
  std::optional<std::list<Watch*>::iterator> ready;

  // The rest applies only to a watch that follows reads.
  bool follows = false;
  // The first entry of ServedChanges::list() that it may still need, while it is `behind`.
  ServedChanges::Cursor cursor;
  bool has_passed_events = false;  // `cursor` is past deletions that the buffer has yet to deliver.
  bool has_had_difference = false;
  int64_t floor = 0;  // The highest revision that its client has been told.
  uint64_t incarnation = 0;

  bool Wants(const mvccpb::Event& event) const {
    return RevisionOf(event) >= next && !(event.type() == mvccpb::Event::PUT ? no_put : no_delete);
  }
};

}  // namespace holdfast::agent
