#include "agent/mirror/event_buffer.h"

#include <algorithm>
#include <iterator>
#include <ranges>
#include <string_view>
#include <unordered_map>
#include <utility>

#include "agent/mirror/local_read.h"
#include "base/invariant.h"
#include "base/strings.h"
#include "client/core/override_layer.h"
#include "client/core/rollout_participant.h"

namespace holdfast::agent {
namespace {

// The memory overhead of an event, in addition to its keys and values.
constexpr size_t kEventOverheadBytes = 320;

size_t BytesOf(const mvccpb::Event& event) {
  return kEventOverheadBytes + event.kv().key().size() + event.kv().value().size() +
         event.prev_kv().key().size() + event.prev_kv().value().size() +
         event.kv().holdfast_metadata().size() + event.prev_kv().holdfast_metadata().size();
}

protocol::RecordDigest DigestOfKeyValue(const mvccpb::KeyValue& kv) {
  return protocol::DigestOfRecord(
      protocol::DigestOfContent(kv.key(), kv.value(), kv.holdfast_expires(),
                                kv.holdfast_metadata()),
      static_cast<uint64_t>(kv.create_revision()), static_cast<uint64_t>(kv.mod_revision()),
      static_cast<uint64_t>(kv.version()), kv.lease());
}

// Returns whether the events can follow the revision `last` in a watch.
bool ContinuesAfter(int64_t last, const EventBuffer::Events& events) {
  return events.empty() || (INVARIANT(RevisionOf(events.front()) > last) &&
                            INVARIANT(std::ranges::is_sorted(events, {}, RevisionOf)));
}

}  // namespace

v1::LoadHead::Override DescribeOverride(const internal::VersionInfo& info) {
  v1::LoadHead::Override message;
  if (info.layer == nullptr && info.withdrawn == nullptr) return message;
  if (info.layer != nullptr) {
    const internal::Override& file = info.layer->file;
    for (const Entry& entry : file.put) FillKeyValue(internal::ToView(entry), message.add_put());
    message.mutable_deleted()->Add(file.deleted.begin(), file.deleted.end());
    message.set_note(base::Printable(file.note, file.note.size()));
  }
  if (info.withdrawn != nullptr) {
    message.mutable_withdrawn()->Add(info.withdrawn->begin(), info.withdrawn->end());
  }
  message.set_id(protocol::DigestOfContent("", message.SerializeAsString()).low | 1);
  return message;
}

void EventBuffer::OnBaseEvents(int64_t revision, const etcdserverpb::WatchResponse& response) {
  if (response.ByteSizeLong() + kEventOverheadBytes * response.events_size() > bytes_max_) return;
  if (!pending_after_.has_value() && revision != first_ - 1) return;  // The buffer has them.
  base_events_.assign(response.events().begin(), response.events().end());
  base_revision_ = revision;
}

const EventBuffer::Events* EventBuffer::base_events() const {
  // The base events have the values of the accepted snapshot, even if earlier events are withheld.
  const bool fits = usable_ && !pending_after_.has_value() && base_revision_ == first_ - 1;
  return fits && override_ == nullptr && trial_ == nullptr && withheld_through_ <= base_revision_
             ? &base_events_
             : nullptr;
}

void EventBuffer::OnLoaded(const Position& head) {
  base_events_.clear();
  base_revision_ = 0;
  pending_.clear();
  pending_bytes_ = 0;
  pending_after_ = head;
}

void EventBuffer::OnEvents(const etcdserverpb::WatchResponse& response) {
  for (const mvccpb::Event& event : response.events()) {
    pending_.push_back(event);
    pending_bytes_ += BytesOf(event);
  }
  if (pending_bytes_ <= bytes_max_ || RevisionOf(pending_.front()) == RevisionOf(pending_.back())) {
    return;
  }
  OnLoaded({pending_after_ ? pending_after_->origin : origin_, RevisionOf(pending_.back())});
}

EventBuffer::Events EventBuffer::TakePending(int64_t through) {
  Events batch;
  while (!pending_.empty() && RevisionOf(pending_.front()) <= through) {
    pending_bytes_ -= BytesOf(pending_.front());
    batch.push_back(std::move(pending_.front()));
    pending_.pop_front();
  }
  return batch;
}

bool EventBuffer::FillPrevKvs(Events& batch, const internal::StoreRecords& before) const {
  std::unordered_map<std::string_view, const mvccpb::Event*> newest;
  for (mvccpb::Event& event : batch) {
    const std::string& key = event.kv().key();
    if (override_ != nullptr && override_->file.Names(key)) return false;
    const mvccpb::Event* const earlier = std::exchange(newest[key], &event);
    if (earlier == nullptr) {
      if (const auto was = before.Find(key)) FillKeyValue(*was, event.mutable_prev_kv());
      continue;
    }
    // The earlier value was not part of any accepted update, and may be the one that was rejected
    // (Agent W1).
    if (checked_ || rejected_) return false;
    if (earlier->type() == mvccpb::Event::PUT) *event.mutable_prev_kv() = earlier->kv();
  }
  return true;
}

EventBuffer::Change EventBuffer::OnPublished(const MirrorSnapshot& records,
                                             const internal::VersionInfo& info) {
  const Position now = PositionOf(info);
  const bool other_history = !info.usable || !usable_ || now.origin != origin_;
  const bool invalidates_reads = usable_ && now.revision > last_ && revisions_to_invalidate_ > 0;
  if (invalidates_reads) --revisions_to_invalidate_;
  const bool override_changed = info.layer != override_ || invalidates_reads;
  const bool is_reset = override_changed || (usable_ && other_history);
  if (usable_ && !info.usable) OnLoaded(now);  // The mirror has discarded its data.

  bool gap = other_history;
  Events batch;
  if (pending_after_.has_value() && !now.Reaches(*pending_after_)) {
    gap = gap || now.revision != last_;  // This version is from before the load.
  } else {
    gap = gap || (pending_after_.has_value() && pending_after_->revision > last_);
    pending_after_.reset();
    batch = TakePending(now.revision);
  }
  if (gap || !batch.empty()) changed_at_ = gap ? now.revision : RevisionOf(batch.back());
  gap = gap || override_changed || !ContinuesAfter(last_, batch);
  const bool must_withhold = !gap && !FillPrevKvs(batch, {records_, hidden_by_trial_});
  if (other_history) withheld_through_ = 0;
  if (must_withhold || override_changed || (gap && rejected_)) withheld_through_ = now.revision;

  usable_ = info.usable;
  rejected_ = info.superseded;
  origin_ = now.origin;
  records_ = records;
  if (override_changed || info.withdrawn != withdrawn_) override_id_ = DescribeOverride(info).id();
  if (gap) resumable_from_ = now.revision;
  if (override_id_ != 0) resumable_from_ = now.revision + 1;
  withdrawn_ = info.withdrawn;
  override_ = info.layer;
  trial_ = info.trial;
  hidden_by_trial_ = info.trial != nullptr ? info.hidden : nullptr;
  if (gap || must_withhold) {
    ResetAt(now.revision);
    return {is_reset ? Change::kReset : Change::kGap, 0};
  }
  last_ = std::max(last_, now.revision);
  for (mvccpb::Event& event : batch) bytes_ += BytesOf(events_.emplace_back(std::move(event)));
  return {Change::kEvents, batch.size()};
}

std::optional<RecordSummary> EventBuffer::SummaryAt(const KeySpan& keys, RecordSummary summary,
                                                    int64_t from, int64_t to) const {
  const auto [earlier, later] = std::minmax(from, to);
  if (earlier < std::max(first_ - 1, resumable_from_) || later > last_) return std::nullopt;
  const auto count = [&summary](const mvccpb::KeyValue& kv, bool is_added) {
    const size_t bytes = kv.key().size() + kv.value().size() + kv.holdfast_metadata().size();
    is_added ? summary.digest.Add(DigestOfKeyValue(kv))
             : summary.digest.Remove(DigestOfKeyValue(kv));
    summary.records = is_added ? summary.records + 1 : summary.records - 1;
    summary.bytes = is_added ? summary.bytes + bytes : summary.bytes - bytes;
  };
  for (const mvccpb::Event& event : std::ranges::subrange(From(earlier + 1), From(later + 1))) {
    if (!keys.Contains(event.kv().key())) continue;
    if (event.type() == mvccpb::Event::PUT) count(event.kv(), /*is_added=*/from < to);
    if (event.has_prev_kv()) count(event.prev_kv(), /*is_added=*/from > to);
  }
  return summary;
}

void EventBuffer::DropThrough(int64_t revision) {
  first_ = std::max(first_, revision + 1);
  for (; !events_.empty() && RevisionOf(events_.front()) < first_; events_.pop_front())
    bytes_ -= BytesOf(events_.front());
}

void EventBuffer::ResetAt(int64_t revision) {
  events_.clear();
  bytes_ = 0;
  first_ = revision + 1;
  last_ = revision;
}

void EventBuffer::Trim() {
  if (!INVARIANT(events_.empty() == (bytes_ == 0)) ||
      !INVARIANT(events_.empty() || RevisionOf(events_.back()) <= last_)) {
    ResetAt(last_);
  }
  while (bytes_ > bytes_max_ && RevisionOf(events_.front()) < RevisionOf(events_.back())) {
    DropThrough(RevisionOf(events_.front()));
  }
}

EventBuffer::Events::const_iterator EventBuffer::From(int64_t revision) const {
  return std::ranges::lower_bound(events_, revision, {}, RevisionOf);
}

void EventBuffer::SaveForReload(v1::AgentEstate::Ring* out) const {
  out->set_cluster_id(origin_.store.cluster_id);
  out->set_incarnation(origin_.store.incarnation);
  out->set_first(first_);
  out->set_last(last_);
  out->set_withheld_through(withheld_through_);
  out->set_changed_at(changed_at_);
  if (base_events() != nullptr) {
    out->mutable_opening()->mutable_events()->Add(base_events_.begin(), base_events_.end());
  }
  out->mutable_events()->Add(events_.begin(), events_.end());
}

void EventBuffer::Restore(const v1::AgentEstate::Ring& old) {
  if (!usable_ || Origin{{old.cluster_id(), old.incarnation()}} != origin_) return;
  const bool own_gap = override_ != nullptr || trial_ != nullptr || withheld_through_ != 0;
  withheld_through_ = std::max(withheld_through_, old.withheld_through());
  if (own_gap || old.first() > first_ || old.last() < first_ - 1) return;
  if (!std::ranges::is_sorted(old.events(), {}, RevisionOf)) return;
  const auto end = std::ranges::lower_bound(old.events(), first_, {}, RevisionOf);
  for (auto event = std::make_reverse_iterator(end); event != old.events().rend(); ++event) {
    bytes_ += BytesOf(events_.emplace_front(*event));
  }
  first_ = old.first();
  if (old.has_opening()) {
    base_events_.assign(old.opening().events().begin(), old.opening().events().end());
    base_revision_ = first_ - 1;
  }
  Trim();
}

}  // namespace holdfast::agent
