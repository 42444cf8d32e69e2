// An exit with code 0 is no crash, even if a client is still open.
//
// The library sees exit(), and a return from main(), by on_exit(). It cannot see _exit(), so a
// program that calls that may call PrepareOrderlyExit first.
#pragma once

#include <functional>

namespace holdfast::internal {

// While this exists, an orderly exit of this process calls `action`, which must not wait for long.
// A forked child does not call it. Threads: any.
class AtOrderlyExit {
 public:
  explicit AtOrderlyExit(std::function<void()> action);
  ~AtOrderlyExit();
  AtOrderlyExit(const AtOrderlyExit&) = delete;
  AtOrderlyExit& operator=(const AtOrderlyExit&) = delete;
};

// Calls the actions, each only once, and removes the files of RemovedAtTermination.
void PrepareOrderlyExit();

}  // namespace holdfast::internal
