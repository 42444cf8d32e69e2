#include "server/peers/peers.h"

#include <algorithm>
#include <array>
#include <optional>

namespace holdfast::server {
namespace {

constexpr PeerRpc<raft::v1::RelayRequest, raft::v1::RelayedReply> kAskThroughRelay = {kRelayPath};
constexpr std::array kRelayedPaths = {kAskMembers.path, kAskDigests.path,  kAskFence.path,
                                      kAskTime.path,    kAskOverview.path, kCensusPath,
                                      kCheckupPath,     kEndTokenPath,     kCertificateUsePath};

// REQUIRES: the call has ended.
absl::StatusOr<std::string> ReplyOf(PeerCall* call) {
  if (absl::Status status = call->Wait(); !status.ok()) return status;
  std::optional<std::string> reply = call->Read();
  if (!reply.has_value()) return absl::InternalError("cannot parse the response");
  return *std::move(reply);
}

}  // namespace

// One request to one member, with its calls on all routes.
struct Peers::PendingRequest {
  void OnEnd(size_t route) {
    const absl::StatusOr<std::string> reply = ReplyOf(calls[route].get());
    std::unique_lock lock(mutex);
    if (done == nullptr) return;
    const absl::Status status = reply.ok() ? accept(*reply) : reply.status();
    // The first route's error is the one reported. The relay's route comes last, and its error may
    // be about the relay and not the member.
    if (route == 0) first_error = status;
    if (status.ok() || ++failed == calls.size()) Finish(lock, status.ok() ? status : first_error);
  }

  void OnTimeout() {
    std::unique_lock lock(mutex);
    if (done == nullptr) return;
    Finish(lock,
           first_error.ok() ? absl::DeadlineExceededError("no response in time") : first_error);
  }

  void Finish(std::unique_lock<std::mutex>& lock, const absl::Status& status) {
    const auto callback = std::exchange(done, nullptr);
    runtime->Cancel(timeout);
    lock.unlock();
    for (const PeerCallRef& call : calls) {
      if (!call->ended()) call->Cancel(absl::CancelledError("the reply is no longer needed"));
    }
    callback(status);
  }

  base::Runtime* runtime = nullptr;
  std::vector<PeerCallRef> calls;
  Accept accept;
  std::mutex mutex;  // Guards the fields below.
  std::function<void(const absl::Status&)> done;
  base::Runtime::Alarm timeout;
  size_t failed = 0;
  absl::Status first_error;
};

Peers::Peers(const MemberIds& ids, const raft::RaftNode* node, Messenger* messenger,
             NextHop next_hop)
    : ids_(ids), node_(node), messenger_(messenger), next_hop_(std::move(next_hop)) {
  kAskThroughRelay.Serve(messenger, std::bind_front(&Peers::Relay, this));
}

std::vector<NodeId> Peers::Others() const {
  std::vector<NodeId> others = node_->status().membership->All();
  std::erase(others, ids_.self);
  return others;
}

void Peers::Send(std::string_view path, NodeId to, const std::string& request,
                 absl::Duration timeout, Accept accept,
                 std::function<void(const absl::Status&)> done) const {
  const auto pending = std::make_shared<PendingRequest>();
  const auto call_at = [&](std::string_view url) {
    pending->calls.push_back(messenger_->Call({url, to}, {path, ReplyBytesMaxOf(path)}, timeout));
    pending->calls.back()->WriteLast(request + SendersStoreField(messenger_->incarnation()));
  };
  const std::shared_ptr<const raft::Membership> membership = node_->status().membership;
  if (const auto urls = membership->peer_urls.find(to); urls != membership->peer_urls.end()) {
    for (const std::string& url : urls->second) {
      call_at(url);
      if (pending->calls.back()->identified_member() == to) break;
    }
  }
  if (const NodeId hop = next_hop_(to); hop != to) {
    raft::v1::RelayRequest relayed;
    relayed.set_to(to.value);
    relayed.set_path(path.data(), path.size());
    relayed.set_request(request);
    // A relay is connected already, so it needs no URL.
    pending->calls.push_back(kAskThroughRelay.Ask(messenger_, {"", hop}, relayed, timeout));
  }
  if (pending->calls.empty()) return done(absl::NotFoundError("it has no peer URL"));
  pending->runtime = messenger_->runtime();
  pending->accept = std::move(accept);
  {
    const std::lock_guard lock(pending->mutex);
    pending->done = std::move(done);
    // The messenger's own deadlines are too coarse for a waiting caller.
    pending->timeout = pending->runtime->RunAfter(timeout, [pending] { pending->OnTimeout(); });
  }
  for (size_t route = 0; route < pending->calls.size(); ++route) {
    pending->calls[route]->Listen(
        {.on_end = [pending, route](const absl::Status&) { pending->OnEnd(route); }});
  }
}

void Peers::Relay(const PeerCallRef& call, const raft::v1::RelayRequest& request) const {
  const auto* const path = std::ranges::find(kRelayedPaths, request.path());
  if (!call->identified_member() || path == kRelayedPaths.end()) {
    return call->Finish(absl::FailedPreconditionError(
        "only a connected member's questions are relayed, and only those that can be repeated"));
  }
  Forward(call, *path, NodeId(request.to()), request.request());
}

// Without a URL the messenger opens no connection, so the request either uses the existing one or
// fails.
void Peers::Forward(const PeerCallRef& call, std::string_view path, NodeId to,
                    std::string request) const {
  const PeerCallRef onward =
      messenger_->Call({"", to}, {path, ReplyBytesMaxOf(path)}, call->timeout());
  onward->WriteLast(std::move(request));
  onward->Listen({.on_end = [call, onward](const absl::Status&) {
    absl::StatusOr<std::string> reply = ReplyOf(onward.get());
    reply.ok() ? call->WriteLast(*std::move(reply)) : call->Finish(reply.status());
  }});
}

}  // namespace holdfast::server
