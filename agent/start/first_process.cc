#include "agent/start/first_process.h"

#include <poll.h>
#include <sys/prctl.h>
#include <sys/syscall.h>
#include <sys/wait.h>
#include <unistd.h>

#include <atomic>
#include <cerrno>
#include <csignal>
#include <cstdint>
#include <cstdlib>

#include <fmt/format.h>

#include "base/check.h"
#include "base/log.h"
#include "base/user_text.h"

namespace holdfast::agent {
namespace {

constexpr char kSupervisedPidVariable[] = "HOLDFAST_AGENT_STANDS_IN_FOR";
// Not the agent's name, or pkill would signal it twice.
constexpr char kKeeperName[] = "holdfast-keeper";
constexpr int kKilledBySignal = 128;  // Added to the signal number, as shells do.
constexpr timespec kSupervisorPollInterval = {.tv_sec = 0, .tv_nsec = 50'000'000};

pid_t PidIn(const char* variable) {
  const char* const text = getenv(variable);
  return static_cast<pid_t>(
      base::ParseInteger<int64_t>(text != nullptr ? text : "", 1, INT32_MAX).value_or(0));
}

// Waits for one signal and forwards it, or waits until `timeout` if that is given. Returns the pid
// of the current agent process.
pid_t ForwardSignal(pid_t agent, const timespec* timeout, bool wake_for_children) {
  // Check for the pid of a new successor first. An agent process sends it before it exits.
  sigset_t signals;
  sigemptyset(&signals);
  sigaddset(&signals, SIGRTMIN);
  siginfo_t info = {};
  const timespec no_wait = {};
  int number = sigtimedwait(&signals, &info, &no_wait);
  if (number < 0) {
    for (const int one : {SIGTERM, SIGINT, SIGHUP}) sigaddset(&signals, one);
    if (wake_for_children) sigaddset(&signals, SIGCHLD);
    number = sigtimedwait(&signals, &info, timeout);
  }
  if (number == SIGRTMIN) return info.si_pid == agent ? info.si_value.sival_int : agent;
  if (number > 0 && number != SIGCHLD) sigqueue(agent, number, info.si_value);
  return agent;
}

int AwaitLastSuccessor(pid_t agent) {
  sigset_t children;
  sigemptyset(&children);
  sigaddset(&children, SIGCHLD);
  pthread_sigmask(SIG_BLOCK, &children, nullptr);
  const timespec no_wait = {};
  for (;;) {
    int status = 0;
    const pid_t ended = waitpid(-1, &status, WNOHANG);
    if (ended < 0) return EXIT_FAILURE;
    if (ended == 0) agent = ForwardSignal(agent, nullptr, /*wake_for_children=*/true);
    if (ended != agent) continue;
    sigset_t reload_signal;
    sigemptyset(&reload_signal);
    sigaddset(&reload_signal, SIGRTMIN);
    siginfo_t info = {};
    if (sigtimedwait(&reload_signal, &info, &no_wait) < 0) {
      return WIFEXITED(status) ? WEXITSTATUS(status) : kKilledBySignal + WTERMSIG(status);
    }
    agent = info.si_value.sival_int;
  }
}

}  // namespace

std::string BecomeFirstProcess() {
  prctl(PR_SET_CHILD_SUBREAPER, 1);
  return fmt::format("{}={}", kFirstProcessVariable, getpid());
}

void ForkUnderInit() {
  const pid_t agent = fork();
  CHECK(agent >= 0);
  setenv(kFirstProcessVariable, "1", /*replace=*/1);
  if (agent == 0) return;
  prctl(PR_SET_NAME, kKeeperName);
  _exit(AwaitLastSuccessor(agent));
}

int SuperviseSuccessors(base::Runtime* runtime, pid_t successor,
                        const std::vector<std::string>& command,
                        const std::function<void()>& stop) {
  std::atomic<bool> stopped = false;
  base::Thread stopping;
  stopping.Start(runtime, "hf-stop", [&] {
    stop();
    stopped = true;
  });
  while (!stopped)
    successor = ForwardSignal(successor, &kSupervisorPollInterval, /*wake_for_children=*/false);
  stopping.Join();
  base::FlushLog();
  close_range(STDERR_FILENO + 1, ~0U, CLOSE_RANGE_CLOEXEC);
  const std::string variable = fmt::format("{}={}", kSupervisedPidVariable, successor);
  std::vector<char*> environment = {const_cast<char*>(variable.c_str()), nullptr};
  std::vector<char*> arguments;
  arguments.reserve(command.size() + 1);
  for (const std::string& argument : command)
    arguments.push_back(const_cast<char*>(argument.c_str()));
  arguments.push_back(nullptr);
  for (char** entry = environ; *entry != nullptr; ++entry) {
    environment.insert(environment.end() - 1, *entry);
  }
  // Execute this same binary, even if a package upgrade has replaced its file.
  execve("/proc/self/exe", arguments.data(), environment.data());
  return AwaitLastSuccessor(successor);
}

std::optional<int> ResumeSupervising() {
  const pid_t agent = PidIn(kSupervisedPidVariable);
  if (agent == 0) return std::nullopt;
  prctl(PR_SET_NAME, kKeeperName);
  return AwaitLastSuccessor(agent);
}

pid_t FirstProcess() { return PidIn(kFirstProcessVariable); }

void ExitWithFirstProcess(base::Runtime* runtime) {
  const int first = static_cast<int>(syscall(SYS_pidfd_open, FirstProcess(), 0));
  if (first < 0) return;
  runtime->Run("hf-first", [first] {
    pollfd ended = {.fd = first, .events = POLLIN, .revents = 0};
    while (poll(&ended, 1, -1) < 0 && errno == EINTR) {
    }
    kill(getpid(), SIGKILL);  // So that a new agent finds the directory free.
  });
}

void NotifyFirstProcess(pid_t successor) {
  sigqueue(FirstProcess(), SIGRTMIN, {.sival_int = successor});
}

}  // namespace holdfast::agent
