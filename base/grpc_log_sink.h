// Redirects the log of the gRPC library, in a way that works with every supported release. Only
// Holdfast's own programs may use this, because the log is global to the process.
#pragma once

#include <atomic>
#include <string_view>

namespace holdfast::base {

struct GrpcLogLine {
  std::string_view file;  // The source file in gRPC.
  std::string_view text;
  // Newer releases also report lines that are not errors, even if GRPC_VERBOSITY is not set.
  bool is_error = false;
};

// The sink may be called on any thread. Setting a null sink restores gRPC's default logging.
using GrpcLogSink = void (*)(const GrpcLogLine& line);
void SetGrpcLogSink(GrpcLogSink sink);
// True once SetGrpcLogSink has been called. The client library then leaves gRPC's log alone.
inline std::atomic<bool> program_owns_grpc_log = false;

// Sends Protobuf's lines to our log, where old releases would write them to standard error. Newer
// releases share gRPC's log.
void RedirectProtobufLog();

}  // namespace holdfast::base
