// Collects a census from every member, and serves this member's census to the others. A member's
// census summarizes what mirrors have reported to it about a staged rollout, or which prefixes its
// clients mirror as credentials. A staged rollout tries a change on some mirrors (clients' local
// copies of a prefix) before it commits it. A client mirrors a prefix as credentials if it does so
// with a fail-closed policy or as user accounts. A rollout must not revert such keys.
//
// Thread-safe. The requests of other members are served on a thread pool.
#pragma once

#include <cstdint>
#include <functional>
#include <map>
#include <memory>
#include <mutex>
#include <set>
#include <string>
#include <string_view>

#include "absl/time/time.h"
#include "holdfast/rollouts.pb.h"
#include "replication/raft_node.h"
#include "server/peers/peers.h"
#include "server/request/background_task.h"
#include "server/request/response_helpers.h"
#include "server/request/scan_pool.h"
#include "server/rollouts/check_ins.h"

namespace holdfast::server {

class CensusRounds {
 public:
  // The timeout of Poll's requests. It is long because a large census takes several round trips.
  static constexpr absl::Duration kAskTimeout = absl::Seconds(5);
  // The most requests of other members that may wait for the pool. Further ones fail.
  static constexpr size_t kWaitingRequestsMax = 4 * kRulesMax;

  // Returns the prefixes that this member's clients mirror as credentials.
  using FindCredentialPrefixes = std::function<CredentialPrefixes()>;
  // The census of each member that has responded, by member id.
  using Censuses = std::map<uint64_t, v1::Census>;

  // Starts to serve the other members. `cache` holds the staged prefixes, and `check_ins` the
  // mirrors' reports to this member. Both must outlive this object.
  CensusRounds(const MemberContext& member, const RolloutCache* cache, const CheckIns* check_ins,
               FindCredentialPrefixes find_credentials);

  // The state that Poll keeps between calls. It is shared with the response callbacks, which may
  // run at any time.
  struct PollState {
    std::set<NodeId> asked;  // Only Poll uses it.
    std::mutex mutex;
    Peers::Replies<v1::Census> arrived;
  };
  // Returns this member's census and the responses that have arrived since the last call. Sends
  // `request`, which selects the census, to every member that has none in flight. Never blocks, so
  // an unreachable member causes no delay. Pass the same `poll` to each call of a series, from one
  // thread at a time.
  Censuses Poll(const v1::CensusRequest& request, const std::shared_ptr<PollState>& poll);
  // Asks every member once, and waits up to `timeout` for the responses. The result includes this
  // member's census, and omits the members that have not responded.
  Censuses Ask(const v1::CensusRequest& request, absl::Duration timeout);
  // Returns the parts of `prefix` that the clients of the responding members mirror as credentials.
  CredentialPrefixes FindCredentials(const std::string& prefix, absl::Duration timeout);
  void Stop() { pool_.Stop(); }

 private:
  // Returns the successful replies together with this member's own census.
  Censuses Collect(const v1::CensusRequest& request, Peers::Replies<v1::Census> replies) const;
  v1::Census LocalCensus(const v1::CensusRequest& request) const;

  const MemberContext member_;
  const RolloutCache* const cache_;
  const CheckIns* const check_ins_;
  const FindCredentialPrefixes find_credentials_;
  // Declared last, because its jobs use all the fields above.
  ScanPool pool_{member_.runtime, 1, kWaitingRequestsMax};
};

// Returns all credential prefixes that the censuses report.
CredentialPrefixes CredentialPrefixesIn(const CensusRounds::Censuses& censuses);

// Holds the staged prefixes (those whose changes go through rollouts) that the clients of any
// member mirror as credentials. The rollout driver refreshes it every second. Thread-safe.
class KnownCredentialPrefixes {
 public:
  CredentialPrefixes Get() const {
    const std::lock_guard lock(mutex_);
    return prefixes_;
  }
  void Set(CredentialPrefixes credentials) {
    const std::lock_guard lock(mutex_);
    prefixes_ = std::move(credentials);
  }

 private:
  mutable std::mutex mutex_;
  CredentialPrefixes prefixes_;
};

}  // namespace holdfast::server
