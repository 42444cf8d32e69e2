// Sends unary requests to the other members (Peers N11).
//
// A request uses the peer connection to the member if there is one. Otherwise it goes to all of the
// member's URLs and through a relay (a third member) at the same time, and the first reply is used.
// A member may therefore receive a request twice, so requests must be safe to repeat. A relay
// passes on only the RPCs in kRelayedPaths (peers.cc), which excludes leases and membership
// changes.
//
// Thread-safe, and no method blocks. A callback is called exactly once, on any thread and possibly
// before the method returns. It must not block, and may outlive the component that sent the
// request.
#pragma once

#include <functional>
#include <map>
#include <memory>
#include <mutex>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "absl/status/statusor.h"
#include "absl/time/time.h"
#include "replication/raft_node.h"
#include "server/peers/peer_calls.h"
#include "server/rpc/member_context.h"

namespace holdfast::server {

class Peers {
 public:
  template <class Reply>
  using Replies = std::map<NodeId, absl::StatusOr<Reply>>;
  // Returns the member that relays to the given one, or the given member itself if no relay is
  // needed (PeerTransport::NextHop).
  using NextHop = std::function<NodeId(NodeId)>;

  // The object also relays the requests of other members, until the messenger is stopped. `node`
  // supplies the membership. It and `messenger` must outlive this object. The default `next_hop`
  // uses no relay.
  Peers(const MemberIds& ids, const raft::RaftNode* node, Messenger* messenger,
        NextHop next_hop = std::identity());

  Messenger* messenger() const { return messenger_; }
  NodeId next_hop(NodeId to) const { return next_hop_(to); }
  // Returns all voters and learners except this member.
  std::vector<NodeId> Others() const;

  // Sends `request` to one member, and calls `done` with an absl::StatusOr<Reply>, at the latest
  // after `timeout`. The member's address may have been reassigned. So this sets the request's
  // `cluster_id` and `to`, if it has those fields, and checks the reply's `cluster_id` and
  // `member_id`. A reply from another member counts as FailedPrecondition, and a member with
  // neither a peer URL nor a relay gives NotFound.
  template <class Request, class Reply, class Done>
  void Ask(const PeerRpc<Request, Reply>& rpc, NodeId to, Request request, absl::Duration timeout,
           Done done) const {
    if constexpr (requires { request.cluster_id(); }) request.set_cluster_id(ids_.cluster_id);
    if constexpr (requires { request.to(); }) request.set_to(to.value);
    const auto reply = std::make_shared<Reply>();
    const auto accept = [reply, to, cluster_id = ids_.cluster_id](const std::string& bytes) {
      if (!reply->ParseFromString(bytes)) return absl::InternalError("cannot parse the response");
      return IsFrom(*reply, cluster_id, to)
                 ? absl::OkStatus()
                 : absl::FailedPreconditionError("its address now belongs to another member");
    };
    Send(rpc.path, to, request.SerializeAsString(), timeout, accept,
         [reply, done](const absl::Status& status) {
           done(status.ok() ? absl::StatusOr<Reply>(std::move(*reply)) : status);
         });
  }

  // Sends `request` to each of Others(), and calls `done` with their Replies once each member has
  // replied, failed or timed out.
  template <class Request, class Reply, class Done>
  void AskAll(const PeerRpc<Request, Reply>& rpc, const Request& request, absl::Duration timeout,
              Done done) const {
    const std::vector<NodeId> others = Others();
    if (others.empty()) return done(Replies<Reply>());
    struct Round {
      std::mutex mutex;
      Replies<Reply> replies;
    };
    const auto round = std::make_shared<Round>();
    for (const NodeId to : others) {
      Ask(rpc, to, request, timeout,
          [round, to, all = others.size(), done](absl::StatusOr<Reply> reply) {
            std::unique_lock lock(round->mutex);
            round->replies.emplace(to, std::move(reply));
            if (round->replies.size() < all) return;
            lock.unlock();
            done(std::move(round->replies));
          });
    }
  }

  // Forwards `request` to a member that this one is connected to, and ends `call` with its reply.
  // `request` is the serialized message, and `path` names its RPC and must refer to a constant.
  void Forward(const PeerCallRef& call, std::string_view path, NodeId to,
               std::string request) const;

 private:
  struct PendingRequest;
  using Accept = std::function<absl::Status(const std::string& reply)>;

  template <class Reply>
  static bool IsFrom(const Reply& reply, uint64_t cluster_id, NodeId member) {
    if constexpr (requires { reply.member_id(); }) {
      return reply.cluster_id() == cluster_id && reply.member_id() == member.value;
    } else {
      return true;
    }
  }
  void Send(std::string_view path, NodeId to, const std::string& request, absl::Duration timeout,
            Accept accept, std::function<void(const absl::Status&)> done) const;
  void Relay(const PeerCallRef& call, const raft::v1::RelayRequest& request) const;

  const MemberIds ids_;
  const raft::RaftNode* const node_;
  Messenger* const messenger_;
  const NextHop next_hop_;
};

}  // namespace holdfast::server
