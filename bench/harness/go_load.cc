#include "bench/harness/go_load.h"

#include <fcntl.h>
#include <fmt/format.h>
#include <poll.h>
#include <signal.h>
#include <sys/wait.h>
#include <unistd.h>

#include <cerrno>
#include <nlohmann/json.hpp>
#include <utility>

#include "absl/strings/str_join.h"
#include "bench/cluster/connect.h"
#include "bench/cluster/monotonic.h"
#include "bench/cluster/server_process.h"
#include "bench/harness/side_by_side.h"

namespace holdfast::bench {
namespace {

constexpr absl::Duration kGoConnectLimit = absl::Minutes(5);
constexpr int kCancelCheckMs = 50;
constexpr size_t kGoLineBytesMax = 4096;

CpuSample SampleWithLoad(const std::vector<pid_t>& servers, pid_t load) {
  CpuSample sample = TakeCpuSample(servers);
  sample.bench = ReadProcessUsage(load).value_or(ProcessUsage{}).cpu_seconds;
  return sample;
}

}  // namespace

absl::Status FindGoLoad(const Options& options) {
  if (access(options.port.go_load.c_str(), X_OK) == 0) return absl::OkStatus();
  return absl::FailedPreconditionError(
      fmt::format("there is no program {}: run this command as `./dev bench ...` in the source "
                  "tree, which builds it, or give its path with --go-load",
                  options.port.go_load));
}

absl::StatusOr<std::unique_ptr<GoLoad>> GoLoad::Start(const Options& options,
                                                      const std::string& mode,
                                                      const std::vector<std::string>& endpoints,
                                                      uint32_t connections,
                                                      const std::atomic<bool>& cancelled) {
  std::vector<std::string> args = TlsFlagsOf(endpoints[0]);
  args.insert(
      args.end(),
      {"--endpoints=" + absl::StrJoin(endpoints, ","), fmt::format("--connections={}", connections),
       fmt::format("--clients={}", options.clients),
       "--warmup=" + absl::FormatDuration(options.warmup),
       "--duration=" + absl::FormatDuration(options.duration), "--key-prefix=" + options.key_prefix,
       fmt::format("--key-size={}", options.key_size),
       fmt::format("--key-space={}", options.key_space),
       fmt::format("--value-size={}", options.value_size),
       fmt::format("--seed={}", int64_t(options.seed)), mode});
  int ends[2];
  if (pipe2(ends, O_CLOEXEC) != 0) return absl::ErrnoToStatus(errno, "a pipe to the Go load");
  const auto pid =
      StartServer(options.port.go_load, std::move(args), fmt::format("/proc/self/fd/{}", ends[1]),
                  {"HOLDFAST_GO_LOAD_TOKEN=" + LoginOf(endpoints[0]).token});
  close(ends[1]);
  if (!pid.ok()) {
    close(ends[0]);
    return pid.status();
  }
  std::unique_ptr<GoLoad> load(
      new GoLoad(*pid, ends[0], kGoConnectLimit + options.warmup + options.duration, cancelled));
  if (const auto ready = load->AwaitLine("ready"); !ready.ok()) return ready.status();
  return load;
}

GoLoad::~GoLoad() {
  kill(pid_, SIGKILL);
  TEMP_FAILURE_RETRY(waitpid(pid_, nullptr, 0));
  close(output_);
}

absl::StatusOr<std::string> GoLoad::AwaitLine(const std::string& prefix) {
  const int64_t until_ns = MonotonicNs() + absl::ToInt64Nanoseconds(timeout_);
  std::string line, last_line;
  while (MonotonicNs() < until_ns) {
    if (cancelled_) return absl::CancelledError("interrupted");
    pollfd output = {.fd = output_, .events = POLLIN, .revents = 0};
    if (poll(&output, 1, kCancelCheckMs) != 1) continue;
    char next = 0;
    if (read(output_, &next, 1) != 1) {
      return absl::UnavailableError("the Go load generator exited: " + last_line);
    }
    if (next == '\n') {
      if (line.starts_with(prefix)) return line;
      last_line = std::exchange(line, "");
    } else if (line.size() < kGoLineBytesMax) {
      line += next;
    }
  }
  return absl::DeadlineExceededError("the Go load generator hangs: " + last_line);
}

absl::StatusOr<std::vector<Metric>> GoLoad::Measure(const std::vector<pid_t>& servers) {
  const CpuSample begin = SampleWithLoad(servers, pid_);
  if (const auto done = AwaitLine("done"); !done.ok()) return done.status();
  const CpuSample end = SampleWithLoad(servers, pid_);
  const auto line = AwaitLine("{\"calls\"");
  if (!line.ok()) return line.status();
  const auto report = nlohmann::json::parse(*line, nullptr, /*allow_exceptions=*/false);
  if (!report.is_object())
    return absl::UnavailableError("the Go load generator printed no JSON: " + *line);
  const double calls = report.value("calls", 0.0);
  std::vector<Metric> metrics = {
      {"throughput", "op/s", calls / report.value("seconds", 0.0), Better::kHigher},
      {"latency_p50", "ms", report.value("p50_ms", 0.0), Better::kLower},
      {"latency_p99", "ms", report.value("p99_ms", 0.0), Better::kLower},
      {"load_cpu", "us/op", (end.bench - begin.bench) * 1e6 / calls, Better::kNeither}};
  if (servers.empty()) return metrics;
  metrics.push_back(
      {"server_cpu", "us/op", (end.servers - begin.servers) * 1e6 / calls, Better::kLower});
  metrics.push_back({"others_cpu", "cores", OtherCores(begin, end), Better::kNeither});
  return metrics;
}

absl::Status GoLoad::CheckStillConnected() {
  // After "ready", the process prints something only to say why it exits.
  pollfd output = {.fd = output_, .events = POLLIN, .revents = 0};
  return poll(&output, 1, 0) == 1 ? AwaitLine("ready").status() : absl::OkStatus();
}

}  // namespace holdfast::bench
