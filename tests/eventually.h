// Polling for conditions that a test cannot be notified of, such as the state of other threads and
// processes.
#pragma once

#include <sys/wait.h>

#include <chrono>
#include <fstream>
#include <functional>
#include <string>
#include <thread>

#include <fmt/format.h>
#include <gtest/gtest.h>

#include "absl/time/time.h"

namespace holdfast {

// Returns a child process that has exited and has not been reaped, or a si_pid of 0 if there is
// none. The test may be waiting for something that this child should have done. The child is left
// unreaped for its owner.
inline siginfo_t FindExitedChild() {
  siginfo_t info{};
  if (waitid(P_ALL, 0, &info, WEXITED | WNOHANG | WNOWAIT) != 0) info.si_pid = 0;
  return info;
}

// Returns the child's pid, its name, and its exit code or signal, for a failure message.
inline std::string Describe(const siginfo_t& ended) {
  std::string name;
  std::getline(std::ifstream(fmt::format("/proc/{}/comm", ended.si_pid)), name);
  return fmt::format("process {} ({}) has ended, {} {}", ended.si_pid, name,
                     ended.si_code == CLD_EXITED ? "exit code" : "signal", ended.si_status);
}

// Polls until `condition` is true. Returns false after `timeout`, which should be far longer than
// the expected wait. If a child process exits and is not reaped within a second, fails the test
// with that reason and returns false without waiting for the timeout.
inline bool Eventually(const std::function<bool()>& condition,
                       absl::Duration timeout = absl::Seconds(60)) {
  using Clock = std::chrono::steady_clock;
  // Another thread may be about to reap the child.
  constexpr std::chrono::seconds kReapGracePeriod(1);
  const auto begin = Clock::now();
  pid_t exited_pid = 0;
  Clock::time_point exited_since;
  while (!condition()) {
    const auto now = Clock::now();
    if (absl::FromChrono(now - begin) >= timeout) return false;
    const siginfo_t ended = FindExitedChild();
    if (ended.si_pid != exited_pid) {
      exited_pid = ended.si_pid;
      exited_since = now;
    } else if (exited_pid != 0 && now - exited_since > kReapGracePeriod) {
      ADD_FAILURE() << "what is waited for may never come: " << Describe(ended);
      return false;
    }
    std::this_thread::sleep_for(std::chrono::milliseconds(2));
  }
  return true;
}

}  // namespace holdfast
