#include "client/mirror/exit_report.h"

#include <atomic>
#include <chrono>
#include <cstdlib>
#include <memory>
#include <utility>

#include "client/call/grpc_time.h"
#include "client/call/grpc_use.h"
#include "client/call/rpc.h"
#include "client/process/orderly_exit.h"
#include "client/process/process.h"
#include "client/process/threads.h"
#include "holdfast/rollouts.grpc.pb.h"

namespace holdfast::internal {
namespace {

constexpr absl::Duration kExitReportTimeout = absl::Seconds(2);
constexpr int kFirstSignalCode = 128;

struct ExitReport {
  Endpoint endpoint;
  AuthToken token;
  v1::CheckInRequest request;
  std::chrono::steady_clock::time_point until;
  uint64_t process = ProcessGeneration();
};

std::atomic<ExitReport*> pending_exit_report = nullptr;

void SendExitReport(int code, void* /*argument*/) {
  const std::unique_ptr<ExitReport> report(pending_exit_report.exchange(nullptr));
  if (IsOrderlyExitCode(code) || code >= kFirstSignalCode || report == nullptr ||
      report->process != ProcessGeneration() || std::chrono::steady_clock::now() > report->until ||
      !GrpcUse::Check().ok())
    return;
  const SignalsBlocked blocked;
  const GrpcUse grpc;
  grpc::ClientContext context;
  context.set_deadline(GrpcDeadlineIn(kExitReportTimeout));
  AddToken(report->token, context);
  v1::CheckInResponse response;
  v1::Rollouts::Stub(MakeChannel(report->endpoint)).CheckIn(&context, report->request, &response);
}

}  // namespace

void ReportIfExitFails(const Endpoint& endpoint, AuthToken token, v1::CheckInRequest report,
                       absl::Duration time) {
  // It is registered this late so that it runs before OpenSSL's own handler.
  [[maybe_unused]] static const int registered = on_exit(SendExitReport, nullptr);
  report.set_leaving(false);
  report.set_has_failed(true);
  delete pending_exit_report.exchange(
      new ExitReport{endpoint, std::move(token), std::move(report),
                     std::chrono::steady_clock::now() + absl::ToChronoNanoseconds(time)});
}

}  // namespace holdfast::internal
