// One connection between two members, with all the calls on it (docs/internals/peers.md).
//
// Threads: the loop reads, and calls handlers and listeners, without the lock. Whoever writes sends
// on his own thread, which saves a message the wake of another; what the socket does not take at
// once is left to the loop. One lock guards the socket, the dialect and every call.
// Why no queue can grow: a call holds a window and one message inwards, and what its writer allows
// itself outwards; the link holds one batch.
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
#include "wire/event_loop.h"
#include "wire/link/dialect.h"
#include "wire/link/limits.h"
#include "wire/link/link_call.h"
#include "wire/socket.h"
#include "wire/steady_time.h"

namespace holdfast::server {

struct ServedMethod {
  LinkMethod method;
  std::function<void(const LinkCallRef&)> handler;
};

class PeerLink final : public std::enable_shared_from_this<PeerLink>, private Dialect::Sink {
 public:
  // What the links of one loop share. Used on that loop only, and alive while it runs.
  struct Common {
    SteadyTime::duration keepalive;
    std::vector<ServedMethod> methods = {};
    size_t strangers_bytes = 0;
  };

  // `authority`: the HOST:PORT that is being dialed; empty for an accepted link.
  PeerLink(std::shared_ptr<EventLoop> loop, Common* common, std::string remote,
           std::string authority);

  // Any thread. The call waits until the link stands, and goes out with its first message.
  LinkCallRef Open(const LinkMethod& method, absl::Duration timeout);
  // Any thread. Every call ends as Unavailable. `barred`: as wire/link/connector.h says.
  void Close(std::string_view why, bool barred = false);

  // The loop. Once, with the connection.
  void Begin(Socket socket);
  // The loop. Looks at everything that has a deadline.
  void Sweep();
  // The loop. Does what is due: tells listeners, sends, and closes the socket at the end.
  void Tend();

  // Any thread.
  const std::string& remote() const { return remote_; }
  bool dialed() const { return !authority_.empty(); }
  struct Facts {
    bool closed;
    bool can_call;  // from this end
    bool idle;      // has no call, and has had the time for its first
    NodeId member;  // 0: nobody vouches for it
    std::string_view protocol;
  };
  Facts facts() const;

 private:
  class Call;
  using CallRef = std::shared_ptr<Call>;
  using Lock = std::unique_lock<std::mutex>;

  // REQUIRES, of all below: mutex_ is held.
  void OnOpen(uint32_t number, std::string_view path, absl::Duration timeout) override;
  void OnData(uint32_t number, std::string_view bytes) override;
  void OnWritesDone(uint32_t number) override;
  void OnEnd(uint32_t number, const absl::Status& status) override;
  void OnPong() override;

  void Receive();
  void Feed(std::string_view bytes);
  void Greet();
  void Stand(std::unique_ptr<Dialect> dialect, std::string_view protocol, std::string_view rest);
  void Flush();
  void Fail(std::string_view why, bool barred = false);
  void FailWithSocket();
  void KeepAlive(SteadyTime now);
  void LimitUnsentBytes();
  void CountStrangersBytes();
  // Lets go of the lock meanwhile.
  void Deliver(Lock& lock);
  void Tend(Lock& lock);
  // Has the loop call Tend. False: it has stopped.
  bool WantTending();
  bool InTending() const { return tender_ == std::this_thread::get_id(); }
  CallRef Find(uint32_t number) const;
  NodeId member() const;
  bool can_call() const;
  size_t unsent() const;
  // An answer may still be on its way out when its call is over.
  bool busy() const { return !calls_.empty() || unsent() > 0; }

  const std::shared_ptr<EventLoop> loop_;
  Common* const common_;
  const std::string remote_;
  const std::string authority_;

  mutable std::mutex mutex_;
  base::SteadyCondVar changed_;  // for calls that block
  Socket socket_;
  std::string first_bytes_;           // until the dialect is known
  std::unique_ptr<Dialect> dialect_;  // from then on
  std::string_view protocol_;
  absl::Status failure_;

  std::vector<CallRef> calls_;  // those that are not over
  std::vector<CallRef> due_;    // with news for their handler or listener
  std::thread::id tender_;      // the loop's, while it is about to flush anyway
  bool tending_wanted_ = false;
  bool delivering_ = false;
  bool read_deferred_ = false;

  std::string batch_;
  size_t batch_sent_ = 0;
  size_t unsent_limit_ = LinkLimits::kUnsentBytesMax;
  bool backlog_ = false;  // the loop sends, when the socket has room
  bool awaits_room_ = false;

  bool heard_ = true;  // since the last ping
  bool used_ = true;   // by a call, since the last sweep
  bool young_ = true;
  SteadyTime begun_;
  SteadyTime pinged_;
  size_t pings_unanswered_ = 0;
  std::deque<SteadyTime::duration> round_trips_;  // of the last few pings
  SteadyTime last_used_;
  size_t counted_bytes_ = 0;  // in Common::strangers_bytes
};

}  // namespace holdfast::server
