#include "base/grpc_log_sink.h"

#include <google/protobuf/stubs/common.h>
#include <grpc/support/log.h>
#include <grpcpp/grpcpp.h>

#include <atomic>

#include "base/log.h"
#include "base/log_limit.h"

// Later releases of Protobuf write to Abseil's log, and do not have this header.
#if GOOGLE_PROTOBUF_VERSION < 4022000
#include <google/protobuf/stubs/logging.h>
#endif

// From release 1.65 on, gRPC writes to Abseil's log.
#if GRPC_CPP_VERSION_MAJOR > 1 || GRPC_CPP_VERSION_MINOR >= 65
#define HOLDFAST_GRPC_LOGS_TO_ABSEIL
#include "absl/log/globals.h"
#include "absl/log/initialize.h"
#include "absl/log/log_sink.h"
#include "absl/log/log_sink_registry.h"
#endif

namespace holdfast::base {
namespace {

std::atomic<GrpcLogSink> grpc_log_sink = nullptr;

void PassToSink(const GrpcLogLine& line) {
  if (const GrpcLogSink sink = grpc_log_sink) sink(line);
}

#ifdef HOLDFAST_GRPC_LOGS_TO_ABSEIL

class AbseilSink final : public absl::LogSink {
 public:
  AbseilSink() {
    absl::InitializeLog();
    absl::AddLogSink(this);
  }
  void Send(const absl::LogEntry& entry) override {
    if (entry.log_severity() == absl::LogSeverity::kFatal) return;  // It goes to stderr.
    PassToSink({.file = entry.source_filename(),
                .text = entry.text_message(),
                .is_error = entry.log_severity() == absl::LogSeverity::kError});
  }
};

void RedirectGrpcLog(bool redirect) {
  [[maybe_unused]] static const auto* const kRegistered = new AbseilSink;
  absl::SetStderrThreshold(redirect ? absl::LogSeverityAtLeast::kFatal
                                    : absl::LogSeverityAtLeast::kError);
}

#else

void OnGrpcLog(gpr_log_func_args* line) {
  PassToSink({.file = line->file,
              .text = line->message,
              .is_error = line->severity == GPR_LOG_SEVERITY_ERROR});
}

void RedirectGrpcLog(bool redirect) { gpr_set_log_function(redirect ? OnGrpcLog : nullptr); }

#endif

}  // namespace

void SetGrpcLogSink(GrpcLogSink sink) {
  program_owns_grpc_log = true;
  grpc_log_sink = sink;
  RedirectGrpcLog(sink != nullptr);
}

void RedirectProtobufLog() {
#if GOOGLE_PROTOBUF_VERSION < 4022000
  google::protobuf::SetLogHandler(
      [](google::protobuf::LogLevel level, const char*, int, const std::string& text) {
        static LogLimit limit;  // A client can cause lines, for example with invalid UTF-8.
        if (level == google::protobuf::LOGLEVEL_FATAL) {
          LOG_ERROR("Protobuf: {}", text);
        } else if (const auto suppressed = limit.Allow()) {
          LOG_WARN("Protobuf: {}{}", text, SuppressedSuffix(*suppressed));
        }
      });
#endif
}

}  // namespace holdfast::base
