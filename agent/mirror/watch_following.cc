// The part of WatchHub that serves the watches which follow reads (Agent W7).
//
// Such a watch has a position, which is the revision before `next`, and a cursor in the topic's
// ServedChanges. It first gets the listed changes after its cursor. Then it gets the buffer's
// events if they reach back to its position, and otherwise the records with a higher mod_revision.
// Because of that order, a client that disconnects at any point can resume from the last revision
// it saw.
#include <algorithm>
#include <ranges>
#include <utility>

#include "agent/mirror/local_read.h"
#include "agent/mirror/watch_hub.h"
#include "client/mirror/trial_use.h"

namespace holdfast::agent {
namespace {

using etcdserverpb::WatchCreateRequest;

// A watch gets this much of the newer records from one scan of its keys. It bounds the memory that
// a slow client holds, and a larger value saves scans.
constexpr size_t kDifferenceBytesPerScan = size_t{16} << 20;

// Returns the event that makes `key` what reads return.
mvccpb::Event EventFor(const ServedChanges& changes, const std::string& key, bool has_prev_kv) {
  const ServedState& served = *changes.state();
  mvccpb::Event event;
  if (const std::optional<EntryView> record = served.shown().Find(key)) {
    FillKeyValue(*record, event.mutable_kv());
  } else {
    event.set_type(mvccpb::Event::DELETE);
    event.mutable_kv()->set_key(key);
  }
  if (const Entry* const replaced = has_prev_kv ? changes.Replaced(key) : nullptr)
    FillKeyValue(internal::ToView(*replaced), event.mutable_prev_kv());
  if (served.info.trial_use != nullptr) served.info.trial_use->MarkKeyUsed(key);
  return event;
}

// Returns the first listed change at or after `cursor` whose key is in `keys`.
ServedChanges::List::const_iterator NextListed(const ServedChanges& changes, const KeySpan& keys,
                                               ServedChanges::Cursor cursor) {
  const ServedChanges::List& list = changes.list();
  if (keys.is_single_key()) {
    const auto change = changes.Find(keys.begin);
    return change != list.end() && change->first >= cursor ? change : list.end();
  }
  return std::find_if(list.lower_bound(cursor), list.end(),
                      [&keys](const auto& change) { return keys.Contains(change.second.key); });
}

ServedChanges::Cursor After(ServedChanges::Cursor cursor) {
  return {cursor.first, cursor.second + 1};
}

}  // namespace

// --- The served state ---

void WatchHub::FollowReads(Topic* topic, FollowOptions options) {
  const std::lock_guard updating(topic->update_mutex_);
  topic->file_ = ServedFile(std::move(options.path));
  topic->defaults_ = std::move(options.defaults);
  std::vector<ServedUpdate> saved;
  if (!options.handed_over.has_value()) {
    saved = topic->file_.Read();
  } else if (std::optional<ServedUpdate> all = DecodeServedUpdate(*options.handed_over)) {
    saved.push_back(*std::move(all));
  } else {
    topic->file_.Remove();  // The previous process has not kept it up to date.
  }
  ServedChanges changes(options.bytes_max);
  changes.Restore(saved);
  saved.clear();

  std::unique_lock lock(mutex_);
  topic->changes_ = std::move(changes);
  topic->is_followed_ = true;
  const EventBuffer::Events* const base_events = topic->buffer_.base_events();
  const int64_t base = topic->buffer_.first() - 1;
  std::optional<ServedChanges::Deletions> deletions;
  if (base_events != nullptr) deletions = DeletionsIn(*base_events, base);
  lock.unlock();
  // There is no watch yet, so the old file may stay until the new one replaces it.
  TakeStep(topic, /*saves=*/false);
  if (deletions.has_value()) ExtendBefore(topic, base, *deletions);
}

bool WatchHub::MayHaveRestamped(const Topic* topic, std::string_view key, int64_t mod_revision) {
  const std::lock_guard lock(mutex_);
  const ServedChanges& changes = topic->changes_;
  return changes.state() != nullptr && changes.Find(key) != changes.list().end() &&
         mod_revision > 0 && mod_revision <= changes.reach().highest &&
         (changes.state()->IsLocal(key) || mod_revision > changes.reach().revision);
}

std::string WatchHub::HandOver(Topic* topic) {
  const std::lock_guard updating(topic->update_mutex_);
  topic->file_.SetPaused(true);
  const ServedChanges& changes = topic->changes_;
  return changes.state() != nullptr || changes.awaits_state() ? EncodeServedUpdate(changes.Export())
                                                              : "";
}

void WatchHub::TakeBack(Topic* topic) {
  const std::lock_guard updating(topic->update_mutex_);
  topic->file_.SetPaused(false);
  topic->file_.RewriteIfDue(topic->changes_);
}

std::optional<WatchHub::Step> WatchHub::PrepareStep(Topic* topic, bool saves) {
  if (!topic->is_followed_) return std::nullopt;
  const ServedChanges& changes = topic->changes_;
  ServedState next = topic->published_;
  if (topic->defaults_ != nullptr) next.defaults = topic->defaults_(next.info.usable);
  // Without data, reads fail, except those of overridden keys. That is no reason to tell a client
  // of an earlier process that its keys are deleted.
  if (!next.info.usable && !next.defaults.has_value() && changes.state() == nullptr &&
      (changes.awaits_state() || next.info.layer == nullptr)) {
    return std::nullopt;
  }
  std::unique_lock lock(mutex_);
  const EventBuffer& buffer = topic->buffer_;
  const int64_t revision = PositionOf(next.info).revision;
  ServedChanges::Deletions deletions = DeletionsIn(buffer.pending(), revision);
  deletions.merge(DeletionsIn(
      std::ranges::subrange(buffer.From(changes.reach().highest + 1), buffer.events().end()),
      revision));
  lock.unlock();
  ServedUpdate update = changes.Compare(next, deletions);
  if (saves && (!update.keys.empty() || update.reach != changes.reach()))
    topic->file_.Append(update);
  return Step{std::move(next), std::move(update)};
}

// Updates the watches when the mirror has published nothing.
void WatchHub::TakeStep(Topic* topic, bool saves) {
  std::optional<Step> step = PrepareStep(topic, saves);
  if (!step.has_value()) return;
  Wakes wakes;
  std::unique_lock lock(mutex_);
  ApplyStep(topic, *std::move(step), topic->buffer_.last(), /*has_events=*/true, &wakes);
  lock.unlock();
  for (const auto& wake : wakes) wake();
  topic->file_.RewriteIfDue(topic->changes_);
}

void WatchHub::ExtendBefore(Topic* topic, int64_t revision,
                            const ServedChanges::Deletions& deletions) {
  ServedChanges& changes = topic->changes_;
  const std::optional<ServedUpdate> update = changes.ExtendBefore(revision, deletions);
  if (!update.has_value()) return;
  topic->file_.Append(*update);
  const std::lock_guard lock(mutex_);
  changes.Apply(*update, *changes.state(), /*has_events=*/true);
}

void WatchHub::ApplyStep(Topic* topic, Step step, int64_t before, bool has_events, Wakes* wakes) {
  ServedChanges& changes = topic->changes_;
  const ServedChanges::Cursor first_new_change = changes.End();
  const auto alert = [&](const std::set<Watch*>& watches) {
    for (Watch* const watch : watches) {
      if (!watch->follows || watch->behind) continue;
      watch->behind = true;
      watch->next = std::max(watch->next, before + 1);
      // A watch that was created without a state has been compared with nothing so far.
      watch->cursor = changes.state() != nullptr ? first_new_change : changes.At(watch->next - 1);
      Alert(watch, wakes);
    }
  };
  const auto alert_all = [&] {
    for (const auto& [key, watches] : topic->by_key_) alert(watches);
    for (const auto& [span, watches] : topic->by_span_) alert(watches);
  };
  if (changes.state() == nullptr || step.update.reach.known_from != changes.reach().known_from)
    alert_all();
  for (const ServedUpdate::Key& one : step.update.keys) {
    if (has_events && (!one.change.has_value() || one.change->kind == KeyChange::Kind::kEvent))
      continue;
    if (const auto it = topic->by_key_.find(one.key); it != topic->by_key_.end()) alert(it->second);
    for (const auto& [span, watches] : topic->by_span_) {
      if (span.begin > one.key) break;
      if (span.Contains(one.key)) alert(watches);
    }
  }
  changes.Apply(step.update, step.state, has_events);
  if (changes.Trim()) return;

  // More has changed at one revision than can be remembered, so every client has to read again.
  changes.Clear();
  changes.Apply(changes.Compare(step.state, {}), step.state, /*has_events=*/false);
  const auto cancel = [wakes](const auto& index) {
    for (const auto& [keys, watches] : index) {
      for (Watch* const watch : watches) {
        watch->invalidated = true;
        Alert(watch, wakes);
      }
    }
  };
  cancel(topic->by_key_);
  cancel(topic->by_span_);
  topic->file_.MarkOutdated();
}

// --- The watches of a stream ---

void WatchHub::Stream::FollowReads(bool is_by_token) {
  follows_reads_ = true;
  is_by_token_ = is_by_token;
}

bool WatchHub::Stream::Follows(const Topic& topic, const WatchCreateRequest& request) const {
  return follows_reads_ && topic.is_followed_ && !request.holdfast_decisions();
}

bool WatchHub::Stream::KnowsDifference(const Topic* topic,
                                       const WatchCreateRequest& request) const {
  const std::lock_guard lock(hub_.mutex_);
  const int64_t position = request.start_revision() - 1;
  const ServedChanges& changes = topic->changes_;
  return Follows(*topic, request) && changes.state() != nullptr && position > 0 &&
         changes.reach().highest > 0 && position >= changes.reach().known_from;
}

void WatchHub::Stream::BeginFollowing(Watch& watch, bool resumes) {
  const EventBuffer& buffer = watch.topic->buffer_;
  const ServedChanges& changes = watch.topic->changes_;
  watch.floor = watch.next - 1;
  watch.incarnation = buffer.origin().store.incarnation;
  if (changes.state() == nullptr || !resumes) return;
  if (watch.next == buffer.first() - 1 && watch.next <= changes.reach().known_from)
    QueueBaseEvents(watch);
  watch.behind = true;
  watch.cursor = changes.At(watch.next - 1);
  auto change = NextListed(changes, watch.span, watch.cursor);
  while (change != changes.list().end() && change->second.kind == KeyChange::Kind::kEvent)
    change = NextListed(changes, watch.span, After(change->first));
  if (change != changes.list().end() || watch.next < buffer.first()) {
    held_.push_back(watch.id);
  } else {
    MakeReady(watch);
  }
}

void WatchHub::Stream::Release() {
  const std::lock_guard lock(hub_.mutex_);
  for (const int64_t id : std::exchange(held_, {})) {
    if (const auto watch = watches_.find(id); watch != watches_.end()) MakeReady(*watch->second);
  }
}

// `holdfastctl watch --age` reveals itself only by the probe after its create request.
void WatchHub::Stream::StopFollowing(Watch& watch) {
  const EventBuffer& buffer = watch.topic->buffer_;
  watch.follows = false;
  watch.floor = 0;
  watch.invalidated |= watch.has_had_difference;
  watch.behind = watch.behind && watch.next <= buffer.last();
}

bool WatchHub::Stream::QueueDifference(Watch& watch) {
  const EventBuffer& buffer = watch.topic->buffer_;
  const ServedChanges& changes = watch.topic->changes_;
  if (changes.state() == nullptr) return false;
  const int64_t position = watch.next - 1;
  const bool has_events = watch.next >= buffer.first();
  // A client that has been told no revision has none of the cluster's records.
  const int64_t known_from = has_events ? changes.reach().others_from : changes.reach().known_from;
  if (position < known_from && watch.floor > 0) return false;
  if (!has_events && std::exchange(watch.has_passed_events, false))
    watch.cursor = std::min(watch.cursor, changes.At(position));

  EventList listed;
  size_t bytes = 0;
  auto change = NextListed(changes, watch.span, watch.cursor);
  for (; change != changes.list().end() && bytes < kWatchResponseBytes;
       change = NextListed(changes, watch.span, After(change->first))) {
    const auto& [key, kind] = change->second;
    if (change->first.first < position && kind != KeyChange::Kind::kLocal) continue;
    const std::optional<EntryView> record = changes.state()->shown().Find(key);
    if (record.has_value() && changes.state()->IsWrittenAfter(*record, position)) continue;
    if (has_events && kind == KeyChange::Kind::kEvent) {
      watch.has_passed_events = true;
    } else if (!(record.has_value() ? watch.no_put : watch.no_delete)) {
      listed.Add(EventFor(changes, key, watch.prev_kv));
      bytes += listed.rbegin()->ByteSizeLong();
    }
  }
  const bool has_more = change != changes.list().end();
  watch.cursor = has_more ? change->first : changes.End();
  watch.has_had_difference |= !listed.empty() || !has_events;
  if (!has_more && !has_events) {
    QueueNewerRecords(watch, std::move(listed));
    return true;
  }
  // A client that is ahead of the mirror has read elsewhere. Once it gets a value from here, it
  // needs the events that the mirror has yet to receive for that value.
  if (position > changes.reach().highest && !listed.empty()) watch.next = buffer.last() + 1;
  QueueListed(watch, position, std::move(listed));
  if (has_more) return true;
  if (watch.next <= buffer.last()) {
    QueueEvents(watch);
  } else {
    watch.behind = false;
  }
  watch.has_passed_events = watch.has_passed_events && watch.behind;
  return true;
}

void WatchHub::Stream::QueueListed(Watch& watch, int64_t revision, EventList listed) {
  for (mvccpb::Event& event : listed) event.mutable_kv()->set_mod_revision(revision);
  QueueEvents(watch, revision, std::move(listed));
}

// `listed` has the last of the listed changes. If everything fits into one response, they get the
// newest revision, because a client may ignore an event whose revision it has already seen.
void WatchHub::Stream::QueueNewerRecords(Watch& watch, EventList listed) {
  const ServedChanges& changes = watch.topic->changes_;
  const int64_t position = watch.next - 1;
  const int64_t newest = watch.topic->buffer_.last();
  std::vector<std::pair<int64_t, std::string_view>> newer;
  changes.state()->shown().ScanFrom(watch.span.begin, [&](const EntryView& record) {
    if (watch.no_put || !watch.span.Contains(record.key)) return false;
    if (changes.state()->IsWrittenAfter(record, position))
      newer.emplace_back(record.mod_revision, record.key);
    return true;
  });
  std::ranges::sort(newer);

  EventList events;
  size_t response_bytes = 0;
  size_t scan_bytes = 0;
  for (const auto& [revision, key] : newer) {
    if (response_bytes >= kWatchResponseBytes && revision > RevisionOf(*events.rbegin())) {
      QueueListed(watch, position, std::exchange(listed, {}));
      QueueEvents(watch, revision - 1, std::exchange(events, {}));
      watch.next = revision;
      scan_bytes += std::exchange(response_bytes, 0);
      if (scan_bytes >= kDifferenceBytesPerScan) return;
    }
    events.Add(EventFor(changes, std::string(key), watch.prev_kv));
    response_bytes += events.rbegin()->ByteSizeLong();
  }
  for (mvccpb::Event& event : listed) {
    event.mutable_kv()->set_mod_revision(newest);
    events.Add(std::move(event));
  }
  QueueEvents(watch, newest, std::move(events));
  watch.next = newest + 1;
  watch.behind = false;
}

}  // namespace holdfast::agent
