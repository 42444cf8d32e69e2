// Detects an orderly exit, so that the disk cache does not mistake an exit with code 0 for a crash
// when a client is still open.
//
// The library uses on_exit() to see exit(0) and a return of 0 from main(). Other exit codes count
// as orderly only if the program has declared them. The library cannot see _exit(), so a program
// may call PrepareOrderlyExit before that.
#pragma once

#include <functional>

namespace holdfast::internal {

// While this object exists, an exit of the process calls `action`, which must not block for
// long. A forked child does not call it. The class is thread-safe.
class AtOrderlyExit {
 public:
  explicit AtOrderlyExit(std::function<void(bool is_orderly)> action);
  ~AtOrderlyExit();
  AtOrderlyExit(const AtOrderlyExit&) = delete;
  AtOrderlyExit& operator=(const AtOrderlyExit&) = delete;
};

// Calls each registered action at most once, and removes the files that are registered with
// RemovedAtTermination (termination.h). It does not exit.
void PrepareOrderlyExit();

// Both ignore all but the low eight bits of `code`, as the kernel does.
void AddOrderlyExitCode(int code);
bool IsOrderlyExitCode(int code);

}  // namespace holdfast::internal
