// Keeps asynchronous signals away from the threads of the library and of its gRPC, so that they
// reach only the service's own threads (docs/use/library.md, "Effects on your process").
#pragma once

#include <csignal>
#include <functional>
#include <thread>

namespace holdfast::internal {

// Blocks all asynchronous signals in the calling thread while it exists. A thread inherits the mask
// of the thread that starts it, and gRPC may start one in nearly any call. A service's thread must
// therefore hold one of these whenever it enters gRPC. It costs two system calls there, and none on
// a thread from StartThread.
class SignalsBlocked {
 public:
  SignalsBlocked();
  ~SignalsBlocked();
  SignalsBlocked(const SignalsBlocked&) = delete;
  SignalsBlocked& operator=(const SignalsBlocked&) = delete;

 private:
  bool is_outermost_;
  sigset_t before_;
};

// Starts a thread that blocks all asynchronous signals. `name` is a literal of at most 15
// characters. It throws as the constructor of std::thread does.
std::thread StartThread(const char* name, std::function<void()> body);
// Returns true on a thread from StartThread. Those run all callbacks, validators and parsers.
bool IsLibraryThread();

}  // namespace holdfast::internal
