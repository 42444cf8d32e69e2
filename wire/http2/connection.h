// One server-side HTTP/2 connection (RFC 9113), which connects a socket to its streams. nghttp2
// handles frames, HPACK and flow control. This class enforces the limits and shuts the connection
// down, through these states:
//
//   open -> shutdown notified (first GOAWAY) -> draining (no new streams) -> lingering -> closed
//
// Memory is bounded: frames are taken from nghttp2 only while the socket accepts them, and nothing
// is read while it does not (Wire W5). The memory of the streams and the session is charged to the
// ConnectionTracker.
//
// It is used only on its event loop. Streams are called from inside nghttp2, so the methods that
// they call never write or close directly. That is deferred to the end of the loop iteration.
#pragma once

#include <cstdint>
#include <functional>
#include <memory>
#include <optional>
#include <set>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "absl/container/flat_hash_map.h"
#include "wire/grpc/response_budget.h"
#include "wire/http2/connection_tracker.h"
#include "wire/http2/fair_scheduler.h"
#include "wire/http2/limits.h"
#include "wire/http2/session.h"
#include "wire/http2/stream.h"
#include "wire/http2/turn_away.h"
#include "wire/net/event_loop.h"
#include "wire/net/rejections.h"
#include "wire/net/socket.h"

namespace holdfast::server {

class Http2Connection;

// The state that the connections of one event loop share. It outlives them and their streams.
struct Http2Worker {
  // Checks the deadlines of every connection whose scheduled check is due, and closes connections
  // if the port is over its memory limit. The loop calls it periodically.
  void Sweep();
  // Checks a few of those connections, and leaves the rest to a low-priority task of the loop.
  void ContinueSweep();

  Http2Limits limits;
  // Tracks the memory and idle time of the port's connections.
  ConnectionTracker* tracker = nullptr;
  Rejections* rejections = nullptr;     // Counts and logs the clients that are rejected.
  const TurnAway* turn_away = nullptr;  // May be null.
  // Creates the stream for a request, from its stream id and its headers.
  std::function<std::shared_ptr<Http2Stream>(Http2Connection*, int32_t id, Http2Head)> new_stream;
  std::shared_ptr<EventLoop> loop;
  std::optional<FairScheduler> scheduler;  // Shares the time of `loop` between the connections.
  // The next deadline check of each connection that has a deadline. Idle connections cost no time.
  std::set<std::pair<Http2Stream::Time, Http2Connection*>> deadline_checks;
  // Set while a sweep is in progress, which covers the checks up to this time.
  std::optional<Http2Stream::Time> sweeping_until = std::nullopt;
  // For each shared message, which is a large response that several calls send from one buffer, the
  // number of calls that wait to send it. Each is charged its share of the memory. The key is
  // OutgoingMessages::shared_key.
  absl::flat_hash_map<const void*, size_t> sharers;
  std::string frames;  // A scratch buffer for the connection that is writing.
};

// The state that the calls of one connection share. The calls may outlive the connection.
struct SharedCallState {
  explicit SharedCallState(const Http2Limits& limits) : response_budget(limits.max_unsent_bytes) {}
  FairScheduler::Caller work;  // The connection's queue in the worker's scheduler.
  ResponseBudget response_budget;
};

class Http2Connection : public std::enable_shared_from_this<Http2Connection> {
 public:
  using Time = Http2Stream::Time;

  // Starts serving `socket` on the worker's loop. Any thread may call it. The connection keeps
  // itself alive until it is closed.
  static void Open(Http2Worker* worker, Socket socket);

  // The remaining public methods are for the connection's streams. `id` is the stream id.
  Http2Worker* worker() const { return worker_; }
  // Returns the account to which the streams charge their memory.
  const std::shared_ptr<ConnectionTracker::Account>& account() const { return account_; }
  const std::shared_ptr<SharedCallState>& shared_state() const { return shared_state_; }
  const Socket& socket() const { return socket_; }
  // A reference count of the connection's non-gRPC requests in flight: each holds a shared_ptr from
  // lock(). If that is null, the request creates one and assigns it here.
  std::weak_ptr<const void>& http_request_refs() { return http_request_refs_; }
  // Sends "100 Continue" to a client that waits for it before it sends its body.
  void SendContinue(int32_t id);
  // Sends the response headers. With `has_body`, the connection then gets the body from the
  // stream's Produce. Otherwise the headers end the response.
  void SendHead(int32_t id, const Http2Fields& fields, bool has_body);
  // Ends the response with the trailers `fields`. It must be called from inside
  // Http2Stream::Produce, which must then return kTrailers.
  void SendTrailers(int32_t id, const Http2Fields& fields);
  // Makes the connection call the stream's Produce again, because it has more to send.
  void Resume(int32_t id);
  // Opens the stream's flow-control window by `bytes`.
  void Consume(int32_t id, size_t bytes);
  // Aborts the stream with RST_STREAM, and calls its OnClosed. `error` is an HTTP/2 error code.
  void Reset(int32_t id, uint32_t error = NGHTTP2_CANCEL);
  // Schedules a check of the connection's and its streams' deadlines for `time`, unless an earlier
  // one is scheduled.
  void ScheduleCheck(Time time);
  // Counts useless work that the client has caused, in units of reset streams. A client that
  // exceeds the rate limit (Http2Limits::resets_at_once and resets_per_second) gets a GOAWAY.
  void CountWaste(uint32_t resets);

