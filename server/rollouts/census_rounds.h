// Asks all members what mirrors have told them, and answers that question for this member.
//
// Threads: all; one of its own answers the other members.
#pragma once

#include <cstdint>
#include <functional>
#include <map>
#include <string>
#include <string_view>

#include "absl/time/time.h"
#include "holdfast/rollouts.pb.h"
#include "replication/raft_node.h"
#include "server/request/answer.h"
#include "server/request/scan_pool.h"
#include "server/rollouts/check_ins.h"
#include "wire/link/messenger.h"

namespace holdfast::server {

class CensusRounds {
 public:
  // A large census takes several round trips.
  static constexpr absl::Duration kAskTimeout = absl::Seconds(5);
  static constexpr size_t kWaitingQuestionsMax = 4 * kRulesMax;

  // Names a client of this member that mirrors keys of the prefix as revocations; empty: none does.
  using FindRevocations = std::function<std::string(std::string_view prefix)>;
  // By the id of each member that has responded.
  using Censuses = std::map<uint64_t, v1::Census>;

  // What is pointed at outlives this.
  CensusRounds(const MemberIds& ids, const raft::RaftNode* node, Messenger* messenger,
               const CheckIns* check_ins, FindRevocations find_revocations);

  // The questions that members have not responded to yet.
  using Open = std::map<NodeId, LinkCallRef>;
  // Never blocks. Returns this member's census and the responses that have arrived, and asks every
  // member again that has no open question. So a silent member delays nothing.
  Censuses Poll(v1::CensusRequest question, Open* open);
  // Asks once, and waits for the responses for up to `patience`.
  Censuses Ask(const v1::CensusRequest& question, absl::Duration patience);
  void Stop() { answers_.Stop(); }

 private:
  void Send(v1::CensusRequest question, Open* open);
  Censuses Collect(const v1::CensusRequest& question, Open* open) const;
  v1::Census Answer(const v1::CensusRequest& question) const;

  const MemberIds ids_;
  const raft::RaftNode* const node_;
  Messenger* const messenger_;
  const CheckIns* const check_ins_;
  const FindRevocations find_revocations_;
  ScanPool answers_{1, kWaitingQuestionsMax};  // last: its thread uses everything above
};

}  // namespace holdfast::server
