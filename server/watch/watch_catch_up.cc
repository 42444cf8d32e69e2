// Catching up: who lags reads on from what was dispatched last, or from the history.
#include <algorithm>

#include "base/check.h"
#include "base/strings.h"
#include "server/apply/revision_metadata.h"
#include "server/watch/watch_hub_impl.h"
#include "wire/etcd/etcd_errors.h"

namespace holdfast::server::watch {
namespace {

// A wake-up is never missed; this is a second line.
constexpr absl::Duration kLookAgain = absl::Milliseconds(100);

}  // namespace

void WatchHubImpl::WakeCatchUp() {
  if (catch_up_.has_value()) catch_up_->Wake();
}

absl::Duration WatchHubImpl::CatchUp() { return StepCatchUp() ? absl::ZeroDuration() : kLookAgain; }

bool WatchHubImpl::StepCatchUp() {
  // Reading takes long and needs no lock.
  if (pass_ != nullptr && !pass_->read) {
    ReadHistory(*pass_);
    pass_->read = true;
    return true;
  }
  Sinks sinks;
  bool did = pass_ == nullptr || !pass_->failed;
  std::unique_ptr<Pass> done;
  {
    absl::MutexLock lock(&mutex_);
    ReviewIfChanged();
    if (pass_ != nullptr) {
      FinishPass(*pass_);
      done = std::move(pass_);
    } else {
      did = PlanPass();
    }
    AnswerProgress();
    sinks = TakeSinks();
  }
  Wake(sinks);
  return did;
}

bool WatchHubImpl::IsReady(const StreamState& stream) {
  return stream.wants_empty ? stream.outbox.bytes() == 0 : stream.outbox.IsDrained();
}

bool WatchHubImpl::WaitsForMemory(const Watch& watch) const {
  return watch.awaited != nullptr && !response_memory_.HasRoom(*watch.awaited);
}

// Of the next stream, in turn, that lags and has room: the watch that is furthest behind.
const Watch* WatchHubImpl::NextReady() {
  for (size_t i = lagging_streams_.size(); i > 0; --i) {
    StreamState* stream = lagging_streams_.front();
    lagging_streams_.pop_front();
    lagging_streams_.push_back(stream);
    if (!IsReady(*stream)) continue;
    for (const auto& [next, id] : stream->lagging) {
      const Watch& watch = *stream->watches.at(id);
      if (!WaitsForMemory(watch)) return &watch;
    }
  }
  return nullptr;
}

int64_t WatchHubImpl::RecentFloor(const WatchTerms& terms) const {
  return terms.prev_kv ? recent_previous_from_ : recent_from_;
}

// Whether the recent events have all that the watch needs or not decides how it is read for.
bool WatchHubImpl::PlanPass() {
  const Watch* const first = NextReady();
  if (first == nullptr) return false;
  const int64_t next = first->next;
  const bool recent = next >= RecentFloor(first->terms);
  auto pass = std::make_unique<Pass>();
  pass->from = next;
  JoinPass(*pass, *first, recent);
  CHECK(!pass->items.empty());
  CHECK(pass->items.front()->next == next);
  if (recent) {
    ReadRecent(*pass);
    FinishPass(*pass);
  } else {
    ++passes_;
    pass_ = std::move(pass);
  }
  return true;
}

// Whoever lags nearby, on any stream with room. The stream whose turn it is stands last, and is
// taken first: a pass that others fill would not move the one that it begins at.
void WatchHubImpl::JoinPass(Pass& pass, const Watch& first, bool recent) {
  for (auto turn = lagging_streams_.rbegin(); turn != lagging_streams_.rend(); ++turn) {
    StreamState* const stream = *turn;
    if (!IsReady(*stream)) continue;
    for (auto it = stream->lagging.lower_bound({pass.from, INT64_MIN});
         it != stream->lagging.end() && it->first <= pass.from + limits().pass_near_revisions;
         ++it) {
      if (pass.items.size() >= limits().pass_watches) return;
      const std::shared_ptr<Watch>& watch = stream->watches.at(it->second);
      if (recent && it->first < RecentFloor(watch->terms)) continue;
      if (watch.get() != &first && WaitsForMemory(*watch)) continue;
      pass.items.push_back(std::make_unique<PassItem>(watch));
      pass.index.Insert(pass.items.back().get());
    }
  }
}

namespace {

// Gives the event to those of `found` who want it; the bytes that are kept for that.
size_t Give(const EncodedEvent& event, const std::vector<WatchIndex::Entry*>& found, Pass& pass) {
  bool plain = false, full = false;
  size_t given = 0;
  for (WatchIndex::Entry* entry : found) {
    PassItem& item = static_cast<PassItem&>(*entry);
    if (event.revision() < item.next || !item.terms.Wants(event.is_delete())) continue;
    (item.terms.prev_kv ? full : plain) = true;
    item.events.push_back(
        {event.revision(), item.terms.prev_kv ? event.with_previous() : event.plain()});
    item.bytes +=
        (item.terms.prev_kv ? event.with_previous() : event.plain())->size() + sizeof(Delivery);
    ++given;
  }
  pass.deliveries += given;
  return (plain ? event.plain()->size() : 0) + (full ? event.with_previous()->size() : 0) +
         given * sizeof(Delivery);
}

void LeaveOut(PassItem& item, Pass& pass) {
  item.is_left_out = true;
  pass.index.Remove(&item);
  pass.deliveries -= item.events.size();
  item.events = std::vector<Delivery>();
}

// Leaves watches out of the pass until it takes at most `bytes_max`, and returns what it takes.
size_t Shrink(Pass& pass, size_t bytes_max) {
  size_t kept = 0;
  for (const auto& item : pass.items) {
    if (item->is_left_out) continue;
    if (item->bytes > bytes_max) item->too_large_revision = pass.through;
    if (kept + item->bytes > bytes_max) {
      LeaveOut(*item, pass);
    } else {
      kept += item->bytes;
    }
  }
  return kept;
}

// If the watches after the first one have more than `deliveries_max` events, leaves out those with
// many, from the back, until half as many are left. Returns the memory that this frees.
size_t LimitDeliveries(Pass& pass, size_t deliveries_max) {
  const size_t of_first = pass.items.front()->events.size();
  const size_t before = pass.deliveries;
  if (before - of_first <= deliveries_max) return 0;
  const size_t share = deliveries_max / 2 / pass.items.size();
  for (size_t i = pass.items.size() - 1; pass.deliveries - of_first > deliveries_max / 2; --i) {
    if (pass.items[i]->events.size() > share) LeaveOut(*pass.items[i], pass);
  }
  return (before - pass.deliveries) * sizeof(Delivery);
}

}  // namespace

void WatchHubImpl::ReadRecent(Pass& pass) {
  std::vector<WatchIndex::Entry*> found;
  size_t events = 0, bytes = 0;
  pass.through = pass.from - 1;
  auto it = std::lower_bound(
      recent_.begin(), recent_.end(), pass.from,
      [](const EncodedEvent& event, int64_t revision) { return event.revision() < revision; });
  for (; it != recent_.end(); ++it, ++events) {
    const bool full = events >= limits().chunk_events || bytes >= limits().response_bytes;
    if (full && it->revision() != pass.through) return;
    found.clear();
    pass.index.Find(it->key(), &found);
    bytes += Give(*it, found, pass);
    LimitDeliveries(pass, limits().deliveries);
    pass.through = it->revision();
  }
  pass.through = dispatched_;
}

void WatchHubImpl::ReadHistory(Pass& pass) const {
  const std::shared_ptr<storage::MvccStore> store = member_.machine->store();
  const std::unique_ptr<storage::MvccStore::View> view = store->NewView();
  bool any_previous = false;
  bool any_decisions = false;
  for (const auto& item : pass.items) {
    any_previous |= item->terms.prev_kv;
    any_decisions |= item->terms.decisions;
  }
  DecisionReader decisions(view.get());
  std::vector<WatchIndex::Entry*> found;
  size_t events = 0, bytes = 0;
  bool cut = false;
  pass.through = pass.from - 1;
  const auto with_previous = [&](std::string_view key) {
    found.clear();
    if (any_previous) pass.index.Find(key, &found);
    return !found.empty();
  };
  const auto visit = [&](storage::EventView event) {
    const bool full = events >= limits().pass_events || bytes >= limits().pass_bytes;
    if (full && event.revision != pass.through) {
      cut = true;
      return false;
    }
    pass.through = event.revision;
    ++events;
    found.clear();
    pass.index.Find(event.kv.key, &found);
    if (found.empty()) return true;
    event.is_decision = any_decisions && decisions.IsDecisionAt(event.revision);
    bytes += Give(EncodedEvent(event, any_previous), found, pass);
    bytes -= LimitDeliveries(pass, limits().deliveries);
    if (bytes > limits().revision_bytes) {
      bytes = Shrink(pass, limits().revision_bytes / 2);
      events = limits().pass_events;  // The pass ends with this revision.
    }
    return true;
  };
  absl::Status status = view->ScanHistory(pass.from, with_previous, visit);
  status.Update(decisions.status());
  if (absl::IsOutOfRange(status)) {
    // Behind the compact revision only dropped values are missing, and a compaction is on its way.
    const storage::AppliedState& state = view->applied();
    pass.compacted =
        pass.from < state.compact_revision ? state.compact_revision : state.revision + 1;
    pass.through = pass.from - 1;
    return;
  }
  if (!status.ok()) {
    // Nothing is known of what was not read: the watches go on waiting, and this member stops.
    pass.through = pass.from - 1;
    pass.failed = true;
    member_.on_fatal(status);
    return;
  }
  if (!cut) pass.through = view->applied().revision;
}

void WatchHubImpl::FinishPass(Pass& pass) {
  for (const auto& item : pass.items) {
    if (item->watch->state != Watch::State::kLagging) continue;
    item->watch->stream->pass_outcome = StreamState::PassOutcome::kNothing;
  }
  for (const auto& item : pass.items) {
    Watch& watch = *item->watch;
    if (watch.state != Watch::State::kLagging) continue;  // cancelled meanwhile
    CHECK(watch.next == item->next);
    if (pass.compacted > item->next) {
      CancelCompacted(watch, pass.compacted);
      continue;
    }
    if (item->too_large_revision != 0) CancelCompacted(watch, item->too_large_revision + 1);
    if (item->is_left_out) continue;
    if (pass.through < item->next) continue;
    const std::optional<int64_t> stopped = Deliver(watch, item->events, pass.through);
    const int64_t next = stopped.value_or(pass.through + 1);
    NoteOutcome(*watch.stream, /*moved=*/next != watch.next);
    if (next == watch.next) continue;
    TakeOut(watch);
    watch.caught_up = next - 1;
    Place(watch, next);
  }
}

// A stream whose room was too little for even one response waits until it is empty; or else the
// same would be read, in vain, again and again.
void WatchHubImpl::NoteOutcome(StreamState& stream, bool moved) {
  using Outcome = StreamState::PassOutcome;
  if (moved) stream.pass_outcome = Outcome::kMoved;
  if (!moved && stream.pass_outcome == Outcome::kNothing) stream.pass_outcome = Outcome::kBlocked;
  stream.wants_empty = stream.pass_outcome == Outcome::kBlocked;
}

void WatchHubImpl::CancelCompacted(Watch& watch, int64_t compact_revision) {
  etcdserverpb::WatchResponse response;
  response.set_canceled(true);
  response.set_compact_revision(compact_revision);
  response.set_cancel_reason(std::string(base::Message(ErrCompacted())));
  StreamState& stream = *watch.stream;
  PushControl(stream, watch.terms.id, std::max(dispatched_, compact_revision), response);
  Forget(stream, watch.terms.id);
}

}  // namespace holdfast::server::watch
