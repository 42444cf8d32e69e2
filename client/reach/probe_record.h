// Records what a client's health probes have shown about each endpoint, and decides when the next
// probe is due (docs/internals/client.md, "Probes"). An endpoint responds, refuses connections, or
// is unresponsive, which means that its probe is overdue or has timed out.
//
// A learned endpoint is a spare until it is first needed, and a spare is not probed.
//
// Endpoints are identified by their index in the client's list. The caller calls Advance by the
// time NextDue(), starts the probes that it returns, and reports each result to OnProbeEnd. The
// class does no I/O, and the caller supplies randomness and times, which count from any fixed
// instant. It is not thread-safe.
#pragma once

#include <cstddef>
#include <optional>
#include <span>
#include <vector>

#include "absl/time/time.h"
#include "base/rng.h"
#include "client/config/endpoint.h"

namespace holdfast::internal {

class ProbeRecord {
 public:
  // An endpoint with a pending request is probed if it sends nothing for this long plus a round
  // trip.
  static constexpr absl::Duration kQuietMin = absl::Milliseconds(100);
  // A probe is overdue after this long plus three round trips, which covers one TCP retransmission.
  static constexpr absl::Duration kOverdueMin = absl::Milliseconds(250);
  // Used until the round trip has been measured.
  static constexpr absl::Duration kRoundTripAssumed = absl::Milliseconds(200);
  // An unresponsive endpoint is probed at intervals of a tenth of the time that it has been
  // unresponsive, within these bounds.
  static constexpr absl::Duration kProbeIntervalMin = absl::Milliseconds(250);
  static constexpr absl::Duration kProbeIntervalMax = absl::Seconds(10);
  // The interval between measurements of the round trip. Each uses the quickest of a few probes in
  // a row.
  static constexpr absl::Duration kMeasureEvery = absl::Seconds(60);
  static constexpr int kProbesPerMeasurement = 3;
  // After a failure, an endpoint must respond for this long before a client returns to it.
  static constexpr absl::Duration kHealthyFor = absl::Seconds(30);
  // How long after construction FirstChoice may stay undecided. It then returns the endpoint that
  // responded first, or endpoint 0 if that one responds or none has.
  static constexpr absl::Duration kFirstChoiceMax = absl::Milliseconds(250);

  enum class State { kUnknown, kResponds, kRefuses, kUnresponsive };

  // `endpoints` is the number of configured endpoints, whose first probes are due at `now`.
  // `rng` must outlive this object.
  ProbeRecord(size_t endpoints, absl::Duration now, base::Rng* rng);
  // Forgets all probes, as if the client had been opened at `now`.
  void Restart(absl::Duration now);
  // Adds, replaces or removes the learned endpoint with this index. It forgets a probe in flight.
  void SetLearned(size_t endpoint, bool is_present, absl::Duration now);

  // Replaces kMeasureEvery for the endpoints that respond.
  void SetMeasureInterval(absl::Duration interval, absl::Duration now);
  // Has every endpoint measured again within kMeasureEvery.
  void MeasureSoon(absl::Duration now);
  // Reports that the connection of the probes has been closed between two of them.
  void OnClosed(size_t endpoint) { entries_[endpoint].connected = false; }

  // Reports that a request has been waiting for the endpoint since `since`.
  void OnRequestWaiting(size_t endpoint, absl::Duration since, absl::Duration now);
  // Reports that a connection to the endpoint has failed. One that counts as responding is probed.
  void OnNotConnected(size_t endpoint, absl::Duration now);
  // Reports that the endpoint responded to something other than a probe at `at`. Reporting the same
  // time twice is harmless.
  void OnTraffic(size_t endpoint, absl::Duration at);
  // Reports that the endpoint's address has changed. Forgets its failures and any probe in flight.
  void OnAddressChanged(size_t endpoint, absl::Duration now);
  // Reports that the endpoint responds but has no leader. FindNearer skips it for kHealthyFor.
  void OnNoLeader(size_t endpoint, absl::Duration now);
  // Marks endpoints with an overdue probe as unresponsive. Returns the endpoints whose probe must
  // start now, as a bitset by index.
  EndpointFlags Advance(absl::Duration now);
  // `round_trip` is nullopt if the probe failed. The next probe then needs a new connection.
  void OnProbeEnd(size_t endpoint, std::optional<absl::Duration> round_trip, absl::Duration now);
  // Returns the next time at which Advance may have something to do.
  absl::Duration NextDue() const;

  State state(size_t endpoint) const { return entries_[endpoint].state; }
  // Returns the time at which the endpoint entered its state.
  absl::Duration state_since(size_t endpoint) const { return entries_[endpoint].since; }
  // Returns nullopt until the first measurement is complete.
  std::optional<absl::Duration> round_trip(size_t endpoint) const {
    return entries_[endpoint].round_trip;
  }
  // Returns true if the endpoint refuses connections or is unresponsive.
  bool HasFailed(size_t endpoint) const { return HasFailed(entries_[endpoint]); }
  EndpointFlags unresponsive() const;
  // Returns how many endpoints are clearly nearer than this one, which means that their round trip
  // is shorter. An endpoint that does not respond ranks after all that do.
  size_t Distance(size_t endpoint) const;

  // Returns the endpoint to begin with: the first in the client's order, unless another one
  // responds much sooner. A learned one is chosen only if no configured one responds in time.
  // Returns nullopt while that is undecided, for at most kFirstChoiceMax.
  std::optional<size_t> FirstChoice(absl::Duration now) const;
  // Returns a healthy endpoint that is so much nearer than `current` that a move is worth it.
  // Returns nullopt if there is none, or if the round trip of `current` has not been measured. A
  // healthy configured endpoint always counts as nearer than a learned one.
  std::optional<size_t> FindNearer(size_t current, absl::Duration now) const;

 private:
  struct Entry {
    bool is_vacant = false;
    bool is_spare = false;
    State state = State::kUnknown;
    absl::Duration since;
    absl::Duration healthy_from = -absl::InfiniteDuration();
    absl::Duration last_response = -absl::InfiniteDuration();
    std::optional<absl::Duration> round_trip;
    absl::Duration last_sample;

    bool connected = false;                     // Whether the probes have a connection.
    std::optional<absl::Duration> probe_began;  // Set while a probe is in flight.
    absl::Duration probe_ended = -absl::InfiniteDuration();
    absl::Duration due;

    absl::Duration measure_at;
    int samples = 0;  // Counts the probes of the current measurement.
    absl::Duration quickest = absl::InfiniteDuration();
  };
  struct FirstResponse {
    size_t endpoint = 0;
    absl::Duration chosen_at;
  };

  static absl::Duration ExpectedRoundTrip(const Entry& entry);
  static absl::Duration OverdueAt(const Entry& entry);
  static bool HasFailed(const Entry& entry);
  std::span<const Entry> configured() const { return {entries_.data(), configured_}; }
  absl::Duration DueAt(const Entry& entry) const;
  bool AllRefuse() const;
  void SetState(Entry& entry, State state, absl::Duration now);
  void OnResponse(Entry& entry, absl::Duration round_trip, absl::Duration now);
  void OnUnresponsive(Entry& entry, absl::Duration now);

  base::Rng& rng_;
  const size_t configured_;
  absl::Duration opened_;
  absl::Duration measure_interval_ = kMeasureEvery;
  std::vector<Entry> entries_;
  std::optional<FirstResponse> first_response_;  // Of a configured endpoint.
};

}  // namespace holdfast::internal
