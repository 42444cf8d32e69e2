// The entry point of holdfast-agent, which serves the etcd API to the programs of one machine from
// local mirrors (docs/use/agent.md).
#include <malloc.h>
#include <unistd.h>

#include <csignal>
#include <cstring>
#include <iostream>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include <fmt/format.h>
#include <CLI/CLI.hpp>

#include "absl/strings/str_join.h"
#include "absl/synchronization/mutex.h"
#include "absl/time/time.h"
#include "agent/agent.h"
#include "agent/command_line.h"
#include "agent/start/first_process.h"
#include "agent/start/inheritance.h"
#include "agent/start/sockets.h"
#include "base/command_line.h"
#include "base/log.h"
#include "base/log_queue.h"
#include "base/runtime.h"
#include "base/standard_output.h"
#include "base/strings.h"
#include "wire/grpc/grpc_log.h"
#include "wire/service_manager.h"

namespace holdfast::agent {
namespace {

constexpr int kExitFailed = 1;
constexpr int kExitUsage = 2;
constexpr absl::Duration kDuplicateSignalWindow = absl::Seconds(1);

int PrintError(const absl::Status& why, int exit_code) {
  std::cerr << "holdfast-agent: " << why.message() << "\n";
  return exit_code;
}

// Implements --check-config and --dump. Returns the exit code.
int CheckOrDumpConfig(const CommandLine& line) {
  const absl::StatusOr<Config> config = LoadConfig(line.config);
  if (!config.ok()) return PrintError(config.status(), kExitUsage);
  if (line.check_config) {
    const absl::Status named = CheckReferencedFiles(*config);
    if (!named.ok()) return PrintError(named, kExitUsage);
    std::cout << line.config << " is valid\n";
    return 0;
  }
  std::cout << Describe(*config) << "\n";
  std::string tried;
  for (const ListenerConfig& listener : config->listeners) {
    if (listener.health_only || listener.by_token || listener.url.tls) continue;
    const absl::StatusOr<std::string> page = FetchPage(listener, "/dump");
    if (page.ok()) return std::cout << *page, 0;
    tried += fmt::format("no agent responds on {}: {}\n", listener.Address(),
                         base::Message(page.status()));
  }
  std::cout << (tried.empty() ? "cannot show the agent's state: that needs a listener without TLS "
                                "and with \"readers\": \"anybody\"\n"
                              : tried);
  return 0;
}

// Runs the agent process from startup to exit, including graceful reloads. Only the main thread
// receives signals.
class AgentProcess {
 public:
  // REQUIRES: no other thread has been started.
  AgentProcess(CommandLine line, std::vector<std::string> command)
      : line_(std::move(line)), successor_options_{std::move(command), base::Environment(), {}} {
    signal(SIGXFSZ, SIG_IGN);  // Treat an exceeded file size limit as a disk error.
    signal(SIGCHLD, SIG_DFL);  // Ignoring it would discard the exit codes of check programs.
    sigemptyset(&signals_);
    for (const int number : {SIGTERM, SIGINT, SIGHUP, SIGUSR1, SIGUSR2, SIGRTMIN})
      sigaddset(&signals_, number);
    pthread_sigmask(SIG_BLOCK, &signals_, nullptr);
  }

  int Run() {
    absl::StatusOr<Config> config = LoadConfig(line_.config);
    if (!config.ok()) return FailStartup(config.status(), kExitUsage);
    const std::string addresses = absl::StrJoin(
        config->listeners, ", ",
        [](std::string* out, const ListenerConfig& listener) { out->append(listener.Address()); });
    if (const absl::Status status = Start(*std::move(config)); !status.ok()) {
      return FailStartup(status, kExitFailed);
    }
    serving_ = "serving on " + addresses;
    // Notify the service manager first, so that it does not mistake the exit of the old process for
    // the exit of the service's main process.
    manager_.Notify(fmt::format("READY=1\nMAINPID={}", getpid()), serving_);
    LOG_INFO("holdfast-agent {}, pid {}: ready to serve on {}", HOLDFAST_VERSION, getpid(),
             addresses);
    if (has_first_process_) ExitWithFirstProcess(runtime_);
    predecessor_.ReportReady();
    const pid_t successor = AwaitStopOrReload();
    if (successor != 0 && supervises_) {
      return SuperviseSuccessors(runtime_, successor, successor_options_.command,
                                 [this] { Stop(); });
    }
    // A second stop signal exits immediately, which is as safe as being killed.
    runtime_->Run("hf-signals", [this] {
      // A signal to the process group arrives twice, because the first process also forwards it.
      if (has_first_process_) DiscardSignalsFor(kDuplicateSignalWindow);
      while (!IsStopSignal(sigwaitinfo(&signals_, nullptr))) {
      }
      base::FlushLog();
      _exit(0);
    });
    Stop();
    return 0;
  }

 private:
  void DiscardSignalsFor(absl::Duration time) const {
    runtime_->Sleep(time);
    const timespec no_wait = {};
    while (sigtimedwait(&signals_, nullptr, &no_wait) > 0) {
    }
  }

  void Stop() {
    agent_->Stop();
    LOG_INFO("pid {} has stopped", getpid());
  }

  static bool IsStopSignal(int signal_number) {
    return signal_number == SIGTERM || signal_number == SIGINT;
  }

