// client/examples/login_service.cc as a child process, asked as a person would ask it.
#pragma once

#include <string>
#include <utility>
#include <vector>

#include "absl/status/statusor.h"
#include "bench/drills/line_process.h"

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
      : args_(std::move(args)), process_("the login service", std::move(log_file)) {}

  absl::Status Start();  // REQUIRES: it does not run. It can be asked at once.
  void Kill() { process_.Kill(); }
  // Unauthenticated: it said "no". FailedPrecondition: "later". Internal: anything else, or
  // nothing.
  absl::StatusOr<Welcome> Ask(const std::string& request);

 private:
  const std::vector<std::string> args_;
  LineProcess process_;
};

}  // namespace holdfast::bench
