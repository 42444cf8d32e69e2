// The call that carries Raft's messages to one peer and back: its greeting, and what it refuses.
// Log entries take a second call on the same link (Peers N7).
//
// Life, as the owner sees it:
//   Start -> OnGreeted -> Open -> OnMessages* -> OnStreamDone
// OnStreamDone is called exactly once, wherever the life ends, and nothing follows it.
//
// Threads: Send and Close from any. The owner is called on the messenger's loop, never from within
// those two, so they are safe under a lock.
// Why no queue can grow: the call holds at most max_queued_bytes, or one message.
#pragma once

#include <atomic>
#include <memory>
#include <mutex>
#include <optional>
#include <string>
#include <vector>

#include "absl/status/status.h"
#include "base/log_limit.h"
#include "holdfast/raft.pb.h"
#include "replication/messages.h"
#include "server/peers/peer_codec.h"
#include "server/peers/peer_transport.h"
#include "wire/link/peer_call.h"
#include "wire/net/steady_time.h"

namespace holdfast::server {

class PeerStream : public std::enable_shared_from_this<PeerStream> {
 public:
  class Owner {
   public:
    // Sees every hello of a supported release before anything else of it is checked, also one that
    // comes with a refusal. An error refuses the peer. `contradicts`: their histories differ.
    virtual absl::Status Screen(const raft::v1::Hello& hello, bool dialed, bool contradicts) = 0;
    // Adds what the Raft node says of this member.
    virtual void Introduce(raft::v1::Hello* hello) = 0;
    // The peer said who it is, and may talk to us. The owner calls Open or Refuse before it
    // returns.
    virtual void OnGreeted(PeerStream* stream) = 0;
    // In the order sent. Either end of a message may be a third member.
    virtual void OnMessages(const PeerStream& stream, std::vector<raft::Message> messages) = 0;
    virtual void OnNeighbors(const PeerStream& stream, const raft::v1::Neighbors& neighbors) = 0;
    virtual void OnStreamDone(PeerStream* stream, const absl::Status& why) = 0;

   protected:
    ~Owner() = default;
  };

  // `dialed`: whom this end calls; 0 for a call of the other end. `options` outlive the stream.
  PeerStream(const PeerTransport::Options& options, Owner* owner, PeerCallRef call, NodeId dialed);
  // Once, without a lock of the owner's.
  void Start();

  // Whom it talks to; for an accepted stream, from OnGreeted on.
  NodeId peer() const { return peer_; }
  const std::string& remote() const { return call_->remote(); }
  std::string_view protocol() const { return call_->protocol(); }
  bool dialed() const { return dialed_; }
  // As it said of itself, from OnGreeted on; 0: it has none.
  uint64_t peer_disk() const { return peer_identity_.disk_id(); }
  const raft::v1::Neighbors::Member& peer_identity() const { return peer_identity_; }
  const std::string& peer_site() const { return peer_site_; }
  std::optional<absl::Duration> round_trip() const { return call_->round_trip(); }
  SteadyTime created() const { return created_; }
  bool opened() const { return opened_; }
  // In OnStreamDone: `why` is not of this end's making.
  bool refused_by_peer() const { return dialed_ && !closed_; }
  // Whether the peer's program knows the level that the data has now; OK until it has greeted. A
  // stream that fails this ends at its next message, in or out, which is not delivered.
  absl::Status CheckLevel() const;

  void Open();
  // On the loop, once it is open. From now on `call` carries the entries.
  void UseForEntries(const PeerCallRef& call);
  // Never blocks. Drops what does not fit, and everything unless it is open.
  void Send(const std::vector<const raft::Message*>& messages);
  // Never blocks, and drops nothing. REQUIRES: the stream was opened.
  void SendFrame(const std::string& frame) { call_->Write(frame); }
  // Cancels the stream; OnStreamDone follows. Called on the loop, nothing is delivered after it.
  void Close(const absl::Status& why);
  // The same, but a peer that dialed us gets `why` with its code.
  void Refuse(const absl::Status& why);

 private:
  PeerCallRef entries_call() const;
  void SendOn(PeerCall& call, const std::vector<const raft::Message*>& messages);
  void OnFrames(const std::vector<std::string>& frames);
  raft::v1::Hello OwnHello() const;
  absl::Status TakeHello(const PeerFrame& frame);
  absl::Status CheckMessages(const PeerFrame& frame) const;

  const PeerTransport::Options& options_;
  const NodeId self_;
  Owner* const owner_;
  const PeerCallRef call_;
  const bool dialed_;
  const SteadyTime created_ = SteadyNow(options_.runtime);
  NodeId peer_;                                // written once, before OnGreeted
  raft::v1::Neighbors::Member peer_identity_;  // likewise
  std::string peer_site_;                      // likewise
  bool greets_in_refusal_ = false;             // likewise
  bool contradicts_ = false;                   // likewise
  mutable std::mutex entries_mutex_;
  PeerCallRef entries_;               // null: everything takes call_
  std::atomic<uint32_t> peer_level_;  // ours until it has greeted; written after peer_
  std::atomic<bool> opened_ = false;
  std::atomic<bool> closed_ = false;
  base::LogLimit warnings_{/*lines=*/1};
};

}  // namespace holdfast::server
