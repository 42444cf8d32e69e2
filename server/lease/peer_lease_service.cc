#include "server/lease/peer_lease_service.h"

#include <string>
#include <utility>
#include <vector>

#include "base/strings.h"
#include "server/peers/peers.h"

namespace holdfast::server {
namespace {

void AddRenewal(const LeaseTime& time, raft::v1::RenewLeasesReply* reply) {
  const int64_t granted_s = time.found() ? time.granted_s : 0;
  reply->add_ttl_s(time.ask_again ? -1 : granted_s);
}

void AddTimes(const LeaseTime& time, raft::v1::LeaseTimesReply* reply) {
  auto* one = reply->add_times();
  one->set_granted_s(time.granted_s);
  one->set_left_ms(time.left_ms);
}

}  // namespace

template <class Request, class Reply>
void PeerLeaseService::Ask(const PeerCallRef& call, const Request& request, bool renew,
                           void (*fill)(const LeaseTime&, Reply*)) {
  // Peers N9: a member that is cut off from the leader asks through this one.
  const NodeId to(request.to());
  if (request.cluster_id() == member_.ids.cluster_id && to != member_.ids.self &&
      call->identified_member()) {
    return member_.peers->Forward(call, renew ? kAskRenew.path : kAskTimes.path, to,
                                  request.SerializeAsString());
  }
  const auto answer = [call, fill](const absl::StatusOr<std::vector<LeaseTime>>& times) {
    Reply reply;
    reply.set_code(static_cast<uint32_t>(times.status().code()));
    reply.set_text(std::string(base::Message(times.status())));
    if (times.ok()) {
      for (const LeaseTime& time : *times) fill(time, &reply);
    }
    call->WriteLast(reply.SerializeAsString());
  };
  if (request.cluster_id() != member_.ids.cluster_id || request.to() != member_.ids.self.value) {
    return answer(absl::UnavailableError(
        "holdfast: the lease request is meant for another member or cluster: check the peer URLs"));
  }
  if (static_cast<size_t>(request.ids_size()) > Lessor::kAskIdsMax) {
    return answer(absl::InvalidArgumentError("holdfast: too many leases in one call"));
  }
  lessor_->Ask({request.ids().begin(), request.ids().end()}, renew, answer);
}

PeerLeaseService::PeerLeaseService(const MemberContext& member, Lessor* lessor)
    : member_(member), lessor_(lessor) {
  kAskRenew.Serve(member.peers->messenger(), [this](const PeerCallRef& call, const auto& request) {
    Ask(call, request, /*renew=*/true, AddRenewal);
  });
  kAskTimes.Serve(member.peers->messenger(), [this](const PeerCallRef& call, const auto& request) {
    Ask(call, request, /*renew=*/false, AddTimes);
  });
}

}  // namespace holdfast::server
