// The implementation of PeerCall: the state of one call on a connection between two members. The
// connection's mutex protects all of it. The overrides, which peer_call.h documents, take that
// mutex themselves where they need it.
#pragma once

#include <deque>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "wire/grpc/framing.h"
#include "wire/link/peer_connection.h"

namespace holdfast::server {

class PeerConnection::Call final : public PeerCall, public std::enable_shared_from_this<Call> {
 public:
  Call(std::shared_ptr<PeerConnection> connection, const PeerMethod& method, absl::Duration timeout)
      : connection_(std::move(connection)),
        path_(method.path),
        timeout_(timeout),
        in_(method.message_bytes_max, /*may_be_compressed=*/false) {}

  bool Write(std::string message) override;
  bool WriteAndWait(std::string message) override;
  void WriteLast(std::string message) override;
  size_t unsent() const override;
  void Finish(const absl::Status& status) override;
  void Cancel(const absl::Status& why) override;
  void Listen(Listener listener) override;
  std::optional<std::string> Read() override;
  absl::Status Wait() override;
  bool ended() const override;
  bool sent() const override;
  void IdentifyMember(NodeId member) override;
  PeerCallRef OpenOnSameConnection(const PeerMethod& method) override {
    return connection_->Open(method, absl::InfiniteDuration());
  }
  NodeId identified_member() const override { return connection_->info().member; }
  std::optional<absl::Duration> round_trip() const override;
  absl::Duration timeout() const override { return timeout_; }
  const std::string& remote() const override { return connection_->remote_; }
  std::string_view protocol() const override { return connection_->info().protocol; }

  // The connection calls the remaining public methods. It must hold its mutex and a reference to
  // the call.
  //
  // Begin starts an outgoing call, once the connection is established.
  void Begin();
  // Starts an incoming call, which the other end has opened. `number` identifies the call on its
  // connection. The next Deliver passes the call to `handler`, unless it has ended.
  void Accept(uint32_t number, std::function<void(const PeerCallRef&)> handler);
  // Receives the next bytes of the other end's length-prefixed messages. An oversized or malformed
  // message ends the call.
  void OnData(std::string_view bytes);
  // Records that the other end sends no more messages.
  void OnWritesDone();
  // Ends the call. Messages that have already arrived can still be read.
  void End(const absl::Status& status);
  // Ends an outgoing call that has exceeded its timeout, or an incoming one whose first message is
  // overdue. The connection calls it periodically, and the time counts from the first check.
  void CheckDeadline(SteadyTime now);
  // Passes pending events to the call's handler and listener. Releases the lock while they run.
  void Deliver(Lock& lock);
  bool HasNumber(uint32_t number) const { return begun_ && number_ == number; }
  // Returns the member that IdentifyMember has declared on this call, or 0.
  NodeId member() const { return member_; }
  // Returns the memory of the received messages that have not been read, complete or not.
  size_t held_bytes() const {
    return in_.held_bytes() + unread_bytes_ + unread_.size() * sizeof(std::string);
  }

 private:
  void Queue(std::string message);
  void QueueFinish(const absl::Status& status);
  void Abort(const absl::Status& why);
  size_t Unsent() const;
  bool HasMessage() const { return !unread_.empty(); }
  std::string TakeMessage();
  void DropInput();
  void OpenWindow();
  void ScheduleDelivery();

  const std::shared_ptr<PeerConnection> connection_;
  const std::string_view path_;
  const absl::Duration timeout_;
  std::optional<SteadyTime> since_;  // When a periodic deadline check first saw this call.
  bool outgoing_ = true;
  bool begun_ = false;
  uint32_t number_ = 0;
  NodeId member_;

  // Messages that were written before the connection was established.
  std::vector<std::string> early_messages_;
  bool writes_done_ = false;
  MessageReader in_;  // Holds the message that is not complete yet.
  std::deque<std::string> unread_;
  size_t unread_bytes_ = 0;  // Includes the length prefixes.
  size_t uncredited_ = 0;    // Received bytes for which the window was not reopened yet.
  bool had_message_ = false;
  bool reads_done_ = false;
  bool ended_ = false;
  absl::Status status_;

  std::function<void(const PeerCallRef&)> handler_;  // Reset when it is called.
  std::unique_ptr<Listener> listener_;
  bool delivery_due_ = false;
};

}  // namespace holdfast::server
