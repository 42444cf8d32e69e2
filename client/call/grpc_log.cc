#include "client/call/grpc_log.h"

#include <unistd.h>

#include <atomic>
#include <cstdlib>
#include <string_view>

#include <fmt/format.h>
#include <grpc/support/log.h>
#include <grpcpp/grpcpp.h>

#include "base/grpc_log_sink.h"
#include "client/common/log_line.h"

namespace holdfast::internal {

#if GRPC_CPP_VERSION_MAJOR > 1 || GRPC_CPP_VERSION_MINOR >= 65

void KeepGrpcLogFromBlocking() {}

#else

void KeepGrpcLogFromBlocking() {
  static std::atomic<bool> has_run = false;
  if (has_run.exchange(true) || base::program_owns_grpc_log ||
      std::getenv("GRPC_VERBOSITY") != nullptr) {
    return;
  }
  gpr_set_log_function([](gpr_log_func_args* line) {
    const std::string_view path = line->file;
    WriteUnlessBlocked(STDERR_FILENO,
                       fmt::format("gRPC: {}:{}: {}\n", path.substr(path.rfind('/') + 1),
                                   line->line, line->message));
  });
}

#endif

}  // namespace holdfast::internal
