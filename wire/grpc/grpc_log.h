// gRPC's own log lines, among the member's and not more of them than base/log_limit.h allows: what
// clients send can cause them.
#pragma once

namespace holdfast::server {

class GrpcLog {
 public:
  // From now on, until this is destroyed. One at a time.
  GrpcLog();
  ~GrpcLog();
  GrpcLog(const GrpcLog&) = delete;
  GrpcLog& operator=(const GrpcLog&) = delete;
};

}  // namespace holdfast::server
