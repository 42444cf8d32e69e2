// One HTTP/1.1 connection that stays open, to a server on this machine.
#pragma once

#include <string>
#include <string_view>

#include "absl/status/statusor.h"
#include "bench/cluster/member_socket.h"

namespace holdfast::bench {

// Threads: one at a time.
class HttpClient {
 public:
  explicit HttpClient(const std::string& endpoint) : socket_(endpoint) {}

  // Returns the body of a response with status 200, which must have a Content-Length. After any
  // error but another status, the connection is of no further use.
  absl::StatusOr<std::string> Request(std::string_view method, std::string_view target,
                                      std::string_view body = "");

 private:
  MemberSocket socket_;
};

// Creates a Workers KV namespace. With an empty `prefix`, it gets one of its own.
absl::Status CreateKvNamespace(const std::string& endpoint, const std::string& title,
                               const std::string& prefix = "");

}  // namespace holdfast::bench
