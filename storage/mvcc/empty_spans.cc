#include "storage/mvcc/empty_spans.h"

#include <algorithm>
#include <utility>

namespace holdfast::storage::mvcc {

std::optional<EmptySpans::Span> EmptySpans::Find(std::string_view key, int64_t revision) {
  const std::lock_guard lock(mutex_);
  const auto it = by_end_.upper_bound(key);
  if (it == by_end_.end() || key < it->second.begin || revision < it->second.since)
    return std::nullopt;
  it->second.is_used = true;
  return Span{it->second.begin, it->first, it->second.since};
}

void EmptySpans::Add(const Span& span, int64_t checked_at) {
  const std::lock_guard lock(mutex_);
  if (checked_at < complete_after_) return;
  RemoveRange(span.begin, span.end);
  Keep(span.end, {.begin = span.begin, .since = span.since, .is_used = true});
  for (const Creation& creation : recent_) {
    if (creation.revision > checked_at) RemoveKey(creation.key);
  }
}

void EmptySpans::NoteCreation(std::string_view key, int64_t revision) {
  const std::lock_guard lock(mutex_);
  RemoveKey(key);
  if (key.size() > kKeyBytesMax) {
    complete_after_ = std::max(complete_after_, revision);
    return;
  }
  Creation& oldest = recent_[creations_++ % kRecentCreations];
  complete_after_ = std::max(complete_after_, std::exchange(oldest.revision, revision));
  oldest.key = key;
}

void EmptySpans::Clear() {
  const std::lock_guard lock(mutex_);
  by_end_.clear();
}

void EmptySpans::Keep(std::string_view end, Known known) {
  if (known.begin >= end || std::max(known.begin.size(), end.size()) > kKeyBytesMax) return;
  if (by_end_.size() >= kSpansMax) {
    // Filling an emptied prefix again splits its span into many that no scan needs.
    std::erase_if(by_end_, [](const auto& one) { return !one.second.is_used; });
    if (by_end_.size() > kSpansMax / 2) by_end_.clear();
  }
  by_end_.emplace(end, std::move(known));
}

void EmptySpans::RemoveRange(std::string_view begin, std::string_view end) {
  for (auto it = by_end_.upper_bound(begin); it != by_end_.end() && it->second.begin < end;
       it = by_end_.upper_bound(begin)) {
    const auto whole = by_end_.extract(it);
    Keep(begin, {.begin = whole.mapped().begin, .since = whole.mapped().since});
    Keep(whole.key(), {.begin = std::string(end), .since = whole.mapped().since});
  }
}

void EmptySpans::RemoveKey(std::string_view key) {
  const auto it = by_end_.upper_bound(key);
  if (it != by_end_.end() && it->second.begin <= key) RemoveRange(key, std::string(key) + '\0');
}

}  // namespace holdfast::storage::mvcc
