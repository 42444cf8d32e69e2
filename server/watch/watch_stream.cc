// A stream's side of the hub: what clients ask, what time brings about, and the queue of answers.
#include <algorithm>
#include <tuple>
#include <utility>

#include "base/check.h"
#include "base/strings.h"
#include "protocol/store_order.h"
#include "replication/freshness_record.h"
#include "server/request/admission.h"
#include "server/request/client_table.h"
#include "server/watch/watch_hub_impl.h"
#include "wire/etcd/etcd_errors.h"

namespace holdfast::server::watch {
namespace {

using etcdserverpb::WatchCreateRequest;
using etcdserverpb::WatchRequest;
using etcdserverpb::WatchResponse;

// etcd's id of what concerns no watch, or all of a stream.
constexpr int64_t kNoWatch = -1;
// A progress interval is stretched by up to a tenth (etcd's), so that streams spread.
constexpr int64_t kJitterPart = 10;

// Freshness F3: the age of the entries up to `delivered`, which the watch has got. Evaluated now;
// what comes after, the client counts itself.
void SetBookmarkAge(const MemberContext& member, Index delivered,
                    etcdserverpb::WatchBookmark* bookmark) {
  const auto in_us = [](absl::Duration age) {
    return static_cast<uint64_t>(absl::ToInt64Microseconds(absl::Ceil(age, absl::Microseconds(1))));
  };
  if (const std::optional<raft::Claim> claim = member.node->ClaimFor(delivered))
    return bookmark->set_age_us(in_us(claim->AgeAt(member.runtime->Sample())));
  if (member.freshness_file == nullptr || member.node->claim().has_value()) return;
  // Freshness F5. Every release takes age_us for a proof, so an estimate never goes there.
  if (const std::optional<absl::Duration> age = member.freshness_file->EstimateAge(delivered)) {
    bookmark->set_records_age_us(in_us(*age));
    bookmark->set_records_age_is_estimated(true);
  }
}

}  // namespace

// --- Outbox ---

size_t Outbox::Cost(const WatchMessage& message) {
  return message.bytes() + kMessageOverheadBytes + message.events.size() * sizeof(SharedBytes);
}

bool Outbox::HasRoom(size_t bytes) const {
  absl::MutexLock lock(&mutex_);
  if (bytes_ == 0) return true;
  return bytes_ + bytes <= limits_.stream_bytes && total_->load() + bytes <= limits_.total_bytes;
}

bool Outbox::IsDrained() const {
  absl::MutexLock lock(&mutex_);
  if (bytes_ == 0) return true;
  return bytes_ <= limits_.stream_bytes / 2 && total_->load() < limits_.total_bytes;
}

bool Outbox::IsOverLimit() const {
  absl::MutexLock lock(&mutex_);
  return bytes_ > limits_.stream_bytes;
}

void Outbox::Push(WatchMessage message, ResponseMemory::Hold hold) {
  absl::MutexLock lock(&mutex_);
  if (closed_) return;
  const size_t cost = Cost(message);
  bytes_ += cost;
  total_->fetch_add(cost);
  if (hold != nullptr) ++holds_;
  messages_.emplace_back(std::move(message), std::move(hold));
}

bool Outbox::Next(WatchMessage* message) {
  absl::MutexLock lock(&mutex_);
  Release(std::exchange(taken_, 0));
  taken_hold_ = nullptr;
  if (messages_.empty()) return false;
  std::tie(*message, taken_hold_) = std::move(messages_.front());
  messages_.pop_front();
  if (taken_hold_ != nullptr) --holds_;
  ++messages_taken_;
  taken_ = Cost(*message);
  return true;
}

void Outbox::Close() {
  absl::MutexLock lock(&mutex_);
  closed_ = true;
  messages_.clear();
  Release(bytes_);
  taken_ = 0;
  holds_ = 0;
  taken_hold_ = nullptr;
}

std::optional<uint64_t> Outbox::ProgressOfHolder() const {
  absl::MutexLock lock(&mutex_);
  if (holds_ == 0 && taken_hold_ == nullptr) return std::nullopt;
  return messages_taken_;
}

size_t Outbox::bytes() const {
  absl::MutexLock lock(&mutex_);
  return bytes_;
}

void Outbox::Release(size_t bytes) {
  CHECK(bytes <= bytes_);
  bytes_ -= bytes;
  total_->fetch_sub(bytes);
}

// --- StreamState ---

StreamState::StreamState(WatchHubImpl* h, std::shared_ptr<WatchSink> s, bool leader,
                         const Caller& who)
    : hub(h),
      needs_leader(leader),
      caller(who),
      outbox(h->limits(), h->queued_bytes()),
      sink(std::move(s)) {}

void StreamState::Handle(const WatchRequest& request) {
  switch (request.request_union_case()) {
    case WatchRequest::kCreateRequest:
      return hub->Create(*this, request.create_request());
    case WatchRequest::kCancelRequest:
      return hub->Cancel(*this, request.cancel_request().watch_id());
    case WatchRequest::kProgressRequest:
      return hub->RequestProgress(*this);
    case WatchRequest::kHoldfastMark:
      return hub->Mark(*this, request.holdfast_mark());
    case WatchRequest::REQUEST_UNION_NOT_SET:
      return;  // of a newer client
  }
}

absl::Status StreamState::MayWatch(const WatchCreateRequest& request) const {
  return hub->RightsOf(caller).CheckRequest(request);
}

void StreamState::Refuse(const absl::Status& why) { hub->Refuse(*this, why); }

bool StreamState::Next(WatchMessage* message) {
  const bool found = outbox.Next(message);
  if (has_lagging && outbox.IsDrained()) hub->WakeCatchUp();
  return found;
}

void StreamState::Close() { hub->Close(*this); }

// --- requests ---

int64_t WatchHubImpl::Newest() const {
  return std::max(member_.machine->applied_state().revision, dispatched_);
}

absl::Status WatchHubImpl::CheckCreate(const StreamState& stream, const WatchRange& range,
                                       const WatchCreateRequest& request) const {
  // etcd's texts, which have no prefix here.
  if (range.empty()) return absl::InvalidArgumentError("mvcc: watcher range is empty");
  if (request.watch_id() != 0 && stream.watches.contains(request.watch_id())) {
    return absl::InvalidArgumentError("mvcc: duplicate watch ID provided on the WatchStream");
  }
  if (request.watch_id() == kNoWatch) {
    return absl::InvalidArgumentError("holdfast: watch ID -1 is not for watches");
  }
  if (request.start_revision() < 0) return ErrCompacted();
  if (stream.watches.size() >= limits().watches_per_stream) {
    return absl::ResourceExhaustedError("holdfast: too many watches on this stream");
  }
  if (watches_.load() >= limits().watches) {
    return absl::ResourceExhaustedError("holdfast: too many watches on this member");
  }
  const size_t key_bytes = range.begin.size() + range.end.size();
  if (stream.key_bytes + key_bytes > limits().key_bytes_per_stream) {
    return absl::ResourceExhaustedError("holdfast: too many bytes of keys watched on this stream");
  }
  return absl::OkStatus();
}

void WatchHubImpl::Create(StreamState& stream, const WatchCreateRequest& request) {
  WatchRange range = WatchRange::Of(request.key(), request.range_end());
  WatchTerms terms = {.prev_kv = request.prev_kv(),
                      .fragment = request.fragment(),
                      .progress_notify = request.progress_notify(),
                      .decisions = request.holdfast_decisions()};
  for (const int filter : request.filters()) {
    terms.no_put |= filter == WatchCreateRequest::NOPUT;
    terms.no_delete |= filter == WatchCreateRequest::NODELETE;
  }
  Sinks sinks;
  bool behind = false;
  {
    absl::MutexLock lock(&mutex_);
    if (stream.sink == nullptr) return;
    const bool admitted = AdmitWatch(stream, range);
    const absl::Status checked = CheckCreate(stream, range, request);
    if (admitted && checked.ok()) {
      terms.id = request.watch_id();
      if (terms.id == 0) {
        while (stream.watches.contains(stream.next_id)) ++stream.next_id;
        terms.id = stream.next_id++;
      }
      auto watch = std::make_shared<Watch>(std::move(range), terms, &stream);
      stream.watches[terms.id] = watch;
      stream.key_bytes += watch->key_bytes();
      watches_.fetch_add(1);
      member_.machine->NoteClientRead();
      if (terms.prev_kv) previous_watches_.fetch_add(1);
      const int64_t now = Newest();
      WatchResponse created;
      created.set_created(true);
      PushControl(stream, terms.id, now, created);
      const int64_t start = options_.resolve_revision
                                ? options_.resolve_revision(request.start_revision())
                                : request.start_revision();
      if (start == 0) watch->caught_up = now;
      Place(*watch, start == 0 ? now + 1 : start);
      if (terms.progress_notify && stream.notified_watches++ == 0) PlanProgress(stream);
      // Such a watch would wait for ever. A member at revision 1 may only lack its snapshot.
      if (now > 1 && protocol::IsOfLaterRestore(start, now)) {
        CancelCompacted(*watch, now);
      } else if (start > dispatched_ + 1 && now - dispatched_ > protocol::kRevisionsPerSecond) {
        // The store may have skipped that revision just now.
        const int64_t compacted = member_.machine->applied_state().compact_revision;
        if (start < compacted) CancelCompacted(*watch, compacted);
      }
    } else if (admitted) {
      PushRefusal(stream, checked);
    }
    behind = dispatched_ < Newest();
    sinks = TakeSinks();
  }
  Wake(sinks);
  // While nobody watched, nobody was woken.
  if (behind) WakeDispatch();
}

void WatchHubImpl::Refuse(StreamState& stream, const absl::Status& why) {
  Sinks sinks;
  {
    absl::MutexLock lock(&mutex_);
    PushRefusal(stream, why);
    sinks = TakeSinks();
  }
  Wake(sinks);
}

void WatchHubImpl::PushRefusal(StreamState& stream, const absl::Status& why) {
  WatchResponse response;
  response.set_created(true);
  response.set_canceled(true);
  response.set_cancel_reason(std::string(base::Message(why)));
  PushControl(stream, kNoWatch, Newest(), response);
}

void WatchHubImpl::Cancel(StreamState& stream, int64_t watch_id) {
  Sinks sinks;
  {
    absl::MutexLock lock(&mutex_);
    if (!stream.watches.contains(watch_id)) return;
    Forget(stream, watch_id);
    WatchResponse response;
    response.set_canceled(true);
    PushControl(stream, watch_id, Newest(), response);
    AnswerProgress();
    sinks = TakeSinks();
  }
  Wake(sinks);
}

void WatchHubImpl::RequestProgress(StreamState& stream) {
  // What the client may have seen before it asked is covered by the answer.
  const int64_t applied = member_.machine->applied_state().revision;
  Sinks sinks;
  bool owed = false;
  {
    absl::MutexLock lock(&mutex_);
    if (stream.sink == nullptr) return;
    stream.progress_owed = std::max(stream.progress_owed, applied);
    if (progress_owed_.insert(&stream).second) progress_waiting_.fetch_add(1);
    AnswerProgress();
    owed = stream.progress_owed != 0;
    sinks = TakeSinks();
  }
  Wake(sinks);
  if (owed) WakeDispatch();
}

void WatchHubImpl::AnswerProgress() {
  for (auto it = bookmarks_owed_.begin(); it != bookmarks_owed_.end();)
    it = TryBookmarks(**it) ? bookmarks_owed_.erase(it) : std::next(it);
  for (auto it = progress_owed_.begin(); it != progress_owed_.end();) {
    StreamState& stream = **it;
    if (!TryProgress(stream)) {
      ++it;
      continue;
    }
    it = progress_owed_.erase(it);
    progress_waiting_.fetch_sub(1);
  }
}

// With the answer the client may resume every watch behind `dispatched_`: so none may lag, and none
// may start behind it (it would then hear of events that it did not ask for).
bool WatchHubImpl::TryProgress(StreamState& stream) {
  if (!stream.lagging.empty() || dispatched_ < stream.progress_owed) return false;
  for (const auto& [id, watch] : stream.watches) {
    // Looked at again when it can be.
    stream.progress_owed = std::max(stream.progress_owed, watch->next - 1);
  }
  if (dispatched_ < stream.progress_owed) return false;
  stream.progress_owed = 0;
  WatchMessage message;
  message.head = EncodeHead(Head(kNoWatch, dispatched_));
  Push(stream, std::move(message));
  return true;
}

void WatchHubImpl::Mark(StreamState& stream, const etcdserverpb::WatchMark& mark) {
  const int64_t since = mark.since_revision();
  const int64_t applied =
      since > 0 || mark.linearizable() ? member_.machine->applied_state().revision : 0;
  const bool behind = since > 0 && applied < since;
  // Only a mirror sets since_revision, and it does so in its first mark.
  OwedBookmark owed = {.watch_id = mark.watch_id(), .revision = applied, .is_of_mirror = since > 0};
  owed.bookmark.set_nonce(mark.nonce());
  owed.bookmark.set_behind(behind);
  // This may read from the store, so it is done before the lock is taken.
  if (since > 0 && !behind)
    owed.bookmark.set_since_epoch(member_.machine->EpochOf(since).value_or(0));
  const AttributeGate* const gate =
      member_.admission != nullptr ? member_.admission->attribute_gate() : nullptr;
  const std::optional<ClusterTime> time = gate != nullptr ? gate->Now() : std::nullopt;
  if (time.has_value() && time->IsAgreed()) owed.cluster_time = time->latest;
  Sinks sinks;
  bool waits = false;
  {
    absl::MutexLock lock(&mutex_);
    const auto it = stream.watches.find(mark.watch_id());
    if (it == stream.watches.end()) return;
    waits = mark.linearizable() && Delivered(*it->second) < applied &&
            stream.bookmarks_owed.size() < kWaitingMarksMax;
    if (waits) {
      stream.bookmarks_owed.push_back(std::move(owed));
      bookmarks_owed_.insert(&stream);
    } else {
      PushBookmark(*it->second, owed);
    }
    sinks = TakeSinks();
  }
  Wake(sinks);
  if (waits) WakeDispatch();
}

bool WatchHubImpl::TryBookmarks(StreamState& stream) {
  for (OwedBookmark& owed : std::exchange(stream.bookmarks_owed, {})) {
    const auto watch = stream.watches.find(owed.watch_id);
    if (watch == stream.watches.end()) continue;
    if (Delivered(*watch->second) >= owed.revision) {
      PushBookmark(*watch->second, owed);
    } else {
      stream.bookmarks_owed.push_back(std::move(owed));
    }
  }
  return stream.bookmarks_owed.empty();
}

// Freshness W1: behind every matching event up to its delivered revision, because it goes into the
// same queue under the lock under which those did.
void WatchHubImpl::PushBookmark(Watch& watch, const OwedBookmark& owed) {
  StreamState& stream = *watch.stream;
  const int64_t delivered = Delivered(watch);
  WatchResponse response;
  etcdserverpb::WatchBookmark* bookmark = response.mutable_holdfast_bookmark();
  *bookmark = owed.bookmark;
  bookmark->set_delivered_revision(delivered);
  bookmark->set_incarnation(member_.machine->incarnation());
  bookmark->set_epoch(member_.machine->RecentEpochOf(delivered));
  if (options_.rollouts) bookmark->set_rollouts(options_.rollouts(watch.range.span()));
  if (options_.mirrors != nullptr && stream.sink != nullptr &&
      (owed.is_of_mirror || watch.mirror != nullptr)) {
    std::string prefix = watch.range.begin.substr(0, ClientTable::kPrefixBytesMax);
    if (prefix == storage::KeySpan::kZero) prefix.clear();
    if (watch.mirror == nullptr)
      watch.mirror = options_.mirrors->Add(prefix, stream.sink->peer_address);
    v1::BookmarkExtension extension;
    extension.set_report_revision(options_.mirrors->ReportRevision(prefix, member_.runtime->Now()));
    if (owed.cluster_time.has_value())
      extension.set_time_ms(absl::ToUnixMillis(*owed.cluster_time));
    bookmark->MergeFromString(extension.SerializeAsString());
  }
  if (const auto index = IndexFor(delivered)) SetBookmarkAge(member_, *index, bookmark);
  PushControl(stream, owed.watch_id, delivered, response);
}

std::optional<Index> WatchHubImpl::IndexFor(int64_t delivered) const {
  const auto behind =
      std::upper_bound(indexes_.begin(), indexes_.end(), delivered,
                       [](int64_t revision, const auto& pair) { return revision < pair.first; });
  if (behind == indexes_.begin()) return std::nullopt;
  return (behind - 1)->second;
}

// --- time ---

void WatchHubImpl::PlanProgress(StreamState& stream) {
  progress_plan_.erase({stream.next_progress_ns, &stream});
  const int64_t interval = absl::ToInt64Nanoseconds(
      std::max(options_.progress_interval, WatchHub::kProgressIntervalMin));
  const auto jitter =
      static_cast<int64_t>(rng_.Below(static_cast<uint64_t>(interval / kJitterPart) + 1));
  stream.next_progress_ns = member_.runtime->Sample().boot_ns + interval + jitter;
  progress_plan_.insert({stream.next_progress_ns, &stream});
}

void WatchHubImpl::NotifyProgress(StreamState& stream) {
  for (const auto& [id, watch] : stream.watches) {
    if (!watch->terms.progress_notify) continue;
    // Events told as much. One that lags, or starts later, has no progress to tell of.
    if (std::exchange(watch->had_events, false)) continue;
    if (watch->state != Watch::State::kSynced || watch->next > dispatched_ + 1) continue;
    WatchMessage message;
    message.head = EncodeHead(Head(id, dispatched_));
    if (!stream.outbox.HasRoom(message.bytes())) return;
    Push(stream, std::move(message));
  }
}

WatchHubImpl::Sinks WatchHubImpl::TakeStalled(int64_t now_ns) {
  Sinks stalled;
  if (!response_memory_.IsFull()) return stalled;
  const bool is_wanted = std::ranges::any_of(lagging_streams_, [this](const StreamState* stream) {
    return std::ranges::any_of(stream->lagging, [&](const auto& lagging) {
      return WaitsForMemory(*stream->watches.at(lagging.second));
    });
  });
  for (const auto& [key, stream] : streams_) {
    std::optional<uint64_t> progress = stream->outbox.ProgressOfHolder();
    if (progress.has_value()) *progress += stream->sink->Progress();
    if (std::exchange(stream->progress, progress) != progress) stream->progress_since_ns = now_ns;
    if (!is_wanted || !progress.has_value() ||
        absl::Nanoseconds(now_ns - stream->progress_since_ns) < limits().stall) {
      continue;
    }
    stream->ended = true;
    stalled.push_back(stream->sink);
  }
  return stalled;
}

void WatchHubImpl::Tick() {
  RefreshTerm();
  const raft::NodeStatus status = member_.node->status();
  const bool leaderless = status.leaderless >= kLeaderlessElections * options_.election_timeout;
  const absl::Status fence = options_.fence ? options_.fence() : absl::OkStatus();
  Sinks sinks;
  Sinks stalled;
  Ends ends;
  {
    absl::MutexLock lock(&mutex_);
    ReviewOnTick();
    ends.swap(dismissed_);
    const int64_t now = member_.runtime->Sample().boot_ns;
    while (!progress_plan_.empty() && progress_plan_.begin()->first <= now) {
      StreamState& stream = *progress_plan_.begin()->second;
      progress_plan_.erase(progress_plan_.begin());
      if (stream.notified_watches == 0) continue;
      NotifyProgress(stream);
      PlanProgress(stream);
    }
    if (leaderless || !fence.ok()) {
      for (const auto& [key, stream] : streams_) {
        if (stream->ended || (fence.ok() && !stream->needs_leader)) continue;
        stream->ended = true;
        ends.emplace_back(stream->sink, fence.ok() ? ErrNoLeader() : fence);
      }
    }
    stalled = TakeStalled(now);
    sinks = TakeSinks();
  }
  for (const auto& [sink, why] : ends) sink->OnEnd(why);
  for (const auto& sink : stalled) {
    sink->OnCutOff(absl::UnavailableError(
        "holdfast: this client has stopped reading a large response, and other watchers need the "
        "memory: resume the watch"));
  }
  Wake(sinks);
}

// --- tests ---

void WatchHubImpl::CheckInvariants() const {
  absl::MutexLock lock(&mutex_);
  size_t watches = 0, lagging = 0, lagging_streams = 0, synced = 0, queued = 0;
  for (const auto& [key, stream] : streams_) {
    watches += stream->watches.size();
    lagging += stream->lagging.size();
    lagging_streams += stream->lagging.empty() ? 0 : 1;
    queued += stream->outbox.bytes();
    CHECK(stream->has_lagging == !stream->lagging.empty());
    CHECK(stream->in_lagging_streams == !stream->lagging.empty());
    for (const auto& [id, watch] : stream->watches) {
      CHECK(watch->state != Watch::State::kGone);
      if (watch->state == Watch::State::kSynced) ++synced;
      if (watch->state != Watch::State::kLagging) continue;
      CHECK(watch->next <= dispatched_);
      CHECK(stream->lagging.contains({watch->next, id}));
    }
  }
  CHECK(watches == watches_);
  CHECK(lagging == lagging_);
  CHECK(lagging_streams == lagging_streams_.size());
  CHECK(synced == index_.size());
  CHECK(queued == queued_bytes_);
  CHECK(recent_bytes_ <= limits().recent_bytes);
}

}  // namespace holdfast::server::watch
