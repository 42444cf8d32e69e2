// What the other members ask this one about the membership (PeerMembers in holdfast/raft.proto).
// A program that is older than 1.0.0 or below the level of the data is refused, so it can neither
// join nor repair itself.
//
// Threads: one for each call, blocked meanwhile: these calls are rare. The changer's Stop ends
// those that wait for a change; a question waits kReadWaitMax at most.
#pragma once

#include <functional>

#include "absl/time/time.h"
#include "holdfast/raft.pb.h"
#include "replication/raft_node.h"
#include "server/apply/state_machine.h"
#include "server/config/data_dir.h"
#include "server/members/member_changer.h"
#include "server/request/response_helpers.h"
#include "wire/link/peer_call.h"

namespace holdfast::server {

class PeerMemberService {
 public:
  // For an answer that is certainly not old.
  static constexpr absl::Duration kReadWaitMax = absl::Seconds(1);

  // This, and what it is given, live until the messenger is stopped. Without a `data_dir` the level
  // is 0.
  PeerMemberService(
      const MemberContext& member, MemberChanger* changer, const DataDir* data_dir = nullptr,
      std::function<protocol::StoreId()> store = [] { return protocol::StoreId(); });

 private:
  absl::StatusOr<raft::v1::MembersReply> Members(const PeerCall& call,
                                                 const raft::v1::MembersRequest& request);
  raft::v1::ChangeMembersReply ChangeMembers(const PeerCall& call,
                                             const raft::v1::ChangeMembersRequest& request);
  bool ReadRound() const;
  uint32_t data_level() const { return data_dir_ != nullptr ? data_dir_->level() : 0; }
  absl::Status CheckAsker(const PeerCall& call, uint32_t level) const;

  const MemberContext member_;
  MemberChanger* const changer_;
  const DataDir* const data_dir_;
  const std::function<protocol::StoreId()> store_;
};

}  // namespace holdfast::server
