#include "server/lease/peer_lease_service.h"

#include <string>
#include <utility>
#include <vector>

#include "base/strings.h"
#include "server/peers/peer_calls.h"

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

// Peers N9: a member that is cut off from the leader asks through this one. Without a URL the
// messenger dials nobody, so the request reaches the leader directly or fails.
template <class Request, class Reply>
bool Relay(const PeerQuestion<Request, Reply>& question, const MemberIds& ids, Messenger* messenger,
           const LinkCallRef& call, const Request& request) {
  const NodeId to(request.to());
  if (request.cluster_id() != ids.cluster_id || to == ids.self || !call->vouched_member()) {
    return false;
  }
  const LinkCallRef onward = question.Ask(messenger, {"", to}, request, call->timeout());
  onward->Listen({.on_end = [&question, call, onward](const absl::Status&) {
    question.Answer(call, question.Await(onward));
  }});
  return true;
}

}  // namespace

template <class Request, class Reply>
void PeerLeaseService::Ask(const LinkCallRef& call, const Request& request, bool renew,
                           void (*fill)(const LeaseTime&, Reply*)) {
  const auto answer = [call, fill](const absl::StatusOr<std::vector<LeaseTime>>& times) {
    Reply reply;
    reply.set_code(static_cast<uint32_t>(times.status().code()));
    reply.set_text(std::string(base::Message(times.status())));
    if (times.ok()) {
      for (const LeaseTime& time : *times) fill(time, &reply);
    }
    call->WriteLast(reply.SerializeAsString());
  };
  if (request.cluster_id() != ids_.cluster_id || request.to() != ids_.self.value) {
    return answer(absl::UnavailableError(
        "holdfast: the lease request is meant for another member or cluster: check the peer URLs"));
  }
  if (static_cast<size_t>(request.ids_size()) > Lessor::kAskIdsMax) {
    return answer(absl::InvalidArgumentError("holdfast: too many leases in one call"));
  }
  lessor_->Ask({request.ids().begin(), request.ids().end()}, renew, answer);
}

PeerLeaseService::PeerLeaseService(const MemberIds& ids, Lessor* lessor, Messenger* messenger)
    : ids_(ids), lessor_(lessor) {
  kAskRenew.Serve(messenger, [this, messenger](const LinkCallRef& call, const auto& request) {
    if (Relay(kAskRenew, ids_, messenger, call, request)) return;
    Ask(call, request, /*renew=*/true, AddRenewal);
  });
  kAskTimes.Serve(messenger, [this, messenger](const LinkCallRef& call, const auto& request) {
    if (Relay(kAskTimes, ids_, messenger, call, request)) return;
    Ask(call, request, /*renew=*/false, AddTimes);
  });
}

}  // namespace holdfast::server
