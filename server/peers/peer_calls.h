// Defines the RPCs between members (holdfast/raft.proto) as calls on a Messenger, with helpers to
// send and serve the unary ones. A Messenger carries all calls between members. Thread-safe.
#pragma once

#include <cstdint>
#include <functional>
#include <optional>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "absl/status/statusor.h"
#include "holdfast/raft.pb.h"
#include "wire/link/messenger.h"

namespace holdfast::server {

// The protocol version in the handshake (Hello). Members with different versions reject each other.
inline constexpr uint32_t kPeerProtocol = 2;
// How far a message may exceed the transport's max_frame_bytes option, to allow for a Hello or a
// snapshot chunk's header.
inline constexpr size_t kFrameSlackBytes = size_t{64} << 10;
// The size limit for a serialized unary request or its reply. The largest one, with about 10,000
// leases, needs a fifth of it.
inline constexpr size_t kPeerRpcBytesMax = size_t{1} << 20;

// The paths of the streaming calls: for Raft messages, for log entries (so that other messages can
// overtake them), and for snapshots.
inline constexpr std::string_view kStreamPath = "/holdfast.raft.v1.Peer/Stream";
inline constexpr std::string_view kEntriesPath = "/holdfast.raft.v1.Peer/Entries";
inline constexpr std::string_view kSnapshotPath = "/holdfast.raft.v1.Peer/InstallSnapshot";
// The unary call that asks a member what its clients have reported about a staged rollout (a
// change that is tried on some clients first).
inline constexpr std::string_view kCensusPath = "/holdfast.raft.v1.PeerRollouts/Census";
// The unary call that asks a member for its part of `holdfastctl doctor`.
inline constexpr std::string_view kCheckupPath = "/holdfast.raft.v1.PeerOverview/Checkup";
// The unary call that tells a member of a token whose holder has logged out.
inline constexpr std::string_view kEndTokenPath = "/holdfast.raft.v1.PeerAuth/EndToken";
// The unary call that asks a member whether a revocation of certificates concerns it.
inline constexpr std::string_view kCertificateUsePath = "/holdfast.raft.v1.PeerAuth/CertificateUse";
// The unary call with which a member asks another one through a third.
inline constexpr std::string_view kRelayPath = "/holdfast.raft.v1.PeerRelay/Ask";

// Returns the size limit for a reply to a unary call. Only a census grows with the clients.
constexpr size_t ReplyBytesMaxOf(std::string_view path) {
  return path == kCensusPath || path == kRelayPath ? size_t{32} << 20 : kPeerRpcBytesMax;
}

// Returns FailedPrecondition if the binary of `member` is too old (Peers N12, Auth G2), that is, if
// `supported_version`, the highest cluster version that it supports, is below kOldestPeerVersion or
// `data_version`. The message suits the logs of both ends. `member` is 0 if the peer has not
// identified itself.
absl::Status CheckSupportsClusterVersion(NodeId member, uint32_t supported_version,
                                         uint32_t data_version = 0);

// Blocks until the next message of `call` arrives, and parses it into `message`. Returns false if
// there will be no more. A message that cannot be parsed cancels the call.
bool ReadMessage(PeerCall* call, google::protobuf::MessageLite* message);

// Each unary request, and the first message of a snapshot, names the sender's store in the field
// 1000, a fixed64, which no message declares. This returns that field, to be appended.
std::string SendersStoreField(uint64_t incarnation);
// Returns Unavailable if the request is from a store that is unrelated to `own`.
absl::Status CheckSendersStore(const google::protobuf::Message& request, uint64_t own);

// A unary RPC between members, identified by its path.
template <class Request, class Reply>
struct PeerRpc {
  std::string_view path;

  // Sends `request` without blocking. Pass the result to Await.
  PeerCallRef Ask(Messenger* messenger, const Messenger::Destination& to, const Request& request,
                  absl::Duration timeout) const {
    PeerCallRef call = messenger->Call(to, {path, ReplyBytesMaxOf(path)}, timeout);
    call->WriteLast(request.SerializeAsString() + SendersStoreField(messenger->incarnation()));
    return call;
  }
  // Blocks until the call has ended, and returns its reply.
  static absl::StatusOr<Reply> Await(const PeerCallRef& call) {
    if (absl::Status status = call->Wait(); !status.ok()) return status;
    Reply reply;
    if (!ReadMessage(call.get(), &reply)) return absl::InternalError("cannot parse the response");
    return reply;
  }

