// Redirects the log lines of the gRPC library into the member's log. Errors are rate-limited
// (base/log_limit.h), because clients can trigger them.
#pragma once

namespace holdfast::server {

class GrpcLog {
 public:
  // The redirection lasts until this object is destroyed. Only one may exist at a time.
  GrpcLog();
  ~GrpcLog();
  GrpcLog(const GrpcLog&) = delete;
  GrpcLog& operator=(const GrpcLog&) = delete;
};

}  // namespace holdfast::server
