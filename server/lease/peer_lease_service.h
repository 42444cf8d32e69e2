// What the other members ask this one, as the leader, about leases (PeerLeases in
// holdfast/raft.proto): batches of renewals and questions from their clients (lease_router.h).
// A connected member's request for another member is passed on to that one.
//
// Threads: the messenger's loop, never blocked; answers are given on the lessor's thread.
#pragma once

#include "server/lease/lessor.h"
#include "server/request/response_helpers.h"
#include "wire/link/peer_call.h"

namespace holdfast::server {

// Reply codes, beside the lessor's: Unavailable, meant for another member or cluster, nothing was
// done; InvalidArgument, more than Lessor::kAskIdsMax ids.
class PeerLeaseService {
 public:
  // This and `lessor` live until the messenger is stopped.
  PeerLeaseService(const MemberContext& member, Lessor* lessor);

 private:
  template <class Request, class Reply>
  void Ask(const PeerCallRef& call, const Request& request, bool renew,
           void (*fill)(const LeaseTime&, Reply*));

  const MemberContext member_;
  Lessor* const lessor_;
};

}  // namespace holdfast::server