  // Registers `handler` for this RPC. It runs on the messenger's event loop, and must end the call
  // with Respond, either at once or later.
  void Serve(Messenger* messenger,
             const std::function<void(const PeerCallRef&, const Request&)>& handler) const {
    messenger->Serve({path, kPeerRpcBytesMax}, [messenger, handler](const PeerCallRef& call) {
      call->Listen({[messenger, handler, call,
                     asked = false](const std::vector<std::string>& all) mutable {
        if (std::exchange(asked, true)) return;
        Request request;
        const absl::Status status = request.ParseFromString(all.front())
                                        ? CheckSendersStore(request, messenger->incarnation())
                                        : absl::InvalidArgumentError("cannot parse the request");
        status.ok() ? handler(call, request) : call->Finish(status);
      }});
    });
  }
  // Ends a served call with the reply or with its error.
  static void Respond(const PeerCallRef& call, const absl::StatusOr<Reply>& reply) {
    reply.ok() ? call->WriteLast(reply->SerializeAsString()) : call->Finish(reply.status());
  }
  // Like Serve, but runs the handler on another thread, so that it may block.
  void ServeOnThread(
      Messenger* messenger,
      const std::function<absl::StatusOr<Reply>(const PeerCall&, const Request&)>& handler) const {
    Serve(messenger, [messenger, handler](const PeerCallRef& call, const Request& request) {
      messenger->RunOnThread(call, [=] { Respond(call, handler(*call, request)); });
    });
  }
};

// Asks any member for the membership.
inline constexpr PeerRpc<raft::v1::MembersRequest, raft::v1::MembersReply> kAskMembers = {
    "/holdfast.raft.v1.PeerMembers/Members"};
// Forwards a membership change to the leader.
inline constexpr PeerRpc<raft::v1::ChangeMembersRequest, raft::v1::ChangeMembersReply> kAskChange =
    {"/holdfast.raft.v1.PeerMembers/ChangeMembers"};
// Tells a member that a restore or a forced recovery has replaced its cluster, so that it stops.
inline constexpr PeerRpc<raft::v1::ReplacedRequest, raft::v1::ReplacedReply> kNotifyReplaced = {
    "/holdfast.raft.v1.PeerMembers/Replaced"};
// These two ask the leader to renew leases, and for the time that leases have left.
inline constexpr PeerRpc<raft::v1::RenewLeasesRequest, raft::v1::RenewLeasesReply> kAskRenew = {
    "/holdfast.raft.v1.PeerLeases/Renew"};
inline constexpr PeerRpc<raft::v1::LeaseTimesRequest, raft::v1::LeaseTimesReply> kAskTimes = {
    "/holdfast.raft.v1.PeerLeases/Times"};
// Asks for the digests of a member's data, which the leader compares in a consistency check.
inline constexpr PeerRpc<raft::v1::DigestsRequest, raft::v1::DigestsReply> kAskDigests = {
    "/holdfast.raft.v1.PeerChecks/Digests"};
// Tells a member that its data differs from the majority's, so that it stops serving and is
// rebuilt.
inline constexpr PeerRpc<raft::v1::FenceRequest, raft::v1::FenceReply> kAskFence = {
    "/holdfast.raft.v1.PeerChecks/Fence"};
// Asks for a member's wall clock.
inline constexpr PeerRpc<raft::v1::TimeRequest, raft::v1::TimeReply> kAskTime = {
    "/holdfast.raft.v1.PeerClock/Time"};
// Asks for a member's status, for the web UI.
inline constexpr PeerRpc<raft::v1::GlanceRequest, raft::v1::GlanceReply> kAskOverview = {
    "/holdfast.raft.v1.PeerOverview/Glance"};

}  // namespace holdfast::server
