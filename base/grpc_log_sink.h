// Takes over the log of gRPC, with every supported release. It is for our own programs only,
// because the log belongs to the whole process.
#pragma once

#include <string_view>

namespace holdfast::base {

struct GrpcLogLine {
  std::string_view file;  // of gRPC's source
  std::string_view text;
  // Newer releases also report other lines without being asked to by GRPC_VERBOSITY.
  bool is_error = false;
};

// The sink is called on any thread. Null gives the log back to gRPC.
using GrpcLogSink = void (*)(const GrpcLogLine& line);
void SetGrpcLogSink(GrpcLogSink sink);

// Sends Protobuf's lines to our log, where old releases would write them to standard error. Newer
// releases share gRPC's log.
void RedirectProtobufLog();

}  // namespace holdfast::base
