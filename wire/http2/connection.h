// One HTTP/2 connection (RFC 9113) between its socket and its streams. nghttp2 does frames, HPACK
// and windows; here are the bounds, and the ways in which a connection ends.
//
//   open ──► noticed (a first GOAWAY) ──► going (no new streams) ──► lingering ──► closed
//
// Why nothing can grow: frames are taken from the session only while the socket takes them, and
// nothing is read while it does not (Wire W5); what streams and session hold is in the ledger.
// Threads: its loop. Streams are called from inside nghttp2, so nothing that they call writes or
// closes: it is done at the end of the round.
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
#include "wire/event_loop.h"
#include "wire/grpc/response_room.h"
#include "wire/http2/fair_work.h"
#include "wire/http2/ledger.h"
#include "wire/http2/limits.h"
#include "wire/http2/session.h"
#include "wire/http2/stream.h"
#include "wire/refusals.h"
#include "wire/socket.h"

namespace holdfast::server {

class Http2Connection;

// What the connections of one loop share. Outlives them and their streams.
struct Http2Worker {
  // Lets every connection whose time has come look at its deadlines.
  void Sweep();
  // A few of them; the rest as chores of the loop.
  void SweepOn();

  Http2Limits limits;
  Ledger* ledger = nullptr;
  Refusals* refusals = nullptr;
  std::function<std::shared_ptr<Http2Stream>(Http2Connection*, int32_t id, Http2Head)> new_stream;
  std::shared_ptr<EventLoop> loop;
  std::optional<FairWork> fair_work;  // of that loop
  // Only who has a deadline is here: idle connections cost no time.
  std::set<std::pair<Http2Stream::Time, Http2Connection*>> looks;
  std::optional<Http2Stream::Time> sweeping_until = std::nullopt;  // of a sweep under way
  // How many calls wait with a message that exists once: each is charged its part.
  absl::flat_hash_map<const void*, size_t> sharers;
  std::string frames;  // of the one that writes now
};

// What the calls of one connection share. They may outlive the connection.
struct CallShares {
  explicit CallShares(const Http2Limits& limits) : room(limits.max_unsent_bytes) {}
  FairWork::Caller work;
  ResponseRoom room;
};

class Http2Connection : public std::enable_shared_from_this<Http2Connection> {
 public:
  using Time = Http2Stream::Time;

  // Any thread. It lives until it has closed.
  static void Open(Http2Worker* worker, Socket socket);

  // For its streams.
  Http2Worker* worker() const { return worker_; }
  const std::shared_ptr<Ledger::Account>& account() const { return account_; }
  const std::shared_ptr<CallShares>& shares() const { return shares_; }
  const Socket& socket() const { return socket_; }
  // One copy for each request other than gRPC that is under way.
  std::weak_ptr<const void>& http_ticket() { return http_ticket_; }
  // For a client that waits for a word before it sends its body.
  void SendContinue(int32_t id);
  void SendHead(int32_t id, const Http2Fields& fields, bool has_body);
  // From inside Produce.
  void SendTrailers(int32_t id, const Http2Fields& fields);
  void Resume(int32_t id);
  void Consume(int32_t id, size_t bytes);
  // Breaks the stream off, and calls its OnClosed.
  void Reset(int32_t id, uint32_t error = NGHTTP2_CANCEL);
  void LookAt(Time time);
  // Counts work that the client asked for in vain, in broken-off calls.
  void CountWaste(uint32_t resets);

 private:
  friend struct Http2Worker;
  struct Callbacks;
  enum class State { kOpen, kNoticed, kGoing, kLingering, kClosed };
  struct Fault {
    Refusals::Reason reason;
    uint32_t error;
    std::string_view why;  // a text that stays
  };

  Http2Connection(Http2Worker* worker, Socket socket)
      : worker_(worker), socket_(std::move(socket)) {}
  void Start();  // idempotent
  Time now() const { return worker_->loop->now(); }
  bool serving() const { return session_.has_value(); }

  void OnEvents(uint32_t events);
  void Read();
  void ReadSoon();
  void FlushSoon();
  void Flush();
  // False: the socket is full, or the connection closed.
  bool Write(std::string_view bytes);
  void Look();
  void Obey(Ledger::Order order);

  // From nghttp2. Those that find a fault keep it in `fault_`.
  void OnField(std::string_view name, std::string_view value);
  void OnFrame(const nghttp2_frame& frame);
  void OnHead(const nghttp2_headers& frame);
  void OnData(int32_t id, std::string_view bytes);
  void RefuseMalformed(int32_t id);
  void OnPing(bool is_answer);
  void OnFrameSent(const nghttp2_frame& frame);
  void OnStreamClosed(int32_t id);

  std::shared_ptr<Http2Stream> Find(int32_t id) const;
  std::vector<std::shared_ptr<Http2Stream>> Streams() const;
  // False: there was none.
  bool Detach(int32_t id, bool answered);

  // Streams that are open go on.
  void GoAway(uint32_t error, std::string_view why);
  // They do not.
  void Fail(const Fault& fault);
  void SayLastWord(uint32_t error, std::string_view why);
  void Linger(Time::duration at_most);
  void EndSession();
  void Close();

  Http2Worker* const worker_;
  Socket socket_;
  std::shared_ptr<Ledger::Account> account_;
  const std::shared_ptr<CallShares> shares_ = std::make_shared<CallShares>(worker_->limits);
  std::optional<Ledger::Charge> charge_;
  std::optional<Http2Session> session_;
  absl::flat_hash_map<int32_t, std::shared_ptr<Http2Stream>> streams_;
  std::weak_ptr<const void> http_ticket_;
  bool started_ = false;
  State state_ = State::kOpen;
  Time state_until_ = Time::max();   // of kNoticed and kLingering
  int32_t last_stream_ = INT32_MAX;  // as GOAWAY told it
  std::optional<Fault> fault_;

  // The head that is coming; the protocol allows one at a time.
  int32_t head_stream_ = 0;
  Http2Head head_;
  size_t head_bytes_ = 0;
  Time head_until_ = Time::max();  // at first, of the preface

  std::string unsent_;  // what the socket did not take
  bool flush_due_ = false;
  bool read_due_ = false;
  Time last_moved_;  // bytes, either way
  Time next_look_ = Time::max();

  std::optional<Time> last_ping_;  // since the client was last sent anything
  int early_pings_ = 0;
  Time waste_paid_at_;  // when, at the allowed rate, its resets are made up for
};

}  // namespace holdfast::server