 private:
  friend struct Http2Worker;
  struct Callbacks;
  enum class State { kOpen, kShutdownNotified, kDraining, kLingering, kClosed };
  struct ConnectionError {
    Rejections::Reason reason;
    uint32_t error;
    std::string_view why;  // Must point to a string constant.
  };

  Http2Connection(Http2Worker* worker, Socket socket)
      : worker_(worker), socket_(std::move(socket)) {}
  void Start();  // It is idempotent.
  Time now() const { return worker_->loop->now(); }
  bool serving() const { return session_.has_value(); }

  void OnEvents(uint32_t events);
  void Read();
  void ReadSoon();
  void FlushSoon();
  void Flush();
  // Returns false if the socket is full or the connection has closed.
  bool Write(std::string_view bytes);
  void CheckDeadlines();
  bool FailIfRevoked();
  void HandleAction(ConnectionTracker::Action action);

  // nghttp2's callbacks call these. Those that detect an error store it in `error_`.
  void OnField(std::string_view name, std::string_view value);
  void OnFrame(const nghttp2_frame& frame);
  void OnHead(const nghttp2_headers& frame);
  void OnData(int32_t id, std::string_view bytes);
  void OnSettings(const nghttp2_settings& frame);
  void RejectMalformed(int32_t id);
  void OnPing(bool is_ack);
  void OnFrameSent(const nghttp2_frame& frame);
  void OnStreamClosed(int32_t id);

  std::shared_ptr<Http2Stream> Find(int32_t id) const;
  std::vector<std::shared_ptr<Http2Stream>> Streams() const;
  // Removes the stream and calls its OnClosed. Returns false if there is no such stream.
  bool Detach(int32_t id, bool response_sent);

  // Sends a GOAWAY, and lets the open streams continue.
  void GoAway(uint32_t error, std::string_view why);
  // Sends a GOAWAY, and aborts the open streams.
  void Fail(const ConnectionError& failure);
  void WriteFinalGoAway(uint32_t error, std::string_view why);
  void Linger(Time::duration timeout);
  void EndSession();
  void Close();

  Http2Worker* const worker_;
  Socket socket_;
  std::shared_ptr<ConnectionTracker::Account> account_;
  const std::shared_ptr<SharedCallState> shared_state_ =
      std::make_shared<SharedCallState>(worker_->limits);
  std::optional<ConnectionTracker::Charge> charge_;
  std::optional<Http2Session> session_;
  absl::flat_hash_map<int32_t, std::shared_ptr<Http2Stream>> streams_;
  std::weak_ptr<const void> http_request_refs_;
  bool started_ = false;
  State state_ = State::kOpen;
  Time state_deadline_ = Time::max();  // When kShutdownNotified or kLingering ends.
  int32_t last_stream_ = INT32_MAX;    // The last stream id that was sent in a GOAWAY.
  std::optional<ConnectionError> error_;
  // While this is set, nothing is sent. The client is turned away at that time (turn_away.h).
  std::optional<Time> silent_until_;

  // The header block that is being received. The protocol allows only one at a time.
  int32_t head_stream_ = 0;
  Http2Head head_;
  size_t head_bytes_ = 0;
  Time head_deadline_ = Time::max();  // Its deadline. Initially, the deadline of the preface.

  std::string unsent_;  // The bytes that the socket did not accept.
  bool flush_due_ = false;
  bool read_due_ = false;
  Time last_activity_;  // When bytes were last read or written.
  Time next_check_ = Time::max();

  std::optional<Time> last_ping_;  // The last ping since the client was last sent headers or data.
  int early_pings_ = 0;
  Time resets_paid_off_at_;  // When the counted resets will have been paid off at the allowed rate.
};

}  // namespace holdfast::server
