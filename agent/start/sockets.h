// Sets up the listening sockets of the agent. Inherited sockets are reused, and the others are
// opened.
#pragma once

#include <string>
#include <vector>

#include "absl/status/statusor.h"
#include "agent/config/config.h"
#include "base/child.h"
#include "wire/net/listen_socket.h"

namespace holdfast::agent {

// Returns the sockets of each listener, in the order of `listeners`. `given` are the inherited
// sockets, which come from the previous agent process if `by_predecessor` is true, and otherwise
// from a service manager.
//
// A unix socket from the previous agent gets the configured mode and group. Where none is
// configured, it gets the default, unless `managed` says that a service manager may have created
// the socket and chosen them.
//
// A socket of the previous agent that is no longer configured is closed. Such a socket from a
// service manager is an error, also in a reload, because its callers would wait forever.
absl::StatusOr<std::vector<server::ListenSockets>> OpenSockets(
    const std::vector<ListenerConfig>& listeners, std::vector<base::OwnedFd> given,
    bool by_predecessor, bool managed);

// Sends an HTTP GET for `path` to whichever process listens on the listener's address, and returns
// the body of the response. It blocks, and does not use TLS. Returns Unavailable if it cannot
// connect, if there is no response within 5 s, or if the status is not 200.
absl::StatusOr<std::string> FetchPage(const ListenerConfig& listener, const std::string& path);

}  // namespace holdfast::agent
