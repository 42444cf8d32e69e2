// client/examples/login_service.cc as a child process, asked as a person would ask it.
#pragma once

#include <sys/types.h>

#include <string>
#include <utility>
#include <vector>

#include "absl/status/statusor.h"

namespace holdfast::bench {

// Beside this program, or where the package has it. FailedPrecondition says how to get it.
absl::StatusOr<std::string> FindLoginService();

struct Welcome {
  std::string name = {};
  bool admin = false;  // has kFreshScope
  std::string session = {};
};

// Threads: one at a time.
class LoginProcess {
 public:
  LoginProcess(std::vector<std::string> args, std::string log_file)
      : args_(std::move(args)), log_file_(std::move(log_file)) {}
  ~LoginProcess() { Kill(); }
  LoginProcess(const LoginProcess&) = delete;
  LoginProcess& operator=(const LoginProcess&) = delete;

  absl::Status Start();  // REQUIRES: it does not run. It can be asked at once.
  void Kill();           // SIGKILL, and waits for its end; nothing if it does not run
  // Unauthenticated: it said "no". FailedPrecondition: "later". Internal: anything else, or
  // nothing.
  absl::StatusOr<Welcome> Ask(const std::string& request);

 private:
  absl::StatusOr<std::string> Exchange(const std::string& line);

  const std::vector<std::string> args_;
  const std::string log_file_;
  pid_t pid_ = 0;
  int fd_ = -1;
};

}  // namespace holdfast::bench
