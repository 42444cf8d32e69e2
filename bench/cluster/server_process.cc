#include "bench/cluster/server_process.h"

#include <fcntl.h>
#include <poll.h>
#include <signal.h>
#include <sys/prctl.h>
#include <sys/syscall.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <cstdint>
#include <fstream>
#include <functional>
#include <string_view>
#include <system_error>
#include <thread>
#include <utility>

#include <fmt/format.h>

#include "absl/base/thread_annotations.h"
#include "absl/synchronization/mutex.h"
#include "bench/cluster/monotonic.h"

namespace holdfast::bench {
namespace {

absl::Status Failed(std::string_view what) {
  return absl::UnavailableError(
      fmt::format("{}: {}", what, std::generic_category().message(errno)));
}

// The thread that forks all servers. It never exits, because the kernel sends the parent-death
// signal (PR_SET_PDEATHSIG) when the forking thread exits.
class ForkingThread {
 public:
  static ForkingThread& Get() {
    static auto* const thread = new ForkingThread;
    return *thread;
  }

  void Run(const std::function<void()>& job) {
    absl::MutexLock one_caller(&caller_mu_);
    absl::MutexLock lock(&mu_);
    job_ = &job;
    mu_.Await(absl::Condition(
        +[](ForkingThread* self) { return self->IsIdle(); }, this));
  }

 private:
  ForkingThread() {
    std::thread([this] { Loop(); }).detach();
  }

  [[noreturn]] void Loop() {
    absl::MutexLock lock(&mu_);
    while (true) {
      mu_.Await(absl::Condition(
          +[](ForkingThread* self) { return !self->IsIdle(); }, this));
      (*job_)();
      job_ = nullptr;
    }
  }

  bool IsIdle() const ABSL_NO_THREAD_SAFETY_ANALYSIS { return job_ == nullptr; }

  absl::Mutex caller_mu_;  // Admits one caller at a time.
  absl::Mutex mu_;
  const std::function<void()>* job_ ABSL_GUARDED_BY(mu_) = nullptr;
};

// Only async-signal-safe calls are allowed between fork and exec, because other threads may have
// held any lock.
[[noreturn]] void RunChild(pid_t parent, const char* binary, char* const* argv,
                           char* const* environment, int log_fd, int stdio_fd) {
  prctl(PR_SET_PDEATHSIG, SIGKILL);
  if (getppid() != parent) _exit(127);  // The parent died before the prctl() call.
  setpgid(0, 0);  // Ctrl-C must reach only the benchmark, which then stops its servers.
  sigset_t none;
  sigemptyset(&none);
  sigprocmask(SIG_SETMASK, &none, nullptr);
  dup2(stdio_fd >= 0 ? stdio_fd : open("/dev/null", O_RDONLY), STDIN_FILENO);
  dup2(stdio_fd >= 0 ? stdio_fd : log_fd, STDOUT_FILENO);
  dup2(log_fd, STDERR_FILENO);
  execve(binary, argv, environment);
  _exit(127);
}

}  // namespace

absl::StatusOr<pid_t> StartServer(const std::string& binary, std::vector<std::string> args,
                                  const std::string& log_file, std::vector<std::string> variables,
                                  int stdio_fd) {
  const int log_fd = open(log_file.c_str(), O_WRONLY | O_CREAT | O_APPEND | O_CLOEXEC, 0644);
  if (log_fd < 0) return Failed(log_file);
  std::vector<char*> argv = {const_cast<char*>(binary.c_str())};
  for (std::string& arg : args) argv.push_back(arg.data());
  argv.push_back(nullptr);
  // Members are configured only by their flags. Inherited HOLDFAST_ variables are meant for this
  // process (for its tests, for example), so they are dropped.
  std::vector<char*> environment;
  for (char** variable = environ; *variable != nullptr; ++variable) {
    const std::string_view inherited = *variable;
    const bool replaced = std::ranges::any_of(variables, [inherited](const std::string& given) {
      return inherited.starts_with(given.substr(0, given.find('=') + 1));
    });
    const bool is_setting = inherited.starts_with("HOLDFAST_") || inherited.starts_with("ETCD_");
    if (!replaced && !is_setting) environment.push_back(*variable);
  }
  for (std::string& variable : variables) environment.push_back(variable.data());
  environment.push_back(nullptr);
  const pid_t parent = getpid();
  absl::StatusOr<pid_t> pid;
  ForkingThread::Get().Run([&] {
    const pid_t child = fork();
    if (child == 0)
      RunChild(parent, binary.c_str(), argv.data(), environment.data(), log_fd, stdio_fd);
    pid = child < 0 ? absl::StatusOr<pid_t>(Failed("fork")) : child;
  });
  close(log_fd);
  return pid;
}

bool WaitForExit(pid_t pid, absl::Duration timeout) {
  // Uses the raw system call, because glibc 2.36 declares the function without C linkage.
  const int fd = int(syscall(SYS_pidfd_open, pid, 0));
  if (fd < 0) return true;
  const int64_t deadline_ns = MonotonicNs() + absl::ToInt64Nanoseconds(timeout);
  bool ended = false;
  while (!ended) {
    const int64_t left_ns = deadline_ns - MonotonicNs();
    pollfd poll_fd = {.fd = fd, .events = POLLIN, .revents = 0};
    ended = poll(&poll_fd, 1, int(std::max<int64_t>(0, left_ns / 1'000'000))) > 0;
    if (left_ns <= 0) break;
  }
  close(fd);
  return ended;
}

std::string LastLineOf(const std::string& file) {
  std::ifstream in(file);
  std::string last;
  for (std::string line; std::getline(in, line);) last = line;
  return last;
}

}  // namespace holdfast::bench
