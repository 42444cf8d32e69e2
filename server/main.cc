// holdfastd: one member of a cluster.
//
// Exit codes: 0 stopped as asked, removed or replaced; 1 could not start, or print what was
// asked for, or stopped itself because the disk or the logic broke a promise; 2 wrong flags,
// environment or configuration file.
#include <fmt/format.h>
#include <fmt/ranges.h>
#include <signal.h>
#include <unistd.h>

#include <atomic>
#include <cerrno>
#include <cstdio>
#include <cstring>
#include <mutex>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "absl/synchronization/mutex.h"
#include "base/log.h"
#include "base/log_queue.h"
#include "base/memory_limit.h"
#include "base/runtime.h"
#include "base/standard_output.h"
#include "base/strings.h"
#include "base/timer.h"
#include "base/version.h"
#include "server/config/data_dir.h"
#include "server/config/flags.h"
#include "server/config/memory_monitor.h"
#include "server/config/store_memory.h"
#include "server/members/store_replacement.h"
#include "server/server.h"
#include "wire/etcd/api_version.h"
#include "wire/grpc/grpc_log.h"
#include "wire/service_manager.h"

// Read by jemalloc. Without a thread of its own it gives memory back only while more is asked for,
// and a member would keep what a flood has taken until the next one.
extern "C" {
// By default it would also give blocks of 8 MiB back at once, and every fold and every large
// response would pay for fresh pages.
const char* malloc_conf = "background_thread:true,max_background_threads:1,oversize_threshold:0";
// Null in a build that has another allocator.
[[gnu::weak]] int mallctl(const char* name, void* old, size_t* old_size, void* value, size_t size);
}

namespace holdfast::server {
namespace {

constexpr int kExitFailed = 1;
constexpr int kExitUsage = 2;

// A start has no time limit of its own: a log is replayed, others are waited for, and each of these
// waits ends by itself. So the service manager is asked again and again for so much more time.
constexpr std::string_view kMoreTime = "EXTEND_TIMEOUT_USEC=60000000";
constexpr timespec kMoreTimeInterval = {.tv_sec = 15, .tv_nsec = 0};

// SIGTERM and SIGINT end a member. While it serves, the first asks main to stop, and the second
// ends the process where it stands, which is as safe as a power cut. Before that the first does so
// at once: a start may wait long for other members, and nobody is served yet. SIGHUP, SIGUSR1 and
// SIGUSR2 end nothing: they come from terminals that close, and from those who want settings to be
// read again or logs to be reopened. SIGQUIT is left as it is: it ends a member at once, with a
// core file for those who look for a defect.
class Signals {
 public:
  // Before any other thread is there: all inherit that these signals are blocked.
  explicit Signals(ServiceManager* manager) : manager_(manager) {
    signal(SIGPIPE, SIG_IGN);
    // A file beyond the limit for files is an error of the disk's, with a text, not a silent end.
    signal(SIGXFSZ, SIG_IGN);
    sigemptyset(&signals_);
    for (const int number : {SIGTERM, SIGINT, SIGHUP, SIGUSR1, SIGUSR2}) {
      sigaddset(&signals_, number);
    }
    pthread_sigmask(SIG_BLOCK, &signals_, nullptr);
  }

  // Watches until the process ends.
  void Watch() {
    watcher_->Start(base::Runtime::System(), "hf-signals", [this] {
      while (true) {
        const int signal_number = sigtimedwait(&signals_, nullptr, &kMoreTimeInterval);
        const std::lock_guard lock(mutex_);
        if (signal_number < 0) {
          if (stage_ == Stage::kStarting) manager_->Notify(kMoreTime);
        } else if (signal_number == SIGTERM || signal_number == SIGINT) {
          Take(strsignal(signal_number));
        } else if (stage_ != Stage::kLeaving) {
          LOG_WARN(
              "received {}: ignored. Settings are read only at startup: restart this member to "
              "apply changes",
              strsignal(signal_number));
        }
      }
    });
  }

