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
#include "agent/start/reload_request.h"
#include "agent/start/sockets.h"
#include "base/command_line.h"
#include "base/log.h"
#include "base/log_queue.h"
#include "base/runtime.h"
#include "base/standard_output.h"
#include "base/strings.h"
#include "base/version.h"
#include "wire/grpc/grpc_log.h"
#include "wire/service_manager.h"

namespace holdfast::agent {
namespace {

constexpr int kExitFailed = 1;
constexpr int kExitUsage = 2;
constexpr int kExitUnknown = 4;
constexpr timespec kFilesPollInterval = {.tv_sec = 0, .tv_nsec = 100'000'000};
constexpr absl::Duration kDuplicateSignalWindow = absl::Seconds(1);

int PrintError(const absl::Status& why, int exit_code) {
  std::cerr << "holdfast-agent: " << why.message() << "\n";
  return exit_code;
}

int ReloadRunningAgent(pid_t agent) {
  const absl::Status result = RequestReload(base::Runtime::System(), agent);
  if (result.ok()) return 0;
  return PrintError(result, absl::IsDeadlineExceeded(result) ? kExitUnknown : kExitFailed);
}

// Implements --check-config, --reload and --dump. Returns the exit code.
int RunCommand(const CommandLine& line) {
  const absl::StatusOr<Config> config = LoadConfig(line.config);
  if (!config.ok()) return PrintError(config.status(), kExitUsage);
  if (!line.dump) {
    const absl::Status named = CheckReferencedFiles(*config);
    if (!named.ok()) return PrintError(named, kExitUsage);
    if (line.reload != 0) return ReloadRunningAgent(line.reload);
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
    if (getpid() != 1) return;
    successor_options_.environment.push_back(BecomeFirstProcess());
    ForkUnderInit();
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
    NotifyReady(serving_);
    LOG_INFO("holdfast-agent {}, pid {}: ready to serve on {}", base::Version(), getpid(),
             addresses);
    if (has_first_process_) ExitWithFirstProcess(runtime_);
    predecessor_.ReportReady();
    const pid_t successor = AwaitStopOrReload();
    if (successor != 0 && !has_first_process_) {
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
    RespondToReload(reload_request_, absl::OkStatus());
  }

  // The service has started once its files exist (Agent H7). It must not be killed while it waits
  // for them, because it serves its other prefixes.
  void NotifyReady(const std::string& status) {
    const std::string missing = starting_ ? agent_->MissingFiles() : "";
    starting_ = !missing.empty();
    starting_ ? manager_.Notify("EXTEND_TIMEOUT_USEC=60000000", missing)
              : manager_.Notify("READY=1", status);
  }

  static bool IsStopSignal(int signal_number) {
    return signal_number == SIGTERM || signal_number == SIGINT;
  }

  absl::Status Start(Config config) {
    if (inheritance_.is_too_old) {
      return absl::FailedPreconditionError(
          "the running agent was started as a release before 1.0.0, which cannot hand over to this "
          "one: restart the agent instead of reloading it");
    }
    if (absl::Status named = CheckReferencedFiles(config); !named.ok()) {
      // An incomplete agent is better than none, but not better than the one that is running.
      if (predecessor_.exists()) return named;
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
      if (starting_) NotifyReady(serving_);
      siginfo_t info = {};
      const int signal_number =
          sigtimedwait(&signals_, &info, starting_ ? &kFilesPollInterval : nullptr);
      if (IsStopSignal(signal_number)) {
        LOG_INFO("received {}: stopping", strsignal(signal_number));
        manager_.Notify("STOPPING=1", "stopping");
        return 0;
      }
      if (signal_number != SIGHUP) continue;
      manager_.Notify("RELOADING=1", "starting a new agent process");
      const absl::StatusOr<pid_t> successor = Reload();
      if (successor.ok()) {
        reload_request_ = info;
        FinishReload(*successor);
        return *successor;
      }
      const std::string text = fmt::format("reload failed: {}", base::Message(successor.status()));
      LOG_ERROR("{}; this agent keeps running with its previous configuration", text);
      NotifyReady(serving_ + "; " + text);
      RespondToReload(info, absl::UnknownError(text));
    }
  }

  absl::StatusOr<pid_t> Reload() {
    SuccessorOptions options = successor_options_;
    if (inheritance_.managed) options.environment.push_back(fmt::format("{}=1", kManagedVariable));
    if (starting_) options.environment.push_back(fmt::format("{}=1", kStartingVariable));
    if (!has_first_process_) options.environment.push_back(BecomeFirstProcess());
    return agent_->GracefulReload(std::move(options));
  }

  void FinishReload(pid_t successor) {
    if (has_first_process_) NotifyFirstProcess(successor);
    LOG_INFO("handed over to pid {}", successor);
    if (!has_first_process_) return;
    // Forward the signals that arrived during the reload. They were meant for the agent, whichever
    // process that is.
    const timespec no_wait = {};
    for (siginfo_t pending = {}; sigtimedwait(&signals_, &pending, &no_wait) > 0;) {
      sigqueue(successor, pending.si_signo, pending.si_value);
    }
  }

  base::Runtime* const runtime_ = base::Runtime::System();
  const CommandLine line_;
  // The order of these members matters: a new process must inherit the service manager's
  // environment variable, but not the variables that describe this process's descriptors.
  InheritedDescriptors inheritance_ = InheritedDescriptors::Take();
  SuccessorOptions successor_options_;
  const bool has_first_process_ =
      getpid() == 1 || (inheritance_.predecessor.valid() && FirstProcess() != 0);
  bool starting_ = inheritance_.starting;
  siginfo_t reload_request_{};  // The signal that made this process hand over, if any.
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
      if (line.check_config || line.dump || line.reload != 0) exit_code = RunCommand(line);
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
