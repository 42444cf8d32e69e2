#include "wire/grpc/grpc_log.h"

#include <grpc/support/log.h>

#include "base/log.h"
#include "base/log_limit.h"

namespace holdfast::server {
namespace {

void Write(gpr_log_func_args* line) {
  static base::LogLimit limit;
  if (line->severity != GPR_LOG_SEVERITY_ERROR) {
    // Somebody asked for them, by GRPC_VERBOSITY.
    LOG_INFO("gRPC: {}", line->message);
  } else if (const auto left_out = limit.Pass()) {
    LOG_WARN("gRPC: {}{}", line->message, base::LeftOut(*left_out));
  }
}

}  // namespace

GrpcLog::GrpcLog() { gpr_set_log_function(Write); }
GrpcLog::~GrpcLog() { gpr_set_log_function(nullptr); }

}  // namespace holdfast::server
