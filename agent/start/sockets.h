// The sockets of the listeners: taken over where there are any, else opened.
#pragma once

#include <string>
#include <vector>

#include "absl/status/statusor.h"
#include "agent/config/config.h"
#include "base/child.h"
#include "wire/listen_socket.h"

namespace holdfast::agent {

// Of each listener. Of those `given`, a predecessor's that the file no longer names are
// closed; a service manager's are an error, for its callers would wait for ever.
absl::StatusOr<std::vector<server::ListenSockets>> OpenSockets(
    const std::vector<ListenerConfig>& listeners, std::vector<base::OwnedFd> given,
    bool by_predecessor, bool managed);

// The body of the answer to GET `path`, from whoever listens there.
absl::StatusOr<std::string> FetchPage(const ListenerConfig& listener, const std::string& path);

}  // namespace holdfast::agent
