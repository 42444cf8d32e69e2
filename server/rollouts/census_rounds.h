// Collects a census from every member, and serves this member's census to the others. A member's
// census summarizes what mirrors have reported to it about a staged rollout, or which prefixes its
// clients mirror as credentials.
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
  // The timeout is long because a large census takes several round trips.
  static constexpr absl::Duration kAskTimeout = absl::Seconds(5);
  static constexpr size_t kWaitingQuestionsMax = 4 * kRulesMax;

  // Returns the prefixes that this member's clients mirror as credentials.
  using FindRevocations = std::function<Revocations()>;
  // The census of each member that has responded, by member id.
  using Censuses = std::map<uint64_t, v1::Census>;

  CensusRounds(const MemberContext& member, const RolloutBoard* board, const CheckIns* check_ins,
               FindRevocations find_revocations);

  // The state that Poll keeps between calls. It is shared with the response callbacks, which may
  // run at any time.
  struct Open {
    std::set<NodeId> asked;  // Only Poll uses it.
    std::mutex mutex;
    Peers::Replies<v1::Census> arrived;
  };
  // Returns this member's census and the responses that have arrived since the last call. Sends a
  // new request to every member that has none in flight. Never blocks, so an unreachable member
  // causes no delay.
  Censuses Poll(const v1::CensusRequest& question, const std::shared_ptr<Open>& open);
  // Asks every member once, and waits up to `timeout` for the responses.
  Censuses Ask(const v1::CensusRequest& question, absl::Duration patience);
  void Stop() { answers_.Stop(); }

 private:
  // Returns the successful replies together with this member's own census.
  Censuses Collect(const v1::CensusRequest& question, Peers::Replies<v1::Census> replies) const;
  v1::Census Answer(const v1::CensusRequest& question) const;

  const MemberContext member_;
  const RolloutBoard* const board_;
  const CheckIns* const check_ins_;
  const FindRevocations find_revocations_;
  ScanPool answers_{member_.runtime, 1,
                    // Declared last, because its jobs use all the fields above.
                    kWaitingQuestionsMax};
};

// Returns all credential prefixes that the censuses report.
Revocations RevocationsIn(const CensusRounds::Censuses& censuses);

// Holds the staged prefixes that the clients of any member mirror as credentials. The rollout
// driver refreshes it every second. Thread-safe.
class KnownRevocations {
 public:
  Revocations Get() const {
    const std::lock_guard lock(mutex_);
    return held_;
  }
  void Set(Revocations held) {
    const std::lock_guard lock(mutex_);
    held_ = std::move(held);
  }

 private:
  mutable std::mutex mutex_;
  Revocations held_;
};

}  // namespace holdfast::server
