#include "client/mirror/confirmations.h"

#include <algorithm>
#include <utility>

namespace holdfast::internal {

Confirmations::Admission Confirmations::Await(Id first, absl::Duration now, Waiter waiter) {
  const std::lock_guard lock(mutex_);
  const auto is_overdue = [now](const Place& place) {
    return !place.has_ended && now - place.began >= kWaitMax;
  };
  if (confirmed_ >= first || std::ranges::any_of(places_, is_overdue)) return Admission::kRefused;
  const auto shared = std::ranges::lower_bound(places_, first, {}, &Place::id);
  if (shared != places_.end()) {
    shared->waiters.push_back(std::move(waiter));
    return Admission::kJoined;
  }
  const absl::Duration held_for =
      std::max(kHeldFor, kHeldRoundTrips * shortest_.value_or(absl::ZeroDuration()));
  std::erase_if(places_, [&](const Place& place) {
    return place.has_ended && now - place.began >= held_for;
  });
  if (places_.size() >= kBudget) return Admission::kRefused;
  places_.push_back({.id = next_, .began = now});
  places_.back().waiters.push_back(std::move(waiter));
  return Admission::kNeedsProbe;
}

void Confirmations::Refund(Id id) {
  const std::lock_guard lock(mutex_);
  std::erase_if(places_, [id](const Place& place) { return place.id == id && place.has_ended; });
}

bool Confirmations::Send(uint64_t nonce) {
  const std::lock_guard lock(mutex_);
  if (places_.empty() || places_.back().id != next_) return false;
  places_.back().nonce = nonce;
  ++next_;
  return true;
}

template <class Change>
void Confirmations::Update(absl::Duration now, Change change) {
  std::vector<std::pair<Id, Waiter>> released;
  {
    const std::lock_guard lock(mutex_);
    change();
    for (Place& place : places_) {
      if (place.has_ended) continue;
      const bool is_overdue = now - place.began >= kWaitMax;
      if (place.revision.has_value() &&
          (*place.revision <= served_revision_ || is_held_ || is_overdue)) {
        place.has_ended = true;
        confirmed_ = std::max(confirmed_, place.id);
      }
      if (!place.has_ended && !is_overdue) continue;
      for (Waiter& waiter : std::exchange(place.waiters, {}))
        released.emplace_back(place.id, std::move(waiter));
    }
  }
  for (auto& [id, waiter] : released) std::move(waiter)(id);
}

void Confirmations::OnBookmark(uint64_t nonce, uint64_t revision, absl::Duration now) {
  Update(now, [&] {
    const auto place = std::ranges::find(places_, nonce, &Place::nonce);
    if (place == places_.end()) return;
    place->revision = revision;
    // A probe that is overdue tells of a fault, and not of the distance.
    if (const absl::Duration taken = now - place->began; taken < kWaitMax)
      shortest_ = std::min(taken, shortest_.value_or(taken));
  });
}

void Confirmations::OnPublished(uint64_t revision, bool is_held, absl::Duration now) {
  Update(now, [&] {
    served_revision_ = revision;
    is_held_ = is_held;
  });
}

void Confirmations::ReleaseOverdue(absl::Duration now) {
  Update(now, [] {});
}

void Confirmations::EndAll(absl::Duration now) {
  Update(now, [this] {
    shortest_.reset();
    for (Place& place : places_) place.revision = 0;
    if (!places_.empty() && places_.back().id == next_) ++next_;
  });
}

}  // namespace holdfast::internal
