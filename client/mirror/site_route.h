// Decides whether a client's mirrors use a site agent or a member, and when they ask the members
// for a leader (Site S9 in docs/internals/site-agents.md).
//
//   site agent --fails--> the other one --fails--> each member once --fail--> the site agents again
//       |                                               ^     |
//       +-- is stale or lacks a prefix, and a member ---+     +--- ReturnTimer ---> a site agent
//           has a leader
//
// The caller supplies time and randomness. The class is not thread-safe.
#pragma once

#include <cstddef>
#include <optional>

#include "absl/time/time.h"
#include "base/rng.h"
#include "client/config/endpoint.h"
#include "client/reach/return_timer.h"

namespace holdfast::internal {

class SiteRoute {
 public:
  // After this many site agents have failed in a row, the members get their turn.
  static constexpr size_t kAgentsPerRound = 3;
  // The pause between two searches for a leader is a tenth of the time that they have been going
  // on, within these bounds.
  static constexpr absl::Duration kSearchPauseMin = absl::Seconds(1);
  static constexpr absl::Duration kSearchPauseMax = absl::Seconds(5);
  // At the end of an outage, a site agent gets this long to catch up before its clients leave.
  static constexpr absl::Duration kCatchUpTime = absl::Seconds(3);
  // Without a leader, another site agent may have newer data. A client that starts looks at once,
  // and others after a pause that doubles between these bounds.
  static constexpr absl::Duration kComparePauseMin = absl::Seconds(30);
  static constexpr absl::Duration kComparePauseMax = absl::Minutes(10);

  // `rng` must outlive this object.
  explicit SiteRoute(base::Rng* rng) : rng_(*rng) {}

  // The site agent to try first, and those that have had their turn in this round.
  size_t preferred() const { return preferred_; }
  EndpointFlags tried() const;
  // Begins a new round with this one.
  void Prefer(size_t agent);

  // Reports that the site agent has failed. It is not tried again in this round.
  void OnAgentFailed(size_t agent, absl::Duration now);
  // Returns true, once for each working connection, if a site agent may be tried a second time.
  bool TakeRetry();
  // Reports that the client leaves for a member by choice.
  void OnLeftForMember(size_t next_agent, absl::Duration now);
  // Reports that an attempt or a connection to one of `members` endpoints has ended.
  void OnMemberEnded(size_t members);
  // Whether the client may leave a working connection, for a site agent or for a nearer one.
  bool MayMove(absl::Duration now) const { return return_timer_.Due(now); }
  void OnMoved(size_t agent, absl::Duration now);

  // Reports that the site agent has all prefixes, with fresh data.
  void OnSatisfied(absl::Duration now);
  // The rest applies while it does not. OnSearchState takes what the members have responded so far,
  // and returns true if the client is to leave for the one that has a leader.
  bool OnSearchState(bool has_leader, bool is_pending, absl::Duration now);
  // Each returns true if that step is due, and counts it as taken.
  bool TakeSearch(absl::Duration now);
  bool TakeComparison(absl::Duration now);
  // Whether the last complete search has found no leader.
  bool finds_no_leader() const { return search_.has_value() && search_->has_failed; }

 private:
  struct Search {
    absl::Duration began;
    absl::Duration next;
    bool has_failed = false;
    absl::Duration leader_since = absl::InfiniteDuration();
  };

  absl::Duration Between(absl::Duration least, absl::Duration most);

  base::Rng& rng_;
  size_t preferred_ = 0;
  EndpointFlags tried_;
  size_t member_attempts_ = 0;
  bool has_retried_ = false;
  ReturnTimer return_timer_;
  std::optional<Search> search_;
  absl::Duration compare_at_ = -absl::InfiniteDuration();
  absl::Duration compare_pause_ = kComparePauseMin;
};

}  // namespace holdfast::internal
