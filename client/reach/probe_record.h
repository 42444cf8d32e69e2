// What a client's probes have shown about each endpoint, and when the next probe is due
// (docs/internals/client.md, "Probes").
//
// Pure: time and randomness come in. Threads: one.
#pragma once

#include <cstddef>
#include <optional>
#include <vector>

#include "absl/time/time.h"
#include "base/rng.h"
#include "client/config/endpoint.h"

namespace holdfast::internal {

class ProbeRecord {
 public:
  // An endpoint that owes a response and sends nothing for this long plus a round trip is probed.
  static constexpr absl::Duration kQuietMin = absl::Milliseconds(100);
  // A probe is overdue after this long plus three round trips, which covers one TCP retransmission.
  static constexpr absl::Duration kPatienceMin = absl::Milliseconds(250);
  static constexpr absl::Duration kRoundTripAssumed = absl::Milliseconds(200);  // until measured
  static constexpr absl::Duration kProbeGapMin = absl::Milliseconds(250);
  static constexpr absl::Duration kSilentGapMax = absl::Seconds(10);
  // A measurement is the quickest of a few probes in a row.
  static constexpr absl::Duration kMeasureEvery = absl::Seconds(60);
  static constexpr int kProbesPerMeasurement = 3;
  // After a failure, an endpoint must respond for this long before a client returns to it.
  static constexpr absl::Duration kWellFor = absl::Seconds(30);
  static constexpr absl::Duration kFirstChoiceMax = absl::Milliseconds(250);

  enum class State { kUnknown, kResponds, kRefuses, kSilent };

  // Every endpoint is due at `now`. `rng` outlives this.
  ProbeRecord(size_t endpoints, absl::Duration now, base::Rng* rng);

  // A request has been waiting for the endpoint since `since`.
  void OnOwed(size_t endpoint, absl::Duration since, absl::Duration now);
  // The endpoint responded to something other than a probe at `at`. Repeating a time is harmless.
  void OnHeard(size_t endpoint, absl::Duration at);
  // The endpoint has another address now. Forgets its failures and any probe under way.
  void OnMoved(size_t endpoint, absl::Duration now);
  // The endpoint responds but has no leader, so it is not offered for kWellFor.
  void OnCutOff(size_t endpoint, absl::Duration now);
  // Marks endpoints with an overdue probe as silent. Returns those whose probe must start now.
  EndpointFlags Advance(absl::Duration now);
  // `round_trip` is nullopt if the probe failed. The next one then needs a new connection.
  void OnProbeEnd(size_t endpoint, std::optional<absl::Duration> round_trip, absl::Duration now);
  // When Advance may next have something to do.
  absl::Duration NextDue() const;

  State state(size_t endpoint) const { return entries_[endpoint].state; }
  absl::Duration state_since(size_t endpoint) const { return entries_[endpoint].since; }
  std::optional<absl::Duration> round_trip(size_t endpoint) const {
    return entries_[endpoint].round_trip;
  }
  EndpointFlags silent() const;
  // How many endpoints are clearly nearer. One that does not respond comes after all that do.
  size_t Distance(size_t endpoint) const;

  // The endpoint to begin with: the first in the client's order, unless another one responds much
  // sooner. It is nullopt while that is undecided, for at most kFirstChoiceMax.
  std::optional<size_t> FirstChoice(absl::Duration now) const;
  // An endpoint that is well and so much nearer than `current` that a move is worth it.
  std::optional<size_t> Nearer(size_t current, absl::Duration now) const;

 private:
  struct Entry {
    State state = State::kUnknown;
    absl::Duration since;
    absl::Duration well_from = -absl::InfiniteDuration();
    absl::Duration heard = -absl::InfiniteDuration();
    std::optional<absl::Duration> round_trip;
    absl::Duration last_sample;

    bool connected = false;                     // the probes have a connection
    std::optional<absl::Duration> probe_began;  // while one is under way
    absl::Duration probe_ended = -absl::InfiniteDuration();
    absl::Duration due;

    absl::Duration measure_at;
    int samples = 0;  // of the measurement under way
    absl::Duration quickest = absl::InfiniteDuration();
  };
  struct FirstResponse {
    size_t endpoint = 0;
    absl::Duration chosen_at;
  };

  static absl::Duration Expected(const Entry& entry);
  static absl::Duration OverdueAt(const Entry& entry);
  static void Become(Entry& entry, State state, absl::Duration now);
  void OnResponse(Entry& entry, absl::Duration round_trip, absl::Duration now);
  void OnSilence(Entry& entry, absl::Duration now);

  base::Rng& rng_;
  const absl::Duration opened_;
  std::vector<Entry> entries_;
  std::optional<FirstResponse> first_response_;
};

}  // namespace holdfast::internal
