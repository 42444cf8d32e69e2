// One connection between two members, which multiplexes all calls between them
// (docs/internals/peers.md).
//
// The event loop reads from the socket, and runs handlers and listeners without holding the lock. A
// writer sends on its own thread, which saves a thread wake-up for each message. Whatever the
// socket does not accept immediately is left to the loop. One mutex guards the socket, the protocol
// and every call.
//
// All queues are bounded. For input, a call buffers one flow-control window plus one message. For
// output, its writer limits what it buffers, and the connection buffers one batch.
#pragma once

#include <cstdint>
#include <deque>
#include <functional>
#include <memory>
#include <mutex>
#include <optional>
#include <string>
#include <string_view>
#include <thread>
#include <utility>
#include <vector>

#include "base/steady.h"
#include "wire/link/limits.h"
#include "wire/link/peer_call.h"
#include "wire/link/peer_protocol.h"
#include "wire/net/event_loop.h"
#include "wire/net/socket.h"
#include "wire/net/steady_time.h"

namespace holdfast::server {

// A method that the other end may call. Its handler runs on the event loop, once for each call.
struct ServedMethod {
  PeerMethod method;
  std::function<void(const PeerCallRef&)> handler;
};

class PeerConnection final : public std::enable_shared_from_this<PeerConnection>,
                             private PeerProtocol::Sink {
 public:
  // The state that the connections of one event loop share. It is used only on that loop, and lives
  // as long as the loop runs.
  struct Common {
    SteadyTime::duration keepalive;  // The interval between pings, and the timeout for a reply.
    std::vector<ServedMethod> methods = {};
    // The unread and unsent bytes of all accepted connections on which no call has named the member
    // at the other end (PeerCall::IdentifyMember).
    size_t unidentified_bytes = 0;
  };

  // `remote` is the URL that is being connected to, or the address that an accepted connection came
  // from.
  PeerConnection(std::shared_ptr<EventLoop> loop, Common* common, std::string remote,
                 bool outgoing);

  // Opens a call. The call waits until the connection is established, and is sent with its first
  // message. It ends with DeadlineExceeded after `timeout`. The result is never null: on a closed
  // connection, it is a call that has already ended. It is thread-safe.
  PeerCallRef Open(const PeerMethod& method, absl::Duration timeout);
  // Closes the connection, and ends every call with Unavailable. If `tls_mismatch` is set, the
  // status is a TlsMismatchError (wire/link/connector.h). It is thread-safe.
  void Close(std::string_view why, bool tls_mismatch = false);

  // Attaches the connected socket. Call it once, on the loop.
  void Begin(Socket socket);
  // Checks all deadlines, and sends a ping if one is due. Call it periodically on the loop.
  void Sweep();
  // Does the pending work: notifies listeners, sends, and closes the socket of a failed connection.
  // The connection schedules it on the loop itself, so its owner need not call it.
  void Process();

  // The remaining public methods are thread-safe.
  const std::string& remote() const { return remote_; }
  bool outgoing() const { return outgoing_; }
  struct Info {
    bool closed;
    bool idle;      // It has no call, and has had enough time to open its first.
    NodeId member;  // The member at the other end, or 0 if no call has identified it.
    // "frames" for Holdfast's own protocol, or "tls" for the same over TLS. It is empty until
    // the connection is established.
    std::string_view protocol;
  };
  Info info() const;

 private:
  class Call;
  using CallRef = std::shared_ptr<Call>;
  using Lock = std::unique_lock<std::mutex>;

  // All methods below require that mutex_ is held.
  void OnOpen(uint32_t number, std::string_view path, absl::Duration timeout) override;
  void OnData(uint32_t number, std::string_view bytes) override;
  void OnWritesDone(uint32_t number) override;
  void OnEnd(uint32_t number, const absl::Status& status) override;
  void OnPong() override;

  void Receive();
  void Feed(std::string_view bytes);
  void CheckHandshake();
  void Establish(std::string_view rest);
  void RefuseHttp2();
  void Flush();
  void Fail(std::string_view why, bool tls_mismatch = false);
  void FailWithSocket();
  void KeepAlive(SteadyTime now);
  void LimitUnsentBytes();
  void CountUnidentifiedBytes();
  // Releases the lock while handlers and listeners run.
  void Deliver(Lock& lock);
  void Process(Lock& lock);
  // Makes the loop call Process. Returns false if the loop has stopped.
  bool ScheduleProcess();
  bool IsProcessing() const { return processing_thread_ == std::this_thread::get_id(); }
  CallRef Find(uint32_t number) const;
  NodeId member() const;
  size_t unsent() const;
  // A response may still be unsent after its call has ended.
  bool busy() const { return !calls_.empty() || unsent() > 0; }

  const std::shared_ptr<EventLoop> loop_;
  Common* const common_;
  const std::string remote_;
  const bool outgoing_;

  mutable std::mutex mutex_;
  base::SteadyCondVar changed_;  // Wakes the threads that block in a call's methods.
  Socket socket_;
  std::string first_bytes_;              // Buffers input until the handshake is complete.
  std::unique_ptr<PeerProtocol> codec_;  // Null until then.
  std::string_view protocol_;
  absl::Status failure_;

  std::vector<CallRef> calls_;              // The calls that have not ended.
  std::vector<CallRef> calls_with_events_;  // The calls with events for their handler or listener.
  // The id of the loop's thread while it is processing, and so is about to flush anyway.
  std::thread::id processing_thread_;
  bool process_scheduled_ = false;
  bool delivering_ = false;
  bool read_deferred_ = false;

  std::string batch_;
  size_t batch_sent_ = 0;
  size_t unsent_limit_ = PeerLimits::kUnsentBytesMax;
  bool backlog_ = false;  // Whether the loop must send when the socket becomes writable.
  bool awaits_writable_ = false;

  bool received_since_ping_ = true;  // Whether any bytes have arrived since the last ping.
  bool used_ = true;                 // Whether a call has used it since the last sweep.
  bool recently_opened_ = true;
  SteadyTime begun_;
  SteadyTime pinged_;
  size_t pings_unanswered_ = 0;
  std::deque<SteadyTime::duration> round_trips_;  // Measured by the last few pings.
  SteadyTime last_used_;
  size_t counted_bytes_ = 0;  // Its share of Common::unidentified_bytes.
};

}  // namespace holdfast::server
