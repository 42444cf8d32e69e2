// A minimal HTTP/1.1 client with one persistent connection to a server on this machine.
#pragma once

#include <string>
#include <string_view>

#include "absl/status/statusor.h"
#include "bench/cluster/member_socket.h"

namespace holdfast::bench {

// Only one thread at a time may use it.
class HttpClient {
 public:
  // `endpoint` is "host:port" or "https://host:port", but the host is always taken as 127.0.0.1. A
  // failure to connect shows in Request().
  explicit HttpClient(const std::string& endpoint) : socket_(endpoint) {}

  // Returns the body of a response with status 200. The response must have a Content-Length. Any
  // other HTTP status is an error. After any other kind of error, the connection is unusable.
  // `target` is the URL's path and query. Each wait for the server is limited to 30 s. All errors
  // are Unavailable.
  absl::StatusOr<std::string> Request(std::string_view method, std::string_view target,
                                      std::string_view body = "");

 private:
  MemberSocket socket_;
};

// Creates a namespace named `title` through the Cloudflare Workers KV API that `endpoint` serves.
// Its keys are stored under `prefix`. If that is empty, the namespace gets a prefix of its own.
absl::Status CreateKvNamespace(const std::string& endpoint, const std::string& title,
                               const std::string& prefix = "");

}  // namespace holdfast::bench