  void Serving() {
    const std::lock_guard lock(mutex_);
    stage_ = Stage::kServing;
  }
  void WaitForFirst() {
    std::unique_lock lock(mutex_);
    stop_.Wait(&lock, [this] { return stop_asked_; });
  }
  // As a signal would.
  void Stop() {
    const std::lock_guard lock(mutex_);
    AskToStop();
  }
  // False if a signal has come meanwhile.
  bool StartAgain() {
    const std::lock_guard lock(mutex_);
    if (stage_ != Stage::kServing) return false;
    stage_ = Stage::kStarting;
    stop_asked_ = false;
    return true;
  }
  // Main returns with `exit_code`. What a log line needs is about to be taken apart.
  int Leaving(int exit_code) {
    const std::lock_guard lock(mutex_);
    stage_ = Stage::kLeaving;
    exit_code_ = exit_code;
    return exit_code;
  }

 private:
  enum class Stage { kStarting, kServing, kStopping, kLeaving };

  // REQUIRES, of both: mutex_ is held.
  void AskToStop() {
    stop_asked_ = true;
    stop_.Signal();
  }
  void Take(const char* signal) {
    switch (stage_) {
      case Stage::kStarting:
        LOG_INFO("received {} during startup: exiting immediately", signal);
        base::FlushLog();
        _exit(0);
      case Stage::kServing:
        LOG_INFO("received {}: stopping (send it again to exit immediately)", signal);
        stage_ = Stage::kStopping;
        return AskToStop();
      case Stage::kStopping:
        LOG_WARN("received {} again: exiting immediately", signal);
        base::FlushLog();
        _exit(kExitFailed);
      case Stage::kLeaving:
        _exit(exit_code_);
    }
  }

