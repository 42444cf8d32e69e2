// An end on purpose is no crash.
//
// Most services leave SIGTERM to the kernel: they end at once, no destructor runs, and their trial
// records (client/disk/trial_file.h) would stay behind as those of a crash do: a rollout within a
// minute of a change of configuration would hold that change back. So where, and only where,
// SIGTERM, SIGINT or SIGHUP has its default action, a handler removes this process's trial
// records, and then lets the kernel do what it would have done.
//
// The handler first waits for the mirrors to report the exit, if the cluster would miss them. It
// does nothing if it is called by a handler that has replaced it.
//
// SIGKILL cannot be told from a crash.
#pragma once

#include <atomic>
#include <functional>
#include <string>
#include <thread>

namespace holdfast::internal {

// Files that go when the process is told to end. Threads: any.
class RemovedAtTermination {
 public:
  static constexpr int kSlots = 256;
  static constexpr size_t kPathMax = 512;

  // Of this process, not of children that it forks. Beyond kSlots or kPathMax: nothing.
  explicit RemovedAtTermination(const std::string& path);
  ~RemovedAtTermination();
  RemovedAtTermination(const RemovedAtTermination&) = delete;
  RemovedAtTermination& operator=(const RemovedAtTermination&) = delete;

  // Removes those of this process now. Safe in a signal handler.
  static void RemoveAll();

 private:
  int slot_ = -1;
};

// While one exists, a process that is told to end goes on for up to kWaitMs. Threads: any.
class TerminationDelay {
 public:
  static constexpr int kWaitMs = 1500;

  enum class Until { kDestroyed, kCallbackReturns };

  // Calls `on_signal` on a thread of its own when the process is told to end.
  explicit TerminationDelay(std::function<void()> on_signal, Until until = Until::kDestroyed);
  ~TerminationDelay();
  TerminationDelay(const TerminationDelay&) = delete;
  TerminationDelay& operator=(const TerminationDelay&) = delete;

  // Whether the process has been told to end, and waits.
  static bool IsWaiting();

 private:
  void Release();

  std::atomic<bool> is_ending_ = false;
  std::thread thread_;
};

// Idempotent. Handlers of the service's own, and ignored signals, stay as they are.
void HandleTermination();

}  // namespace holdfast::internal
