// A child process that responds to each line on its standard input with one line of output.
#pragma once

#include <sys/types.h>

#include <string>
#include <utility>
#include <vector>

#include "absl/status/statusor.h"

namespace holdfast::bench {

// Only one thread at a time may use it.
class LineProcess {
 public:
  // `name` is used in error messages. The child's standard error is appended to `log_file`.
  LineProcess(std::string name, std::string log_file)
      : name_(std::move(name)), log_file_(std::move(log_file)) {}
  ~LineProcess() { Kill(); }
  LineProcess(const LineProcess&) = delete;
  LineProcess& operator=(const LineProcess&) = delete;

  // Starts the child. Exchange() may be called immediately. `variables` ("NAME=value") are added to
  // its environment. REQUIRES: the child is not running.
  absl::Status Start(const std::string& program, std::vector<std::string> args,
                     std::vector<std::string> variables = {});
  void Kill();  // Sends SIGKILL and waits for the exit. Does nothing if it is not running.
  // Sends `line` and returns the response. Both include their newline. Returns Internal if the
  // child has exited, or if it prints nothing for 30 s, in which case it is killed.
  absl::StatusOr<std::string> Exchange(const std::string& line);

 private:
  const std::string name_;
  const std::string log_file_;
  pid_t pid_ = 0;
  int fd_ = -1;
};

}  // namespace holdfast::bench