  base::Thread* const watcher_ = new base::Thread;  // It never ends, so it is never joined.
  sigset_t signals_;
  std::mutex mutex_;
  Stage stage_ = Stage::kStarting;
  int exit_code_ = 0;
  bool stop_asked_ = false;
  base::SteadyCondVar stop_;
  ServiceManager* const manager_;
};

// jemalloc keeps freed memory for 10 s, separately for each group of threads. In a small container
// that alone exceeds the limit. Call this before other threads exist.
void FitAllocatorToMemoryLimit() {
  constexpr size_t kSmallLimitBytes = size_t{1} << 30;
  if (mallctl == nullptr || base::MemoryLimit().value_or(SIZE_MAX) >= kSmallLimitBytes) return;
  ssize_t milliseconds = 0;
  for (const char* const name : {"arena.0.dirty_decay_ms", "arenas.dirty_decay_ms"})
    mallctl(name, nullptr, nullptr, &milliseconds, sizeof(milliseconds));
}

// Returns null without a memory limit, and with a sanitizer's allocator, which takes far more.
std::unique_ptr<base::Timer> MonitorMemory(const Config& config) {
  const uint64_t high_bytes = DivideWorkMemory(config).high;
  if (mallctl == nullptr || high_bytes == UINT64_MAX) return nullptr;
  // jemalloc uses the number 4096 for all arenas.
  MemoryMonitor monitor({.high_bytes = high_bytes, .release_free_memory = [] {
                           mallctl("arena.4096.purge", nullptr, nullptr, nullptr, 0);
                         }});
  base::Runtime* const runtime = base::Runtime::System();
  auto timer = std::make_unique<base::Timer>(
      runtime, [runtime, monitor]() mutable { return monitor.Check(runtime->Now()); });
  timer->Wake();
  return timer;
}

// Where a start may wait for others, it says for whom.
std::string StartingText(const Config& config) {
  const absl::StatusOr<std::optional<DataDir::Owner>> owner = DataDir::ReadOwner(config.data_dir);
  if (owner.ok() && owner->has_value()) return fmt::format("starting from {}", config.data_dir);
  std::vector<std::string> others;
  for (const ClusterMember& member : config.initial_cluster) {
    if (member.name == config.name) continue;
    for (const Url& url : member.peer_urls) others.push_back(url.ToString());
  }
  if (others.empty()) return "starting without data";
  return fmt::format("starting without data: contacting {}", fmt::join(others, ", "));
}

int Run(const CommandLine& line) {
  const bool is_supervised = getenv("NOTIFY_SOCKET") != nullptr;
  // Both live as long as the thread that watches: for ever.
  static ServiceManager manager;
  static Signals signals(&manager);
  if (absl::Status status = base::SetUpLog(line.config.log_level, line.config.name); !status.ok()) {
    fprintf(stderr, "holdfastd: %s\n", std::string(base::Message(status)).c_str());
    return kExitUsage;
  }
  FitAllocatorToMemoryLimit();
  base::StartLogQueue(line.config.logs_json);
  const GrpcLog grpc_log;
  signals.Watch();
  LOG_INFO("holdfastd {}, etcd API level {}", base::Version(), kEtcdApiVersion);
  for (const std::string& warning : line.warnings) LOG_WARN("{}", warning);
  manager.Notify(kMoreTime, StartingText(line.config));
  const std::unique_ptr<base::Timer> memory_monitor = MonitorMemory(line.config);
  std::atomic<bool> removed = false;
  std::atomic<bool> outdated = false;
  do {
    absl::StatusOr<std::unique_ptr<Server>> server = Server::Start(
        base::Runtime::System(), line.config,
        [&removed] {
          removed = true;
          // Exit code 0, as etcd's: a supervisor that restarts what failed must leave it alone.
          signals.Stop();
        },
        [&outdated] {
          outdated = true;
          signals.Stop();
        });
    if (!server.ok()) {
      LOG_ERROR("cannot start: {}", base::Message(server.status()));
      manager.Notify("", fmt::format("cannot start: {}", base::Message(server.status())));
      base::FlushLog();
      // systemd would retry for ever. Scripts rely on the exit code of a failed start.
      const bool replaced =
          is_supervised &&
          ReadReplacedMarker(line.config.data_dir).value_or(protocol::StoreId()).known() &&
          server.status() == CheckNotReplaced(line.config.data_dir);
      return signals.Leaving(replaced ? 0 : kExitFailed);
    }
    signals.Serving();
    manager.Notify("READY=1", fmt::format("serving clients on {}", (*server)->client_address()));
    signals.WaitForFirst();
    if (!outdated) {
      manager.Notify("STOPPING=1",
                     removed ? "removed from the cluster: its data directory can no longer be used"
                             : "stopping");
    }
    (*server)->Stop();
  } while (outdated.exchange(false) && !removed && signals.StartAgain());
  LOG_INFO("stopped");
  if (!removed) manager.Notify("", "stopped");
  base::FlushLog();
  return signals.Leaving(0);
}

int Print(const std::string& text) {
  if (fputs(text.c_str(), stdout) >= 0 && fflush(stdout) == 0) return 0;
  fprintf(stderr, "holdfastd: cannot write to standard output: %s\n", strerror(errno));
  return kExitFailed;
}

int Main(int argc, char** argv) {
  base::ReserveStandardDescriptors();
  // Debian's Abseil keeps a graph of all locks behind one global lock unless it is told not to.
  absl::SetMutexDeadlockDetectionMode(absl::OnDeadlockCycle::kIgnore);
  std::vector<std::string> environment;
  for (char** entry = environ; *entry != nullptr; ++entry) environment.emplace_back(*entry);
  absl::StatusOr<CommandLine> line =
      ParseCommandLine(std::vector<std::string>(argv + 1, argv + argc), environment);
  if (!line.ok()) {
    fprintf(stderr, "holdfastd: %s\n", std::string(base::Message(line.status())).c_str());
    return kExitUsage;
  }
  if (!line->print.empty()) return Print(line->print);
  return Run(*line);
}

}  // namespace
}  // namespace holdfast::server

int main(int argc, char** argv) { return holdfast::server::Main(argc, argv); }
