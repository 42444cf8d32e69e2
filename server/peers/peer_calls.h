// The calls of holdfast/raft.proto on a Messenger, and how to ask and answer those of one message
// each way. Threads: all.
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

// Spoken in Hello; members of different numbers refuse each other. 1: release 0.1, before members
// could be changed.
inline constexpr uint32_t kPeerProtocol = 2;
// What a message may be longer than max_frame_bytes: a Hello, a snapshot chunk's header.
inline constexpr size_t kFrameSlackBytes = size_t{64} << 10;
// Of a question or its answer; the largest, about 10,000 leases, has a fifth of it.
inline constexpr size_t kQuestionBytesMax = size_t{1} << 20;

inline constexpr std::string_view kStreamPath = "/holdfast.raft.v1.Peer/Stream";
inline constexpr std::string_view kEntriesPath = "/holdfast.raft.v1.Peer/Entries";
inline constexpr std::string_view kSnapshotPath = "/holdfast.raft.v1.Peer/InstallSnapshot";
inline constexpr std::string_view kCensusPath = "/holdfast.raft.v1.PeerRollouts/Census";

// FailedPrecondition, in words for the logs of both ends, if the program of `member` (0: of one
// that has not said who it is) is too old for the cluster's data (Auth G2).
absl::Status CheckProgramLevel(NodeId member, uint32_t program_level, uint32_t data_level);

// Blocks. False: no more will come; what does not parse cancels the call.
bool ReadMessage(LinkCall* call, google::protobuf::MessageLite* message);

template <class Request, class Reply>
struct PeerQuestion {
  std::string_view path;

  LinkCallRef Ask(Messenger* messenger, const Messenger::Destination& to, const Request& request,
                  absl::Duration timeout) const {
    LinkCallRef call = messenger->Call(to, {path, kQuestionBytesMax}, timeout);
    call->WriteLast(request.SerializeAsString());
    return call;
  }
  // Blocks until the call is over.
  static absl::StatusOr<Reply> Await(const LinkCallRef& call) {
    if (absl::Status status = call->Wait(); !status.ok()) return status;
    Reply reply;
    if (!ReadMessage(call.get(), &reply)) return absl::InternalError("cannot parse the response");
    return reply;
  }

  // `handler` runs on the messenger's loop, and sees to it that the call is ended, then or later.
  void Serve(Messenger* messenger,
             const std::function<void(const LinkCallRef&, const Request&)>& handler) const {
    messenger->Serve({path, kQuestionBytesMax}, [handler](const LinkCallRef& call) {
      call->Listen({[handler, call, asked = false](const std::vector<std::string>& all) mutable {
        if (std::exchange(asked, true)) return;
        if (Request request; request.ParseFromString(all.front())) return handler(call, request);
        call->Finish(absl::InvalidArgumentError("cannot parse the request"));
      }});
    });
  }
  static void Answer(const LinkCallRef& call, const absl::StatusOr<Reply>& reply) {
    reply.ok() ? call->WriteLast(reply->SerializeAsString()) : call->Finish(reply.status());
  }
  // For a handler that blocks.
  void ServeOnThread(
      Messenger* messenger,
      const std::function<absl::StatusOr<Reply>(const LinkCall&, const Request&)>& handler) const {
    Serve(messenger, [messenger, handler](const LinkCallRef& call, const Request& request) {
      messenger->RunOnThread(call, [=] { Answer(call, handler(*call, request)); });
    });
  }
};

inline constexpr PeerQuestion<raft::v1::MembersRequest, raft::v1::MembersReply> kAskMembers = {
    "/holdfast.raft.v1.PeerMembers/Members"};
inline constexpr PeerQuestion<raft::v1::ChangeMembersRequest, raft::v1::ChangeMembersReply>
    kAskChange = {"/holdfast.raft.v1.PeerMembers/ChangeMembers"};
inline constexpr PeerQuestion<raft::v1::ReplacedRequest, raft::v1::ReplacedReply> kTellReplaced = {
    "/holdfast.raft.v1.PeerMembers/Replaced"};
inline constexpr PeerQuestion<raft::v1::RenewLeasesRequest, raft::v1::RenewLeasesReply> kAskRenew =
    {"/holdfast.raft.v1.PeerLeases/Renew"};
inline constexpr PeerQuestion<raft::v1::LeaseTimesRequest, raft::v1::LeaseTimesReply> kAskTimes = {
    "/holdfast.raft.v1.PeerLeases/Times"};
inline constexpr PeerQuestion<raft::v1::DigestsRequest, raft::v1::DigestsReply> kAskDigests = {
    "/holdfast.raft.v1.PeerChecks/Digests"};
inline constexpr PeerQuestion<raft::v1::FenceRequest, raft::v1::FenceReply> kAskFence = {
    "/holdfast.raft.v1.PeerChecks/Fence"};
inline constexpr PeerQuestion<raft::v1::TimeRequest, raft::v1::TimeReply> kAskTime = {
    "/holdfast.raft.v1.PeerClock/Time"};
inline constexpr PeerQuestion<raft::v1::GlanceRequest, raft::v1::GlanceReply> kAskGlance = {
    "/holdfast.raft.v1.PeerOverview/Glance"};

}  // namespace holdfast::server
