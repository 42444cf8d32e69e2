#include "client/reach/probe_record.h"

#include <algorithm>
#include <utility>

namespace holdfast::internal {
namespace {

// A failure that takes this long is a connect timeout, and not a refusal.
constexpr absl::Duration kRefusalTimeMax = absl::Milliseconds(900);
constexpr absl::Duration kRefusedIntervalMin = absl::Seconds(1);
// The first endpoint may take twice as long as the quickest one, plus this.
constexpr absl::Duration kFirstChoiceSlack = absl::Milliseconds(10);

// Endpoints up to this round trip count as equally near, so that one rack shares the load.
absl::Duration AsNearAs(absl::Duration best) {
  return best + std::max(absl::Milliseconds(2), best / 5);
}

// The limit for staying is wider than the one for choosing, so that noise does not move clients.
absl::Duration NearEnoughToStay(absl::Duration best) {
  return best + std::max(absl::Milliseconds(5), best / 4);
}

}  // namespace

ProbeRecord::ProbeRecord(size_t endpoints, absl::Duration now, base::Rng* rng)
    : rng_(*rng), configured_(endpoints), entries_(endpoints) {
  Restart(now);
}

void ProbeRecord::Restart(absl::Duration now) {
  opened_ = now;
  first_response_.reset();
  for (size_t i = 0; i < entries_.size(); ++i) {
    const bool is_vacant = entries_[i].is_vacant;
    Entry& entry = entries_[i] = Entry();
    entry.is_vacant = is_vacant;
    entry.is_spare = i >= configured_;
    entry.since = entry.due = entry.measure_at = now;
  }
}

void ProbeRecord::SetLearned(size_t endpoint, bool is_present, absl::Duration now) {
  Entry vacant;
  vacant.is_vacant = true;
  if (endpoint >= entries_.size()) entries_.resize(endpoint + 1, vacant);
  Entry& entry = entries_[endpoint] = vacant;
  entry.is_vacant = !is_present;
  entry.is_spare = true;
  entry.since = entry.due = entry.measure_at = now;
}

void ProbeRecord::SetMeasureInterval(absl::Duration interval, absl::Duration now) {
  if (interval < std::exchange(measure_interval_, interval)) MeasureSoon(now);
}

void ProbeRecord::MeasureSoon(absl::Duration now) {
  const absl::Duration at = now + kMeasureEvery * (static_cast<double>(rng_.Below(1000)) / 1000);
  for (Entry& entry : entries_) {
    entry.measure_at = std::min(entry.measure_at, at);
    entry.due = std::min(entry.due, at);
  }
}

bool ProbeRecord::HasFailed(const Entry& entry) {
  return entry.state == State::kRefuses || entry.state == State::kUnresponsive;
}

// At a start, the spares are probed soon enough for the first choice, because the machines of the
// configured endpoints may be gone.
absl::Duration ProbeRecord::DueAt(const Entry& entry) const {
  if (entry.is_vacant) return absl::InfiniteDuration();
  const auto has_failed = [](const Entry& one) { return HasFailed(one); };
  if (!entry.is_spare || std::ranges::any_of(configured(), has_failed)) return entry.due;
  return std::ranges::contains(configured(), State::kResponds, &Entry::state)
             ? absl::InfiniteDuration()
             : std::max(entry.due, opened_ + kQuietMin);
}

// The last sample counts too, so that an endpoint whose network has become slow is not marked as
// unresponsive repeatedly.
absl::Duration ProbeRecord::ExpectedRoundTrip(const Entry& entry) {
  return std::max(entry.round_trip.value_or(kRoundTripAssumed), entry.last_sample);
}

absl::Duration ProbeRecord::OverdueAt(const Entry& entry) {
  if (!entry.probe_began.has_value() || entry.state == State::kUnresponsive) {
    return absl::InfiniteDuration();
  }
  // TCP, TLS and HTTP/2 each need a round trip first.
  const int round_trips = entry.connected ? 3 : 6;
  return std::max(*entry.probe_began, entry.last_response) + kOverdueMin +
         round_trips * ExpectedRoundTrip(entry);
}

bool ProbeRecord::AllRefuse() const {
  return std::ranges::all_of(entries_, [](const Entry& entry) {
    return entry.is_vacant || entry.state == State::kRefuses;
  });
}

void ProbeRecord::SetState(Entry& entry, State state, absl::Duration now) {
  if (entry.state == state) return;
  if (AllRefuse()) {  // The outage may be over for the others too.
    for (Entry& other : entries_) other.due = std::min(other.due, now + kRefusedIntervalMin);
  }
  if (entry.state != State::kUnknown) entry.healthy_from = now + kHealthyFor;
  entry.is_spare = false;
  entry.state = state;
  entry.since = now;
}

void ProbeRecord::OnRequestWaiting(size_t endpoint, absl::Duration since, absl::Duration now) {
  Entry& entry = entries_[endpoint];
  if (entry.probe_began.has_value() || entry.state == State::kUnresponsive) return;
  if (now - std::max(since, entry.last_response) < kQuietMin + ExpectedRoundTrip(entry)) return;
  entry.is_spare = false;
  entry.due = std::min(entry.due, std::max(now, entry.probe_ended + kProbeIntervalMin));
}

void ProbeRecord::OnNotConnected(size_t endpoint, absl::Duration now) {
  Entry& entry = entries_[endpoint];
  entry.is_spare = false;
  if (entry.probe_began.has_value() || entry.state != State::kResponds) return;
  entry.due = std::min(entry.due, std::max(now, entry.probe_ended + kRefusedIntervalMin));
}

void ProbeRecord::OnTraffic(size_t endpoint, absl::Duration at) {
  Entry& entry = entries_[endpoint];
  if (at <= entry.last_response || entry.is_vacant) return;
  entry.last_response = at;
  if (entry.state == State::kResponds || at < entry.since) return;
  SetState(entry, State::kResponds, at);
  entry.due = std::min(entry.due, at + kRefusedIntervalMin);
}

void ProbeRecord::OnAddressChanged(size_t endpoint, absl::Duration now) {
  Entry& entry = entries_[endpoint];
  if (entry.state != State::kResponds) entry.state = State::kUnknown;
  entry.connected = false;
  entry.probe_began.reset();
  entry.due = now;
}

void ProbeRecord::OnNoLeader(size_t endpoint, absl::Duration now) {
  entries_[endpoint].healthy_from = now + kHealthyFor;
}

// The other endpoints are probed too, because they may also be down and callers are about to use
// them.
void ProbeRecord::OnUnresponsive(Entry& entry, absl::Duration now) {
  if (entry.state == State::kUnresponsive) return;
  SetState(entry, State::kUnresponsive, now);
  for (Entry& other : entries_) {
    if (other.state == State::kResponds) other.due = std::min(other.due, now);
  }
}

EndpointFlags ProbeRecord::Advance(absl::Duration now) {
  for (Entry& entry : entries_) {
    if (now >= OverdueAt(entry)) OnUnresponsive(entry, now);
  }
  EndpointFlags begin;
  for (size_t i = 0; i < entries_.size(); ++i) {
    Entry& entry = entries_[i];
    if (entry.probe_began.has_value() || now < DueAt(entry)) continue;
    entry.probe_began = now;
    begin[i] = true;
  }
  return begin;
}

void ProbeRecord::OnProbeEnd(size_t endpoint, std::optional<absl::Duration> round_trip,
                             absl::Duration now) {
  Entry& entry = entries_[endpoint];
  const absl::Duration began = entry.probe_began.value_or(now);
  entry.probe_began.reset();
  entry.probe_ended = now;
  if (round_trip.has_value()) {
    if (!first_response_.has_value() && endpoint < configured_) {
      first_response_ = FirstResponse{endpoint, now + (now - opened_) + kFirstChoiceSlack};
    }
    return OnResponse(entry, *round_trip, now);
  }
  entry.connected = false;
  if (entry.last_response > began) {  // Only the connection of the probes is broken.
    entry.due = now + kRefusedIntervalMin;
  } else if (now - began >= kRefusalTimeMax) {
    OnUnresponsive(entry, now);
    entry.due = now + std::clamp((now - entry.since) / 10, kProbeIntervalMin, kProbeIntervalMax);
  } else {
    // A refused connection costs a caller no time, so these probes only detect when the client can
    // move back. If all endpoints refuse, calls and mirrors keep trying each of them anyway.
    SetState(entry, State::kRefuses, now);
    entry.due =
        now + (AllRefuse() ? kMeasureEvery
                           : std::clamp(now - entry.since, kRefusedIntervalMin, kMeasureEvery));
  }
}

void ProbeRecord::OnResponse(Entry& entry, absl::Duration round_trip, absl::Duration now) {
  SetState(entry, State::kResponds, now);
  entry.last_response = now;
  if (!entry.connected) {  // This probe's time includes the handshakes.
    entry.connected = true;
    entry.samples = 0;
    entry.quickest = absl::InfiniteDuration();
    entry.due = entry.measure_at = now;
    return;
  }
  entry.last_sample = round_trip;
  if (now >= entry.measure_at) {
    entry.quickest = std::min(entry.quickest, round_trip);
    if (++entry.samples == kProbesPerMeasurement) {
      entry.round_trip = entry.quickest;
      entry.samples = 0;
      entry.quickest = absl::InfiniteDuration();
      entry.measure_at = now + measure_interval_ * (static_cast<double>(80 + rng_.Below(21)) / 100);
    }
  }
  entry.due = entry.measure_at;
}

absl::Duration ProbeRecord::NextDue() const {
  absl::Duration next = absl::InfiniteDuration();
  for (const Entry& entry : entries_) {
    next = std::min(next, entry.probe_began.has_value() ? OverdueAt(entry) : DueAt(entry));
  }
  return next;
}

EndpointFlags ProbeRecord::unresponsive() const {
  EndpointFlags flags;
  for (size_t i = 0; i < entries_.size(); ++i) flags[i] = entries_[i].state == State::kUnresponsive;
  return flags;
}

size_t ProbeRecord::Distance(size_t endpoint) const {
  const Entry& entry = entries_[endpoint];
  if (entry.state != State::kResponds) return entries_.size();
  return static_cast<size_t>(std::ranges::count_if(entries_, [&](const Entry& other) {
    return other.state == State::kResponds && other.round_trip.has_value() &&
           AsNearAs(*other.round_trip) < entry.round_trip.value_or(absl::InfiniteDuration());
  }));
}

std::optional<size_t> ProbeRecord::FirstChoice(absl::Duration now) const {
  const State first = entries_.front().state;
  if (first == State::kResponds) return 0;
  const bool late = now >= opened_ + kFirstChoiceMax;
  if (first_response_.has_value()) {
    if (late || first != State::kUnknown || now >= first_response_->chosen_at) {
      return first_response_->endpoint;
    }
    return std::nullopt;
  }
  const auto is_unknown = [](const Entry& entry) {
    return entry.state == State::kUnknown && !entry.is_vacant;
  };
  if (!late && std::ranges::any_of(configured(), is_unknown)) return std::nullopt;
  for (size_t i = configured_; i < entries_.size(); ++i) {
    if (entries_[i].state == State::kResponds) return i;
  }
  if (late || std::ranges::none_of(entries_, is_unknown)) return 0;
  return std::nullopt;
}

std::optional<size_t> ProbeRecord::FindNearer(size_t current, absl::Duration now) const {
  const auto offer = [now](const Entry& entry) {
    const bool healthy = entry.state == State::kResponds && now >= entry.healthy_from;
    return healthy ? entry.round_trip.value_or(absl::InfiniteDuration()) : absl::InfiniteDuration();
  };
  absl::Duration best = absl::InfiniteDuration();
  for (const Entry& entry : configured()) best = std::min(best, offer(entry));
  const bool returns = current >= configured_ && best != absl::InfiniteDuration();
  if (current >= configured_ && !returns) {
    for (const Entry& entry : entries_) best = std::min(best, offer(entry));
  }
  const std::optional<absl::Duration> own = entries_[current].round_trip;
  if (!returns && (!own.has_value() || *own <= NearEnoughToStay(best))) return std::nullopt;
  // Each client has shuffled its endpoints, so taking the first is a random draw.
  const auto nearer = std::ranges::find_if(
      entries_, [&](const Entry& entry) { return offer(entry) <= AsNearAs(best); });
  return static_cast<size_t>(nearer - entries_.begin());
}

}  // namespace holdfast::internal
