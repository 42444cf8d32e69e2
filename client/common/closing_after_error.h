// Whether a client is being closed because its program has failed. It then says no farewell, so
// that a rollout counts its mirrors as silent, like those of a crash (Rollout G3).
#pragma once

#include <exception>

namespace holdfast::internal {

// True on a thread while it has one of these, and while an exception unwinds its stack.
class ClosingAfterError {
 public:
  ClosingAfterError() { ++Count(); }
  ~ClosingAfterError() { --Count(); }
  ClosingAfterError(const ClosingAfterError&) = delete;
  ClosingAfterError& operator=(const ClosingAfterError&) = delete;

  static bool OnThisThread() { return Count() > 0 || std::uncaught_exceptions() > 0; }

 private:
  static int& Count() {
    thread_local int count = 0;
    return count;
  }
};

}  // namespace holdfast::internal