  absl::Status Start(Config config) {
    if (const absl::Status named = CheckReferencedFiles(config); !named.ok()) {
      LOG_WARN("{}", base::Message(named));
    }
    auto directory = Directory::Acquire(config.client.disk_dir, std::move(inheritance_.lock));
    if (!directory.ok()) return directory.status();
    auto sockets = OpenSockets(config.listeners, std::move(inheritance_.sockets),
                               predecessor_.exists(), inheritance_.managed);
    if (!sockets.ok()) return sockets.status();
    agent_ = new Agent(runtime_, std::move(config), *std::move(directory), *std::move(sockets));
    return agent_->Serve(predecessor_);
  }

  int FailStartup(const absl::Status& why, int exit_code) {
    const std::string text = fmt::format("cannot start: {}", base::Message(why));
    LOG_ERROR("{}", text);
    if (!predecessor_.exists()) manager_.Notify("", text);
    base::FlushLog();  // The predecessor kills this process once it knows of the failure.
    predecessor_.ReportFailure(base::Message(why));
    return exit_code;
  }

  // Handles signals until this process should stop. Returns the pid of the new agent after a
  // graceful reload, and 0 after a stop signal.
  pid_t AwaitStopOrReload() {
    for (;;) {
      const int signal_number = sigwaitinfo(&signals_, nullptr);
      if (IsStopSignal(signal_number)) {
        LOG_INFO("received {}: stopping", strsignal(signal_number));
        manager_.Notify("STOPPING=1", "stopping");
        return 0;
      }
      if (signal_number != SIGHUP) continue;
      manager_.Notify("RELOADING=1", "starting a new agent process");
      const absl::StatusOr<pid_t> successor = Reload();
      if (successor.ok()) {
        FinishReload(*successor);
        return *successor;
      }
      const std::string text = fmt::format("reload failed: {}", base::Message(successor.status()));
      LOG_ERROR("{}; this agent keeps running with its previous configuration", text);
      manager_.Notify(fmt::format("READY=1\nMAINPID={}", getpid()), serving_ + "; " + text);
    }
  }

  absl::StatusOr<pid_t> Reload() {
    // The new process decides whether the file is valid, because it may be a newer release with
    // more fields. However, it would start even if a check program or a password file is missing,
    // so check those here.
    const absl::StatusOr<Config> config = LoadConfig(line_.config);
    if (config.ok()) {
      if (absl::Status named = CheckReferencedFiles(*config); !named.ok()) return named;
    }
    SuccessorOptions options = successor_options_;
    if (inheritance_.managed) options.environment.push_back(fmt::format("{}=1", kManagedVariable));
    if (supervises_) options.environment.push_back(BecomeFirstProcess());
    return agent_->GracefulReload(std::move(options));
  }

  void FinishReload(pid_t successor) {
    if (has_first_process_) NotifyFirstProcess(successor);
    LOG_INFO("handed over to pid {}", successor);
    if (supervises_) return;
    // Forward the signals that arrived during the reload. They were meant for the agent, whichever
    // process that is.
    const timespec no_wait = {};
    for (int pending = 0; (pending = sigtimedwait(&signals_, nullptr, &no_wait)) > 0;) {
      kill(successor, pending);
    }
  }

  base::Runtime* const runtime_ = base::Runtime::System();
  const CommandLine line_;
  // The order of these members matters: a new process must inherit the service manager's
  // environment variable, but not the variables that describe this process's descriptors.
  InheritedDescriptors inheritance_ = InheritedDescriptors::Take();
  const SuccessorOptions successor_options_;
  // systemd follows MAINPID, so under systemd the first process need not stay as a supervisor.
  const bool has_first_process_ = inheritance_.predecessor.valid() && FirstProcess() != 0;
  const bool supervises_ = !inheritance_.predecessor.valid() && getenv("NOTIFY_SOCKET") == nullptr;
  server::ServiceManager manager_;
  Predecessor predecessor_{std::move(inheritance_.predecessor)};
  sigset_t signals_{};
  Agent* agent_ = nullptr;
  std::string serving_;
};

int Main(int argc, char** argv) {
  if (const std::optional<int> exit_code = ResumeSupervising()) return *exit_code;
  CommandLine line;
  {
    base::StandardOutput output("holdfast-agent");
    CLI::App app;
    DeclareFlags(app, line);
    std::optional<int> exit_code;
    try {
      base::ParseCommandLine(app, {argv + 1, argv + argc});
      if (line.check_config || line.dump) exit_code = CheckOrDumpConfig(line);
    } catch (const CLI::ParseError& error) {
      exit_code = app.exit(error) == 0 ? 0 : kExitUsage;
    }
    if (exit_code.has_value()) return output.Finish() ? *exit_code : kExitFailed;
  }
  if (const absl::Status status = base::SetUpLog(line.log_level, ""); !status.ok()) {
    return PrintError(status, kExitUsage);
  }
  // By default, Debian's Abseil tracks all mutexes in a graph that one global lock protects.
  absl::SetMutexDeadlockDetectionMode(absl::OnDeadlockCycle::kIgnore);
  const server::GrpcLog grpc_log;
  AgentProcess life(line, {argv, argv + argc});
  base::StartLogQueue();
  const int exit_code = life.Run();
  base::FlushLog();
  _exit(exit_code);  // The agent's threads are still running.
}

}  // namespace
}  // namespace holdfast::agent

// NOLINTNEXTLINE(bugprone-exception-escape): only out of memory
int main(int argc, char** argv) {
  signal(SIGPIPE, SIG_IGN);
  // By default glibc raises this threshold to 32 MiB, and each thread then keeps its freed values.
  constexpr int kOwnMappingBytesMin = 2 << 20;
  mallopt(M_MMAP_THRESHOLD, kOwnMappingBytesMin);
  return holdfast::agent::Main(argc, argv);
}
