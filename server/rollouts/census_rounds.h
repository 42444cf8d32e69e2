// Asks all members what mirrors have told them, and answers that question for this member.
//
// Threads: all; a pool answers the other members.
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
#include "server/request/answer.h"
#include "server/request/errand.h"
#include "server/request/scan_pool.h"
#include "server/rollouts/check_ins.h"

namespace holdfast::server {

class CensusRounds {
 public:
  // A large census takes several round trips.
  static constexpr absl::Duration kAskTimeout = absl::Seconds(5);
  static constexpr size_t kWaitingQuestionsMax = 4 * kRulesMax;

  // Those of this member's clients.
  using FindRevocations = std::function<Revocations()>;
  // By the id of each member that has responded.
  using Censuses = std::map<uint64_t, v1::Census>;

  CensusRounds(const MemberContext& member, const RolloutBoard* board, const CheckIns* check_ins,
               FindRevocations find_revocations);

  // Shared with the responses, which may come at any time.
  struct Open {
    std::set<NodeId> asked;  // Only Poll uses it.
    std::mutex mutex;
    Peers::Replies<v1::Census> arrived;
  };
  // Never blocks. Returns this member's census and the responses that have arrived, and asks every
  // member again that has no open question. So a silent member delays nothing.
  Censuses Poll(const v1::CensusRequest& question, const std::shared_ptr<Open>& open);
  // Asks once, and waits for the responses for up to `patience`.
  Censuses Ask(const v1::CensusRequest& question, absl::Duration patience);
  void Stop() { answers_.Stop(); }

 private:
  // With this member's own.
  Censuses Collect(const v1::CensusRequest& question, Peers::Replies<v1::Census> replies) const;
  v1::Census Answer(const v1::CensusRequest& question) const;

  const MemberContext member_;
  const RolloutBoard* const board_;
  const CheckIns* const check_ins_;
  const FindRevocations find_revocations_;
  ScanPool answers_{member_.runtime, 1,
                    kWaitingQuestionsMax};  // last: its jobs use everything above
};

Revocations RevocationsIn(const CensusRounds::Censuses& censuses);

// The staged keys that the clients of all members hold as credentials, as of the last second.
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
