// From a URL to a connected socket: the name, each of its addresses in turn, TLS.
//
// Threads: its loop's. A name is looked up on a thread of its own, one for each name at a time,
// which nobody waits for at the end: getaddrinfo cannot be interrupted.
#pragma once

#include <sys/socket.h>

#include <functional>
#include <list>
#include <memory>
#include <set>
#include <string>
#include <utility>
#include <vector>

#include "absl/status/statusor.h"
#include "wire/event_loop.h"
#include "wire/socket.h"
#include "wire/steady_time.h"
#include "wire/url.h"

namespace holdfast::server {

// Unavailable, where something listens at the URL and TLS, or the want of it, keeps the two apart.
// So it does not show that the member there is gone.
absl::Status BarredError(std::string_view why);
bool IsBarred(const absl::Status& status);

class Connector {
 public:
  // `tls`: for https:// URLs, or null. The loop is stopped before this is destroyed.
  Connector(std::shared_ptr<EventLoop> loop, std::shared_ptr<const TlsContext> tls)
      : loop_(std::move(loop)), tls_(std::move(tls)) {}

  // `done` once, perhaps from within, unless the loop stops first. Errors: Unavailable, with why.
  using Done = std::function<void(absl::StatusOr<Socket>)>;
  void Connect(const Url& url, Done done);
  // Gives up what has run out of time (wire/link/limits.h).
  void Sweep();

 private:
  using Addresses = absl::StatusOr<std::vector<sockaddr_storage>>;
  struct Attempt {
    Url url;
    Done done;
    SteadyTime give_up;
    std::vector<sockaddr_storage> untried = {};
    Socket socket = {};  // none while the name is being looked up
  };
  using One = std::list<Attempt>::iterator;

  static Addresses LookUp(const Url& url);
  void OnAddresses(const Url& url, const Addresses& addresses);
  // `why`: the last address failed.
  void TryNext(One one, std::string why);
  void OnEvent(One one);
  void End(One one, const absl::Status& status);

  const std::shared_ptr<EventLoop> loop_;
  const std::shared_ptr<const TlsContext> tls_;
  std::list<Attempt> attempts_;
  std::set<std::string> looking_up_;
};

}  // namespace holdfast::server
