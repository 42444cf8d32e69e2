// Indicates that a client is being closed because its program has failed. Such a client does not
// report an orderly exit to the cluster, so a staged rollout, which tries a change on a few clients
// first, counts its mirrors (its local copies of key prefixes) as unreachable, as it does after a
// crash (Rollout D3).
#pragma once

#include <exception>

namespace holdfast::internal {

// Create an instance on the stack before closing the client. OnThisThread() returns true while an
// instance exists on the calling thread, and while an exception unwinds that thread's stack.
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
