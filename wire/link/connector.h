// Opens an outgoing connection to a member's URL. It resolves the host name, tries each address in
// order, and performs the TLS handshake.
//
// It is used only on its event loop. Because getaddrinfo cannot be interrupted, each name is
// resolved on a separate thread, which shutdown does not wait for. At most one lookup runs for each
// name.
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
#include "wire/net/event_loop.h"
#include "wire/net/socket.h"
#include "wire/net/steady_time.h"
#include "wire/net/url.h"

namespace holdfast::server {

// Returns an Unavailable error for the case that something listens at the URL, but TLS fails,
// only one side uses it, or the other side speaks gRPC. Such an error does not show that the member
// at that URL is down.
absl::Status TlsMismatchError(std::string_view why);
bool IsTlsMismatch(const absl::Status& status);

class Connector {
 public:
  // `tls` is used for https:// URLs, and may be null. Connecting to such a URL then fails with a
  // TlsMismatchError. The loop must be stopped before the Connector is destroyed.
  Connector(std::shared_ptr<EventLoop> loop, std::shared_ptr<const TlsContext> tls)
      : loop_(std::move(loop)), tls_(std::move(tls)) {}

  // Connect calls `done` once, possibly before it returns, unless the loop stops first. All errors
  // are Unavailable, with the cause in the message.
  using Done = std::function<void(absl::StatusOr<Socket>)>;
  void Connect(const Url& url, Done done);
  // Times out the attempts that have exceeded their limit (wire/link/limits.h). The owner must call
  // it periodically.
  void Sweep();

 private:
  using Addresses = absl::StatusOr<std::vector<sockaddr_storage>>;
  struct Attempt {
    Url url;
    Done done;
    SteadyTime deadline;
    std::vector<sockaddr_storage> untried = {};
    Socket socket = {};  // It has no descriptor while the name is being resolved.
  };
  using AttemptIterator = std::list<Attempt>::iterator;

  static Addresses LookUp(const Url& url);
  void OnAddresses(const Url& url, const Addresses& addresses);
  // Tries the next address. `why` is the reason why the previous one failed.
  void TryNext(AttemptIterator attempt, std::string why);
  void OnEvent(AttemptIterator attempt);
  void End(AttemptIterator attempt, const absl::Status& status);

  const std::shared_ptr<EventLoop> loop_;
  const std::shared_ptr<const TlsContext> tls_;
  std::list<Attempt> attempts_;
  std::set<std::string> looking_up_;
};

}  // namespace holdfast::server
