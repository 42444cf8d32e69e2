#include "wire/grpc/grpc_log.h"

#include <cstdlib>

#include "base/grpc_log_sink.h"
#include "base/log.h"
#include "base/log_limit.h"

namespace holdfast::server {
namespace {

void Write(const base::GrpcLogLine& line) {
  static base::LogLimit limit;
  static const bool verbose = std::getenv("GRPC_VERBOSITY") != nullptr;
  if (!line.is_error) {
    if (verbose) LOG_INFO("gRPC: {}", line.text);
  } else if (const auto suppressed = limit.Allow()) {
    LOG_WARN("gRPC: {}{}", line.text, base::SuppressedSuffix(*suppressed));
  }
}

}  // namespace

GrpcLog::GrpcLog() {
  base::SetGrpcLogSink(Write);
  base::RedirectProtobufLog();
}

GrpcLog::~GrpcLog() { base::SetGrpcLogSink(nullptr); }

}  // namespace holdfast::server
