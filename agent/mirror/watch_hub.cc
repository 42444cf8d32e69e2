#include "agent/mirror/watch_hub.h"

#include <algorithm>
#include <utility>

#include "base/invariant.h"
#include "base/strings.h"
#include "client/common/claim.h"
#include "protocol/site_agents.h"
#include "wire/etcd/etcd_errors.h"

namespace holdfast::agent {
namespace {

using etcdserverpb::WatchCreateRequest;
using etcdserverpb::WatchResponse;

// If the client allows fragments, a response is split into fragments of kWatchResponseBytes, once
// it is as large as one that a member would split by default.
constexpr size_t kFragmentAbove = kWatchResponseBytes * 3 / 2;
// The limit on pending freshness probes of a client that does not read. Further probes get no
// response.
constexpr size_t kProbesPerWatch = 64;

template <class Index, class Key, class Item>
void EraseFromIndex(Index& index, const Key& key, Item* item) {
  const auto it = index.find(key);
  it->second.erase(item);
  if (it->second.empty()) index.erase(it);
}

// Splits the last response in `queue` into fragments.
void Fragment(std::deque<WatchResponse>& queue) {
  EventList events;
  events.Swap(queue.back().mutable_events());
  const WatchResponse head = queue.back();
  size_t bytes = 0;
  for (mvccpb::Event& event : events) {
    const size_t size = event.ByteSizeLong();
    if (bytes > 0 && bytes + size > kWatchResponseBytes) {
      queue.back().set_fragment(true);
      queue.push_back(head);
      bytes = 0;
    }
    bytes += size;
    *queue.back().add_events() = std::move(event);
  }
}

}  // namespace

WatchHub::Topic* WatchHub::AddTopic(bool checked, size_t buffer_bytes) {
  const std::lock_guard lock(mutex_);
  return &topics_.emplace_back(checked, buffer_bytes);
}

void WatchHub::OnLoaded(Topic* topic, const Position& head) {
  const std::lock_guard lock(mutex_);
  topic->buffer_.OnLoaded(head);
}

void WatchHub::OnEvents(Topic* topic, const WatchResponse& response) {
  const std::lock_guard lock(mutex_);
  topic->buffer_.OnEvents(response);
}

void WatchHub::OnBaseEvents(Topic* topic, int64_t revision, const WatchResponse& events) {
  const std::lock_guard updating(topic->update_mutex_);
  {
    const std::lock_guard lock(mutex_);
    topic->buffer_.OnBaseEvents(revision, events);
  }
  ExtendBefore(topic, revision, DeletionsIn(events.events(), revision));
}

void WatchHub::Alert(Watch* watch, Wakes* wakes) {
  if (watch->stream->ready_.empty()) wakes->push_back(watch->stream->wake_);
  watch->stream->MakeReady(*watch);
}

void WatchHub::OnPublished(Topic* topic, const MirrorSnapshot& records,
                           const internal::VersionInfo& info, Freshness fresh) {
  const std::lock_guard updating(topic->update_mutex_);
  const bool has_lost_data = topic->published_.info.usable && !info.usable;
  topic->published_ = {internal::VersionStore::WithoutExpired(records, info.expired_until), info};
  if (has_lost_data) {
    topic->file_.Remove();
    const std::lock_guard lock(mutex_);
    topic->changes_.Clear();
  }
  std::optional<Step> step = PrepareStep(topic, /*saves=*/true);

  Wakes wakes;
  const auto alert = [&wakes](Watch* watch) { Alert(watch, &wakes); };
  std::unique_lock lock(mutex_);
  EventBuffer& buffer = topic->buffer_;
  const int64_t before = buffer.last();
  const ServedChanges::Cursor first_new_change = topic->changes_.End();
  const EventBuffer::Change change = buffer.OnPublished(records, info);
  topic->fresh_ = std::move(fresh);
  topic->time_at_boot_ = info.time_at_boot;
  if (step.has_value())
    ApplyStep(topic, *std::move(step), before, change.kind == EventBuffer::Change::kEvents, &wakes);
  const auto invalidate = [&](const auto& index) {
    for (const auto& [keys, watches] : index) {
      for (Watch* const watch : watches) {
        if (watch->follows && !has_lost_data) continue;
        watch->invalidated |=
            change.kind == EventBuffer::Change::kReset ||
            (change.kind == EventBuffer::Change::kGap && watch->next <= buffer.last());
        if (watch->invalidated) alert(watch);
      }
    }
  };
  if (change.kind != EventBuffer::Change::kEvents) {
    invalidate(topic->by_key_);
    invalidate(topic->by_span_);
  }
  const auto notify = [&](const std::set<Watch*>& watches, const mvccpb::Event& event) {
    for (Watch* const watch : watches) {
      if (watch->behind || !watch->Wants(event)) continue;
      watch->behind = true;
      watch->next = RevisionOf(event);
      watch->cursor = first_new_change;
      alert(watch);
    }
  };
  for (size_t i = buffer.events().size() - change.added; i < buffer.events().size(); ++i) {
    const mvccpb::Event& event = buffer.events()[i];
    const std::string& key = event.kv().key();
    if (const auto it = topic->by_key_.find(key); it != topic->by_key_.end()) {
      notify(it->second, event);
    }
    for (const auto& [span, watches] : topic->by_span_) {
      if (span.begin > key) break;
      if (span.Contains(key)) notify(watches, event);
    }
  }
  buffer.Trim();
  lock.unlock();
  for (const auto& wake : wakes) wake();
  topic->file_.RewriteIfDue(topic->changes_);
}

void WatchHub::OnRollouts(Topic* topic, int64_t announced) {
  const std::lock_guard lock(mutex_);
  topic->rollouts_ = announced;
}

void WatchHub::InvalidateEarlierReads(Topic* topic) {
  const std::lock_guard lock(mutex_);
  topic->buffer_.InvalidateEarlierReads();
}

void WatchHub::SaveForReload(const Topic* topic, v1::AgentEstate::Ring* out) {
  const std::lock_guard lock(mutex_);
  topic->buffer_.SaveForReload(out);
}

void WatchHub::Restore(Topic* topic, const v1::AgentEstate::Ring& old) {
  const std::lock_guard lock(mutex_);
  topic->buffer_.Restore(old);
}

std::optional<RecordSummary> WatchHub::SummaryAt(const Topic* topic, const KeySpan& keys,
                                                 const RecordSummary& summary, const Position& from,
                                                 int64_t to) {
  const std::lock_guard lock(mutex_);
  if (from.origin != topic->buffer_.origin()) return std::nullopt;
  return topic->buffer_.SummaryAt(keys, summary, from.revision, to);
}

void WatchHub::SetSiteNews(v1::BookmarkExtension news) {
  const std::lock_guard lock(mutex_);
  site_news_ = std::move(news);
}

size_t WatchHub::watches() {
  const std::lock_guard lock(mutex_);
  return watches_;
}

// --- Requests to a stream ---

WatchHub::Stream::~Stream() {
  const std::lock_guard lock(hub_.mutex_);
  while (!watches_.empty()) Remove(*watches_.begin()->second);
}

bool WatchHub::Stream::NeedsMember(const Topic* topic, int64_t start_revision) const {
  const std::lock_guard lock(hub_.mutex_);
  const EventBuffer& buffer = topic->buffer_;
  return !buffer.usable() ||
         (start_revision > buffer.withheld_through() && start_revision < buffer.first());
}

bool WatchHub::Stream::StartsAtBaseRevision(const Topic* topic,
                                            const WatchCreateRequest& request) const {
  const std::lock_guard lock(hub_.mutex_);
  const EventBuffer& buffer = topic->buffer_;
  return request.start_revision() == buffer.first() - 1 && !request.prev_kv() &&
         buffer.base_events() != nullptr;
}

absl::Status WatchHub::Stream::Create(Topic* topic, int64_t id, const WatchCreateRequest& request,
                                      bool moved) {
  auto watch = std::make_unique<Watch>();
  watch->stream = this;
  watch->topic = topic;
  watch->id = id;
  watch->span = KeySpan::Of(request.key(), request.range_end());
  watch->no_put = std::ranges::count(request.filters(), WatchCreateRequest::NOPUT) > 0;
  watch->no_delete = std::ranges::count(request.filters(), WatchCreateRequest::NODELETE) > 0;
  watch->prev_kv = request.prev_kv();
  watch->fragment = request.fragment();
  watch->progress_notify = request.progress_notify();
  const KeySpan& span = watch->span;
  // These are a member's error messages. Those that come from etcd have no prefix here.
  if (span.empty()) return absl::InvalidArgumentError("mvcc: watcher range is empty");
  if (request.start_revision() < 0) return server::ErrCompacted();
  if (watches_.size() >= kWatchesPerStream) {
    return absl::ResourceExhaustedError("holdfast: too many watches on this stream");
  }
  if (key_bytes_ + span.begin.size() + span.end.size() > kWatchKeyBytesPerStream) {
    return absl::ResourceExhaustedError("holdfast: too many bytes of keys watched on this stream");
  }
  const std::lock_guard lock(hub_.mutex_);
  if (hub_.watches_ >= kWatchesMax) {
    return absl::ResourceExhaustedError("holdfast: too many watches on this agent");
  }
  ++hub_.watches_;
  key_bytes_ += span.begin.size() + span.end.size();
  (span.is_single_key() ? topic->by_key_[span.begin] : topic->by_span_[span]).insert(watch.get());
  // A watch without a start revision begins after the mirror's revision (Agent W2).
  const int64_t now = topic->buffer_.last();
  watch->next = request.start_revision() == 0 ? now + 1 : request.start_revision();
  watch->follows = Follows(*topic, request);
  // The Node.js client resumes after the revision in this header, so it must not be too low. After
  // a crash, the mirror may be older than the watch's start. A watch that follows reads must not
  // lose what it has yet to get either.
  const int64_t created_at = watch->follows ? watch->next - 1 : std::max(now, watch->next - 1);
  if (!moved) Queue(*watch, created_at).set_created(true);
  if (watch->follows) {
    BeginFollowing(*watch, /*resumes=*/request.start_revision() != 0);
  } else {
    if (watch->next == topic->buffer_.first() - 1) QueueBaseEvents(*watch);
    watch->behind = watch->next <= now;
    if (watch->behind) MakeReady(*watch);
  }
  watches_[id] = std::move(watch);
  return absl::OkStatus();
}

void WatchHub::Stream::CancelAll(const Topic* topic, const std::string& why) {
  const std::lock_guard lock(hub_.mutex_);
  for (auto next = watches_.begin(); next != watches_.end();) {
    Watch& watch = *(next++)->second;
    if (watch.topic != topic) continue;
    WatchResponse& end = Queue(watch, topic->buffer_.last());
    end.set_canceled(true);
    end.set_compact_revision(topic->buffer_.last() + 1);
    end.set_cancel_reason(why);
    Remove(watch);
  }
}

void WatchHub::Stream::Cancel(int64_t id) {
  if (!Has(id)) return;
  Watch& watch = *watches_[id];
  const std::lock_guard lock(hub_.mutex_);
  Queue(watch, watch.topic->buffer_.last()).set_canceled(true);
  Remove(watch);
}

void WatchHub::Stream::RequestBookmark(const etcdserverpb::WatchMark& probe) {
  follows_reads_ = false;  // A client that sends probes needs the cluster's events.
  if (!Has(probe.watch_id())) return;
  Watch& watch = *watches_[probe.watch_id()];
  const std::lock_guard lock(hub_.mutex_);
  if (watch.follows) StopFollowing(watch);
  if (watch.probe_nonces.size() < kProbesPerWatch) watch.probe_nonces.push_back(probe.nonce());
  watch.unconfirmed = probe.since_revision();
  MakeReady(watch);
}

const WatchHub::Topic* WatchHub::Stream::TopicOf(int64_t id) const {
  const auto watch = watches_.find(id);
  return watch != watches_.end() ? watch->second->topic : nullptr;
}

void WatchHub::Stream::RequestProgress() {
  Release();
  progress_requested_ = true;
}

void WatchHub::Stream::NotifyProgress() {
  if (!queue_.empty()) return;  // The client has not read the previous responses.
  const std::lock_guard lock(hub_.mutex_);
  for (const auto& [id, watch] : watches_) {
    const EventBuffer& buffer = watch->topic->buffer_;
    const bool is_current =
        !watch->ready.has_value() && !watch->behind && watch->next <= buffer.last() + 1;
    if (std::exchange(watch->quiet, true) && watch->progress_notify && is_current &&
        buffer.usable()) {
      Queue(*watch, buffer.last());
    }
  }
}

void WatchHub::Stream::SetHasForwardedWatches(bool has_forwarded) {
  has_forwarded_ = has_forwarded;
}

void WatchHub::Stream::Push(WatchResponse response) {
  // Alternate with the local watches. Otherwise a busy watch at a member would keep the queue from
  // ever being empty.
  if (queue_.empty()) {
    const std::lock_guard lock(hub_.mutex_);
    if (!ready_.empty()) ServeNext();
  }
  queue_.push_back(std::move(response));
}

std::vector<KeySpan> WatchHub::Stream::Spans() const {
  std::set<KeySpan> spans;
  for (const auto& [id, watch] : watches_) spans.insert(watch->span);
  return {spans.begin(), spans.end()};
}

// --- Responses of a stream ---

bool WatchHub::Stream::Next(WatchResponse* out) {
  while (queue_.empty()) {
    if (must_resume_) return false;
    const std::lock_guard lock(hub_.mutex_);
    if (ready_.empty()) {
      if (!held_.empty() || !std::exchange(progress_requested_, false)) return false;
      QueueProgress();
      continue;
    }
    ServeNext();
  }
  *out = std::move(queue_.front());
  queue_.pop_front();
  return true;
}

void WatchHub::Stream::MakeReady(Watch& watch) {
  if (!watch.ready.has_value()) watch.ready = ready_.insert(ready_.end(), &watch);
}

void WatchHub::Stream::ServeNext() {
  Watch& watch = *ready_.front();
  ready_.pop_front();
  watch.ready.reset();
  const EventBuffer& buffer = watch.topic->buffer_;
  if (watch.follows && !watch.invalidated) {
    must_resume_ |= is_by_token_ && watch.incarnation != buffer.origin().store.incarnation;
    if (must_resume_ || !watch.behind) return;
    if (!QueueDifference(watch)) return CancelAsCompacted(watch);
    if (watch.behind) MakeReady(watch);
    return;
  }
  // A watch that is ahead of the buffer would be moved back, and get events twice.
  if (watch.invalidated || (watch.behind && (watch.next < buffer.first() ||
                                             !INVARIANT(watch.next <= buffer.last() + 1)))) {
    return CancelAsCompacted(watch);
  }
  if (watch.behind) QueueEvents(watch);
  // A bookmark follows the events that it covers, and has an age only if the watch has received all
  // events (Freshness W1).
  const int64_t delivered = watch.behind ? watch.next - 1 : buffer.last();
  const Freshness& fresh = watch.topic->fresh_;
  for (const uint64_t nonce : std::exchange(watch.probe_nonces, {})) {
    etcdserverpb::WatchBookmark* const bookmark =
        Queue(watch, delivered).mutable_holdfast_bookmark();
    bookmark->set_nonce(nonce);
    bookmark->set_delivered_revision(delivered);
    bookmark->set_incarnation(buffer.origin().store.incarnation);
    bookmark->set_override_id(buffer.override_id());
    bookmark->set_rollouts(watch.topic->rollouts_);
    bookmark->set_behind(watch.unconfirmed > buffer.last());
    v1::BookmarkExtension extension = hub_.site_news_.value_or(v1::BookmarkExtension());
    if (hub_.site_news_.has_value())
      extension.set_is_stale(!fresh.Within(protocol::kSiteDataAgeMax, Proof::kProven));
    // The cluster knows this mirror only by its reports, so one is due as soon as it connects.
    extension.set_report_revision(std::max<uint64_t>(watch.topic->report_revision, 1));
    extension.set_from_agent(true);
    if (const auto& clock = internal::FreshnessAccess::Clock(fresh);
        clock != nullptr && watch.topic->time_at_boot_ != absl::InfinitePast()) {
      const absl::Duration uptime = absl::Nanoseconds(clock->Sample().boot_ns);
      extension.set_time_ms(absl::ToUnixMillis(watch.topic->time_at_boot_ + uptime));
    }
    bookmark->MergeFromString(extension.SerializeAsString());
    if (watch.behind || fresh.proof() == Proof::kUnknown) continue;
    const int64_t age_us =
        absl::ToInt64Microseconds(absl::Ceil(fresh.MaxAge(), absl::Microseconds(1)));
    // Data that includes an override has no age as a whole (Freshness W6).
    if (fresh.proof() == Proof::kProven && buffer.override_id() == 0) {
      bookmark->set_age_us(age_us);
    } else {
      bookmark->set_records_age_us(age_us);
      bookmark->set_records_age_is_estimated(fresh.proof() == Proof::kEstimated);
    }
  }
  if (watch.behind) MakeReady(watch);
}

void WatchHub::Stream::CancelAsCompacted(Watch& watch) {
  const EventBuffer& buffer = watch.topic->buffer_;
  WatchResponse& end = Queue(watch, buffer.last());
  end.set_canceled(true);
  end.set_compact_revision(buffer.first());
  end.set_cancel_reason(std::string(base::Message(server::ErrCompacted())));
  Remove(watch);
}

void WatchHub::Stream::QueueEvents(Watch& watch) {
  const EventBuffer& buffer = watch.topic->buffer_;
  const ServedState* const served = watch.follows ? watch.topic->changes_.state() : nullptr;
  EventList events;
  size_t bytes = 0;
  auto event = buffer.From(watch.next);
  for (; event != buffer.events().end(); ++event) {
    if (bytes >= kWatchResponseBytes && RevisionOf(*event) > RevisionOf(*events.rbegin())) break;
    if (!watch.Wants(*event) || !watch.span.Contains(event->kv().key())) continue;
    if (served != nullptr && served->Hides(*event)) continue;
    mvccpb::Event* const sent = events.Add();
    sent->set_type(event->type());
    sent->set_holdfast_decision(event->holdfast_decision());
    *sent->mutable_kv() = event->kv();
    if (watch.prev_kv && event->has_prev_kv()) *sent->mutable_prev_kv() = event->prev_kv();
    bytes += sent->ByteSizeLong();
  }
  watch.behind = event != buffer.events().end();
  watch.next = watch.behind ? RevisionOf(*event) : buffer.last() + 1;
  QueueEvents(watch, watch.next - 1, std::move(events));
}

void WatchHub::Stream::QueueEvents(Watch& watch, int64_t revision, EventList events) {
  if (events.empty()) return;
  // Go's client resumes after the mod_revision of its last event.
  for (mvccpb::Event& event : events) {
    if (RevisionOf(event) < watch.floor) event.mutable_kv()->set_mod_revision(watch.floor);
  }
  watch.quiet = false;
  Queue(watch, revision).mutable_events()->Swap(&events);
  if (watch.fragment && queue_.back().ByteSizeLong() > kFragmentAbove) Fragment(queue_);
}

// Queues the events of the revision just before the buffer. If they lack something that a member
// would send, the watch's position stays before the buffer.
void WatchHub::Stream::QueueBaseEvents(Watch& watch) {
  const EventBuffer::Events* const base_events = watch.topic->buffer_.base_events();
  if (base_events == nullptr) return;
  EventList events;
  for (const mvccpb::Event& event : *base_events) {
    if (!watch.Wants(event) || !watch.span.Contains(event.kv().key())) continue;
    if (watch.prev_kv && event.kv().version() != 1) return;
    *events.Add() = event;
  }
  QueueEvents(watch, watch.next++, std::move(events));
}

// Queues progress notifications (Agent W5). A client resumes after the reported revision, so a
// revision that is too low for a watch would repeat that watch's events.
// REQUIRES: no watch is behind.
void WatchHub::Stream::QueueProgress() {
  std::vector<Watch*> current;
  std::set<int64_t> revisions;
  for (const auto& [id, watch] : watches_) {
    const EventBuffer& buffer = watch->topic->buffer_;
    if (!buffer.usable() || watch->next > buffer.last() + 1) continue;
    current.push_back(watch.get());
    if (watch->follows) watch->floor = std::max(watch->floor, buffer.last());
    revisions.insert(std::max(watch->floor, buffer.last()));
  }
  if (!has_forwarded_ && current.size() == watches_.size() && revisions.size() == 1) {
    return Queue(*current.front(), *revisions.begin()).set_watch_id(kNoWatchId);
  }
  for (Watch* const watch : current) Queue(*watch, watch->topic->buffer_.last());
}

WatchResponse& WatchHub::Stream::Queue(Watch& watch, int64_t revision) {
  if (watch.follows) revision = watch.floor = std::max(watch.floor, revision);
  WatchResponse& response = queue_.emplace_back();
  response.mutable_header()->set_cluster_id(watch.topic->buffer_.origin().store.cluster_id);
  response.mutable_header()->set_revision(revision);
  response.set_watch_id(watch.id);
  return response;
}

void WatchHub::Stream::Remove(Watch& watch) {
  if (watch.ready.has_value()) ready_.erase(*watch.ready);
  if (watch.span.is_single_key()) {
    EraseFromIndex(watch.topic->by_key_, watch.span.begin, &watch);
  } else {
    EraseFromIndex(watch.topic->by_span_, watch.span, &watch);
  }
  --hub_.watches_;
  key_bytes_ -= watch.span.begin.size() + watch.span.end.size();
  watches_.erase(int64_t{watch.id});
}

}  // namespace holdfast::agent
